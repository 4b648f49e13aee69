/**
 * Adapters for stompjs 2 (the predecessor of @stomp/stompjs) and its fork webstomp-client. Both use STOMP over
 * WebSocket with string bodies.
 */

import { Peer, octetsOf } from "./peer.mjs";
import { watched } from "./websocket.mjs";

export function load(platform, name) {
  const library = platform.library(name);
  const isWebstomp = name === "webstomp-client";
  const subprotocols = isWebstomp ? library.VERSIONS.supportedProtocols() : ["v10.stomp", "v11.stomp"];

  return class Ancestor extends Peer {
    // These libraries close the socket before a DISCONNECT receipt can arrive. Their begin, commit and abort methods
    // take no headers.
    static receipts = new Set(["subscribe", "send", "ack"]);

    constructor(...args) {
      super(...args);
      this.transactions = new Map();
    }

    dial() {
      const socket = watched(this, platform, subprotocols);
      socket.addEventListener("close", (event) => this.ended(`close ${event.code}`));
      this.client = library.over(socket, { debug: false });
      this.client.debug = () => {};
      this.client.onreceipt = (frame) => this.receipted(frame.headers["receipt-id"]);
      this.client.connect(
        {},
        (frame) => this.connected(frame.headers),
        (fault) => {
          if (fault.command === "ERROR") {
            this.failed(fault.headers, octetsOf(fault.body));
          }
        },
      );
    }

    transmit(destination, octets, headers, receipt) {
      const body = new TextDecoder().decode(octets);
      const all = asking(receipt, headers);
      if (isWebstomp) {
        this.client.send(destination, body, all);
      } else {
        this.client.send(destination, all, body);
      }
    }

    join(destination, ack, headers, receipt) {
      return this.client.subscribe(destination, this.listener, asking(receipt, { ack, ...headers }));
    }

    expect() {
      this.client.onreceive = this.listener;
    }

    listener = (frame) =>
      this.received({ headers: frame.headers, body: octetsOf(frame.body), native: frame }, this.kind);

    part(subscription) {
      subscription.unsubscribe();
    }

    settle(verb, message, headers, receipt) {
      message.native[verb](asking(receipt, headers));
    }

    begin(name) {
      this.transactions.set(name, this.client.begin(name));
    }

    finish(verb, name) {
      this.transactions.get(name)[verb]();
    }

    leave() {
      this.client.disconnect();
    }

    cut() {
      this.client.ws.close();
    }
  };
}

/** Returns a copy of headers, with a receipt header added if receipt is set. */
function asking(receipt, headers) {
  return receipt ? { ...headers, receipt } : { ...headers };
}
