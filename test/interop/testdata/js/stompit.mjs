/** The adapter for stompit, a Node client for STOMP over TCP. */

import net from "node:net";

import { ScenarioError, Peer } from "./peer.mjs";

export function createPeerClass(platform) {
  const stompit = platform.library("stompit");

  /** Reports each ERROR frame in full before stompit handles it. stompit itself exposes only the message header. */
  class Client extends stompit.Client {
    receiptLabels = new Map(); // Keyed by the receipt ids that stompit generates.

    setCommandHandlers(handlers) {
      const { receiptLabels } = this;
      const originalHandler = handlers.ERROR;
      super.setCommandHandlers({
        ...handlers,
        ERROR: function (frame, ...args) {
          const id = frame.headers["receipt-id"];
          this.emit("refused", id ? { ...frame.headers, "receipt-id": receiptLabels.get(id) ?? id } : frame.headers);
          originalHandler.call(this, frame, ...args);
        },
      });
    }

    sendFrame(command, headers, options) {
      const frame = super.sendFrame(command, headers, options);
      if (options?.label) {
        this.receiptLabels.set(String(frame.headers.receipt), options.label);
      }
      return frame;
    }
  }

  return class StompitPeer extends Peer {
    // stompit's unsubscribe requests its own receipt and does not report it to the caller.
    static receiptFrameTypes = new Set(["subscribe", "send", "commit", "abort", "ack", "disconnect"]);

    constructor(...args) {
      super(...args);
      this.transactions = new Map();
      this.nextSubscriptionID = 0;
    }

    startConnecting(variant) {
      const [host, port] = this.run.address.split(":");
      const socket = net.connect({ host, port: Number(port) }, () => {
        const headers = {
          "accept-version": this.version || "1.0,1.1,1.2",
          host: variant.host,
          login: variant.login,
          passcode: variant.passcode,
        };
        this.client.connect(headers, (error, client) => {
          if (!error) {
            this.onConnected(client.headers);
          }
        });
      });
      // Without heart-beats, as in STOMP 1.0, stompit leaves Nagle's algorithm enabled, which delays the end of each
      // frame by 40 ms. stompit's default limit for a header line is one eighth of natstomp's.
      this.client = new Client(socket, { heartbeat: this.heartBeat ?? [10000, 10000], maxLineLength: 16384 });
      this.client.on("refused", (headers) => this.onError(headers));
      this.client.on("error", (error) => (this.connectionError = error));
      socket.on("close", () => this.onClosed(this.connectionError?.message));
    }

    /** Returns the frame options that request a receipt. */
    receiptOptions(receipt) {
      return receipt && { onReceipt: () => this.onReceipt(receipt), label: receipt };
    }

    writeSend(destination, bytes, headers, receipt) {
      const transaction = this.transactions.get(headers.transaction);
      const allHeaders = { destination, ...headers };
      if (bytes.includes(0)) {
        allHeaders["content-length"] = bytes.length; // stompit does not add this header.
      }
      const frame = (transaction ?? this.client).send(allHeaders, this.receiptOptions(receipt));
      if (bytes.length > 0) {
        frame.write(Buffer.from(bytes));
      }
      frame.end();
    }

    /**
     * Uses stompit's own subscribe for queues. It cannot request a receipt, so the receipt of an empty transaction shows
     * that the subscription and its queue exist.
     */
    async subscribe(destination, ack, headers) {
      if (!destination.startsWith("/queue/")) {
        return super.subscribe(destination, ack, headers);
      }
      const subscription = this.writeSubscribe(destination, ack, headers, undefined);
      const receipt = this.newReceipt("abort");
      this.begin(receipt);
      this.endTransaction("abort", receipt, receipt);
      await this.waitForReceipt(receipt);
      return subscription;
    }

    writeSubscribe(destination, ack, headers, receipt) {
      if (!receipt) {
        return this.client.subscribe({ destination, ack, ...headers }, this.handleMessage);
      }
      const id = `own-${this.nextSubscriptionID++}`;
      const subscription = this.client.setImplicitSubscription(id, ack, this.handleMessage);
      this.client.sendFrame("SUBSCRIBE", { id, destination, ack, ...headers }, this.receiptOptions(receipt)).end();
      return subscription;
    }

    acceptImplicitSubscription(id) {
      this.client.setImplicitSubscription(id, "auto", this.handleMessage);
    }

    /** Reads a MESSAGE to its end, which lets stompit continue with the next frame. */
    handleMessage = (error, frame) => {
      if (error) {
        return; // This is a connection error, which the connection also reports.
      }
      const chunks = [];
      frame.on("data", (chunk) => chunks.push(chunk));
      frame.on("end", () => {
        this.onMessage({ headers: frame.headers, body: Buffer.concat(chunks), libraryMessage: frame });
      });
    };

    writeUnsubscribe(subscription) {
      subscription.unsubscribe();
    }

    writeAckOrNack(verb, message, headers, receipt) {
      this.client[verb](message.libraryMessage, headers, this.receiptOptions(receipt));
    }

    begin(name) {
      this.transactions.set(name, this.client.begin({ transaction: name }));
    }

    endTransaction(verb, name, receipt) {
      this.transactions.get(name)[verb](this.receiptOptions(receipt));
      this.transactions.delete(name);
    }

    writeDisconnect(receipt) {
      this.client.disconnect((error) => {
        if (error) {
          throw new ScenarioError(error.message);
        }
        this.onReceipt(receipt);
      });
    }

    closeSocket() {
      this.client.getTransportSocket().resetAndDestroy();
    }

    /** Counts heart-beats by counting the bytes transferred while the connection is otherwise idle. */
    countHeartBeats() {
      const socket = this.client.getTransportSocket();
      return { in: socket.bytesRead, out: socket.bytesWritten };
    }
  };
}
