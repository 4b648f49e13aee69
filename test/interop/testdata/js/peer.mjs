/**
 * Wraps a STOMP connection for the test scenarios, independently of the client library.
 *
 * The wrapper reports each event on the connection and lets a scenario wait for events. An event has the fields
 * "event", "who" (the connection's name), "ms", "headers", "body" (base64) and "text". Library-specific code is in the
 * subclasses of Peer.
 */

/** The timeout for each wait, in milliseconds. */
export const PATIENCE = 15000;

/** Thrown when a scenario cannot continue. */
export class Failure extends Error {}

/** Encodes bytes as base64. Works in Node and in browsers. */
export function toBase64(octets) {
  let text = "";
  for (let at = 0; at < octets.length; at += 8192) {
    text += String.fromCharCode(...octets.subarray(at, at + 8192));
  }
  return btoa(text);
}

/** Decodes base64. It treats null as empty, because Go encodes a nil slice as null. */
export function fromBase64(text) {
  return Uint8Array.from(atob(text ?? ""), (c) => c.charCodeAt(0));
}

/** Decodes bytes as UTF-8. Returns undefined if they are not valid UTF-8. */
export function asText(octets) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(octets);
  } catch {
    return undefined;
  }
}

/** Converts [[name, value], ...] to a header object. For a repeated name, it keeps the first value. */
export function headersOf(pairs) {
  return Object.fromEntries((pairs ?? []).slice().reverse());
}

/** Returns the result of promise, or rejects with a Failure if the wait times out. */
export function within(promise, what) {
  let timer;
  const late = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new Failure(`waited in vain for ${what}`)), PATIENCE);
  });
  return Promise.race([promise, late]).finally(() => clearTimeout(timer));
}

/** A one-time event that callers can wait for. */
export class Moment {
  constructor() {
    this.past = false;
    this.promise = new Promise((resolve) => (this.resolve = resolve));
  }

  come() {
    this.past = true;
    this.resolve();
  }
}

/** A FIFO queue with a single reader. Once the queue has ended, reads no longer block. */
class Mailbox {
  constructor(what) {
    this.what = what;
    this.items = [];
    this.ended = false;
    this.wake = () => {};
  }

  put(item) {
    this.items.push(item);
    this.wake();
  }

  end() {
    this.ended = true;
    this.wake();
  }

  async next() {
    while (this.items.length === 0) {
      if (this.ended) {
        throw new Failure(`ended before a further ${this.what}`);
      }
      await within(new Promise((resolve) => (this.wake = resolve)), `a further ${this.what}`);
    }
    return this.items.shift();
  }
}

/**
 * The base class of a connection. The subclass for each library implements these methods:
 *
 *   dial(variant)                                    starts connecting
 *   transmit(destination, octets, headers, receipt)  sends SEND
 *   join(destination, ack, headers, receipt)         sends SUBSCRIBE and returns the subscription to pass to part
 *   expect(id)                                       receives the messages of a subscription created by the server
 *   part(subscription, receipt)                      sends UNSUBSCRIBE
 *   settle(verb, message, headers, receipt)          sends "ack" or "nack" for a message.native passed to received
 *   begin(transaction)                               sends BEGIN
 *   finish(verb, transaction, receipt)               sends "commit" or "abort"
 *   leave(receipt)                                   sends DISCONNECT and calls ended once the connection has closed
 *   cut()                                            closes the connection without a DISCONNECT
 *
 * The subclass reports events by calling connected, received, receipted, failed, refusedBy and ended. The receipt
 * argument is the label to pass to receipted, or undefined if no receipt is requested.
 */
export class Peer {
  /** The frame types for which this library can request a receipt. */
  static receipts = new Set(["subscribe", "send", "commit", "abort", "ack", "unsubscribe", "disconnect"]);

  constructor(run, who, options = {}) {
    this.run = run;
    this.who = who;
    this.version = options.version ?? run.version;
    this.heartBeat = options.heartBeat; // If undefined, the adapter uses the library's default or recommended value.
    this.open = new Moment();
    this.gone = new Moment();
    this.error = new Moment();
    this.messages = new Mailbox("message");
    this.replies = new Mailbox("receipt");
    this.asked = 0;
    this.beatsIn = 0;
    this.beatsOut = 0;
  }

  emit(event, more) {
    this.run.emit(event, this.who, more);
  }

  // Methods that the subclasses call.

  connected(headers) {
    this.emit("connected", { headers });
    this.open.come();
  }

  /** Records a received MESSAGE. kind is the type of the WebSocket message: "text" or "binary". */
  received(message, kind) {
    this.emit("message", { headers: message.headers, body: message.body, text: kind });
    this.messages.put(message);
  }

  receipted(id) {
    this.emit("receipt", { headers: { "receipt-id": id } });
    this.replies.put(id);
  }

  failed(headers, body) {
    this.emit("error", { headers, body });
    this.error.come();
  }

  /** Marks the connection as closed. text describes how it was closed. */
  ended(text) {
    if (this.gone.past) {
      return;
    }
    this.emit("disconnected", { text });
    this.gone.come();
    this.open.come();
    this.messages.end();
    this.replies.end();
  }

  // Methods that the scenarios call.

  async connect(variant = {}) {
    this.dial(variant);
    await this.wait(this.open, "CONNECTED");
    if (this.gone.past) {
      throw new Failure(`${this.who}: not connected`);
    }
    return this;
  }

  /** Sends DISCONNECT and waits for its receipt. */
  async close() {
    this.leave(this.receipt("disconnect"));
    await this.wait(this.gone, "the end of the connection");
  }

  async drop() {
    this.cut();
    await this.wait(this.gone, "the end of the connection");
  }

  async wait(moment, what) {
    await within(moment.promise, `${what} of ${this.who}`);
  }

  /**
   * Returns a receipt label that is unique on this connection, and reports it in an "asked" event. Returns undefined if
   * the library cannot request a receipt for this frame type.
   */
  receipt(kind) {
    if (!this.constructor.receipts.has(kind)) {
      return undefined;
    }
    return this.label(kind);
  }

  label(kind) {
    this.asked++;
    const label = `${kind}-${this.asked}`;
    this.emit("asked", { text: label });
    return label;
  }

  /** Waits for the receipt with this label. Returns immediately if label is undefined. */
  async confirmed(label) {
    while (label !== undefined && (await this.replies.next()) !== label) {
      // Skip earlier receipts that the scenario did not wait for.
    }
  }

  /** Subscribes and waits for the receipt. */
  async subscribe(destination, ack = "auto", headers = {}) {
    const receipt = this.receipt("subscribe");
    const subscription = this.join(destination, ack, headers, receipt);
    await this.confirmed(receipt);
    return subscription;
  }

  /** Sends a string or bytes without requesting a receipt. */
  send(destination, body, headers = {}) {
    this.transmit(destination, octetsOf(body), headers, undefined);
  }

  /** Sends a message and waits for the receipt. */
  async store(destination, body, headers = {}) {
    const receipt = this.receipt("send");
    this.transmit(destination, octetsOf(body), headers, receipt);
    await this.confirmed(receipt);
  }

  next() {
    return this.messages.next();
  }

  async take(count) {
    const out = [];
    while (out.length < count) {
      out.push(await this.next());
    }
    return out;
  }

  /** Acks a message and waits for the receipt. */
  async ack(message, headers = {}) {
    const receipt = this.receipt("ack");
    this.settle("ack", message, headers, receipt);
    await this.confirmed(receipt);
  }

  /** Nacks a message and waits for the receipt. */
  async nack(message) {
    const receipt = this.receipt("ack");
    this.settle("nack", message, {}, receipt);
    await this.confirmed(receipt);
  }

  async takeAcked(count) {
    for (let n = 0; n < count; n++) {
      await this.ack(await this.next());
    }
  }
}

export function octetsOf(body) {
  return typeof body === "string" ? new TextEncoder().encode(body) : body;
}
