/**
 * Adapters for stompjs 2 (the predecessor of @stomp/stompjs) and its fork webstomp-client. Both use STOMP over
 * WebSocket with string bodies.
 */

import { Peer, toBytes } from "./peer.mjs";
import { openWebSocket } from "./websocket.mjs";

export function createPeerClass(platform, name) {
  const library = platform.library(name);
  const isWebstomp = name === "webstomp-client";
  const subprotocols = isWebstomp ? library.VERSIONS.supportedProtocols() : ["v10.stomp", "v11.stomp"];

  return class LegacyStompJSPeer extends Peer {
    // These libraries close the socket before a DISCONNECT receipt can arrive. Their begin, commit and abort methods
    // take no headers.
    static receiptFrameTypes = new Set(["subscribe", "send", "ack"]);

    constructor(...args) {
      super(...args);
      this.transactions = new Map();
    }

    startConnecting() {
      const socket = openWebSocket(this, platform, subprotocols);
      socket.addEventListener("close", (event) => this.onClosed(`close ${event.code}`));
      this.client = library.over(socket, { debug: false });
      this.client.debug = () => {};
      this.client.onreceipt = (frame) => this.onReceipt(frame.headers["receipt-id"]);
      this.client.connect(
        {},
        (frame) => this.onConnected(frame.headers),
        (error) => {
          if (error.command === "ERROR") {
            this.onError(error.headers, toBytes(error.body));
          }
        },
      );
    }

    writeSend(destination, bytes, headers, receipt) {
      const body = new TextDecoder().decode(bytes);
      const allHeaders = withReceipt(receipt, headers);
      if (isWebstomp) {
        this.client.send(destination, body, allHeaders);
      } else {
        this.client.send(destination, allHeaders, body);
      }
    }

    writeSubscribe(destination, ack, headers, receipt) {
      return this.client.subscribe(destination, this.handleMessage, withReceipt(receipt, { ack, ...headers }));
    }

    acceptImplicitSubscription() {
      this.client.onreceive = this.handleMessage;
    }

    handleMessage = (frame) =>
      this.onMessage({ headers: frame.headers, body: toBytes(frame.body), libraryMessage: frame }, this.webSocketMessageType);

    writeUnsubscribe(subscription) {
      subscription.unsubscribe();
    }

    writeAckOrNack(verb, message, headers, receipt) {
      message.libraryMessage[verb](withReceipt(receipt, headers));
    }

    begin(name) {
      this.transactions.set(name, this.client.begin(name));
    }

    endTransaction(verb, name) {
      this.transactions.get(name)[verb]();
    }

    writeDisconnect() {
      this.client.disconnect();
    }

    closeSocket() {
      this.client.ws.close();
    }
  };
}

/** Returns a copy of headers, with a receipt header added if receipt is set. */
function withReceipt(receipt, headers) {
  return receipt ? { ...headers, receipt } : { ...headers };
}
