/** The adapter for @stomp/stompjs, a client for STOMP over WebSocket in Node and in browsers. */

import { Peer, decodeUTF8 } from "./peer.mjs";
import { openWebSocket } from "./websocket.mjs";

export function createPeerClass(platform) {
  const { Client, Versions } = platform.library("@stomp/stompjs");

  return class StompJSPeer extends Peer {
    // The library's begin, commit and abort methods take no headers.
    static receiptFrameTypes = new Set(["subscribe", "send", "ack", "unsubscribe", "disconnect"]);

    constructor(...args) {
      super(...args);
      this.transactions = new Map();
    }

    startConnecting(variant) {
      const versions = this.version ? new Versions([this.version]) : Versions.default;
      const { chunk, binary } = this.run.options;
      this.client = new Client({
        webSocketFactory: () => openWebSocket(this, platform, variant.subprotocols ?? versions.protocolVersions()),
        stompVersions: versions,
        connectHeaders: connectHeadersFor(variant),
        reconnectDelay: 0,
        splitLargeFrames: chunk > 0,
        maxWebSocketChunkSize: chunk,
        forceBinaryWSFrames: Boolean(binary),
        onConnect: (frame) => this.onConnected(frame.headers),
        onStompError: (frame) => this.onError(frame.headers, frame.binaryBody),
        onWebSocketClose: (event) => this.onClosed(`close ${event.code}`),
        onHeartbeatReceived: () => this.heartBeatsReceived++,
        debug: (line) => (this.heartBeatsSent += line === ">>> PING" ? 1 : 0),
      });
      if (this.heartBeat) {
        [this.client.heartbeatOutgoing, this.client.heartbeatIncoming] = this.heartBeat;
      }
      this.client.activate();
    }

    /** Returns the frame headers, with a receipt header added if receipt is set. */
    withReceipt(receipt, headers = {}) {
      if (!receipt) {
        return headers;
      }
      this.client.watchForReceipt(receipt, () => this.onReceipt(receipt));
      return { ...headers, receipt };
    }

    writeSend(destination, bytes, headers, receipt) {
      const text = decodeUTF8(bytes);
      this.client.publish({
        destination,
        headers: this.withReceipt(receipt, headers),
        ...(text === undefined ? { binaryBody: bytes } : { body: text }),
      });
    }

    writeSubscribe(destination, ack, headers, receipt) {
      return this.client.subscribe(destination, this.handleMessage, this.withReceipt(receipt, { ack, ...headers }));
    }

    acceptImplicitSubscription() {
      this.client.onUnhandledMessage = this.handleMessage;
    }

    handleMessage = (frame) =>
      this.onMessage({ headers: frame.headers, body: frame.binaryBody, libraryMessage: frame }, this.webSocketMessageType);

    writeUnsubscribe(subscription, receipt) {
      subscription.unsubscribe(this.withReceipt(receipt));
    }

    writeAckOrNack(verb, message, headers, receipt) {
      message.libraryMessage[verb](this.withReceipt(receipt, headers));
    }

    begin(name) {
      this.transactions.set(name, this.client.begin(name));
    }

    endTransaction(verb, name) {
      this.transactions.get(name)[verb]();
    }

    writeDisconnect(receipt) {
      this.client.disconnectHeaders = { receipt };
      this.client.onDisconnect = () => this.onReceipt(receipt);
      this.client.deactivate();
    }

    closeSocket() {
      this.client.deactivate({ force: true });
    }

    countHeartBeats() {
      return { in: this.heartBeatsReceived, out: this.heartBeatsSent };
    }
  };
}

function connectHeadersFor(variant) {
  const headers = {};
  for (const name of ["host", "login", "passcode"]) {
    if (variant[name] !== undefined) {
      headers[name] = variant[name];
    }
  }
  return headers;
}
