/** The adapter for stompit, a Node client for STOMP over TCP. */

import net from "node:net";

import { Failure, Peer } from "./peer.mjs";

export function load(platform) {
  const stompit = platform.library("stompit");

  /** Reports each ERROR frame in full before stompit handles it. stompit itself exposes only the message header. */
  class Client extends stompit.Client {
    labels = new Map(); // Keyed by the receipt ids that stompit generates.

    setCommandHandlers(handlers) {
      const { labels } = this;
      const own = handlers.ERROR;
      super.setCommandHandlers({
        ...handlers,
        ERROR: function (frame, ...rest) {
          const id = frame.headers["receipt-id"];
          this.emit("refused", id ? { ...frame.headers, "receipt-id": labels.get(id) ?? id } : frame.headers);
          own.call(this, frame, ...rest);
        },
      });
    }

    sendFrame(command, headers, options) {
      const frame = super.sendFrame(command, headers, options);
      if (options?.label) {
        this.labels.set(String(frame.headers.receipt), options.label);
      }
      return frame;
    }
  }

  return class Stompit extends Peer {
    // stompit's unsubscribe requests its own receipt and does not report it to the caller.
    static receipts = new Set(["subscribe", "send", "commit", "abort", "ack", "disconnect"]);

    constructor(...args) {
      super(...args);
      this.transactions = new Map();
      this.nextID = 0;
    }

    dial(variant) {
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
            this.connected(client.headers);
          }
        });
      });
      // Without heart-beats, as in STOMP 1.0, stompit leaves Nagle's algorithm enabled, which delays the end of each
      // frame by 40 ms. stompit's default limit for a header line is one eighth of natstomp's.
      this.client = new Client(socket, { heartbeat: this.heartBeat ?? [10000, 10000], maxLineLength: 16384 });
      this.client.on("refused", (headers) => this.failed(headers));
      this.client.on("error", (error) => (this.fault = error));
      socket.on("close", () => this.ended(this.fault?.message));
    }

    /** Returns the frame options that request a receipt. */
    asking(receipt) {
      return receipt && { onReceipt: () => this.receipted(receipt), label: receipt };
    }

    transmit(destination, octets, headers, receipt) {
      const transaction = this.transactions.get(headers.transaction);
      const all = { destination, ...headers };
      if (octets.includes(0)) {
        all["content-length"] = octets.length; // stompit does not add this header.
      }
      const frame = (transaction ?? this.client).send(all, this.asking(receipt));
      if (octets.length > 0) {
        frame.write(Buffer.from(octets));
      }
      frame.end();
    }

    /** stompit's subscribe cannot request a receipt. Queues do not need one, because they store their messages. */
    async subscribe(destination, ack, headers) {
      if (destination.startsWith("/queue/")) {
        return this.join(destination, ack, headers, undefined);
      }
      return super.subscribe(destination, ack, headers);
    }

    join(destination, ack, headers, receipt) {
      if (!receipt) {
        return this.client.subscribe({ destination, ack, ...headers }, this.listener);
      }
      const id = `own-${this.nextID++}`;
      const subscription = this.client.setImplicitSubscription(id, ack, this.listener);
      this.client.sendFrame("SUBSCRIBE", { id, destination, ack, ...headers }, this.asking(receipt)).end();
      return subscription;
    }

    expect(id) {
      this.client.setImplicitSubscription(id, "auto", this.listener);
    }

    /** Reads a MESSAGE to its end, which lets stompit continue with the next frame. */
    listener = (error, frame) => {
      if (error) {
        return; // This is a connection error, which the connection also reports.
      }
      const chunks = [];
      frame.on("data", (chunk) => chunks.push(chunk));
      frame.on("end", () => {
        this.received({ headers: frame.headers, body: Buffer.concat(chunks), native: frame });
      });
    };

    part(subscription) {
      subscription.unsubscribe();
    }

    settle(verb, message, headers, receipt) {
      this.client[verb](message.native, headers, this.asking(receipt));
    }

    begin(name) {
      this.transactions.set(name, this.client.begin({ transaction: name }));
    }

    finish(verb, name, receipt) {
      this.transactions.get(name)[verb](this.asking(receipt));
      this.transactions.delete(name);
    }

    leave(receipt) {
      this.client.disconnect((error) => {
        if (error) {
          throw new Failure(error.message);
        }
        this.receipted(receipt);
      });
    }

    cut() {
      this.client.getTransportSocket().resetAndDestroy();
    }

    /** Counts heart-beats by counting the bytes transferred while the connection is otherwise idle. */
    countBeats() {
      const socket = this.client.getTransportSocket();
      return { in: socket.bytesRead, out: socket.bytesWritten };
    }
  };
}
