/**
 * Wraps a STOMP connection for the test scenarios, independently of the client library.
 *
 * The wrapper reports each event on the connection and lets a scenario wait for events. An event has the fields
 * "event", "connection" (the connection's name), "ms", "headers", "body" (base64) and "text". Library-specific code is
 * in the subclasses of Peer.
 */

/** The timeout for each wait, in milliseconds. */
export const WAIT_TIMEOUT_MS = 15000;

/** Thrown when a scenario cannot continue. */
export class ScenarioError extends Error {}

/** Encodes bytes as base64. Works in Node and in browsers. */
export function toBase64(bytes) {
  let text = "";
  for (let offset = 0; offset < bytes.length; offset += 8192) {
    text += String.fromCharCode(...bytes.subarray(offset, offset + 8192));
  }
  return btoa(text);
}

/** Decodes base64. It treats null as empty, because Go encodes a nil slice as null. */
export function fromBase64(text) {
  return Uint8Array.from(atob(text ?? ""), (c) => c.charCodeAt(0));
}

/** Decodes bytes as UTF-8. Returns undefined if they are not valid UTF-8. */
export function decodeUTF8(bytes) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

/** Converts [[name, value], ...] to a header object. For a repeated name, it keeps the first value. */
export function pairsToHeaders(pairs) {
  return Object.fromEntries((pairs ?? []).slice().reverse());
}

/** Returns the result of promise, or rejects with a Failure if the wait times out. */
export function withTimeout(promise, description) {
  let timer;
  const timeout = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new ScenarioError(`timed out waiting for ${description}`)), WAIT_TIMEOUT_MS);
  });
  return Promise.race([promise, timeout]).finally(() => clearTimeout(timer));
}

/** A one-time event that callers can wait for. */
export class Latch {
  constructor() {
    this.isSet = false;
    this.promise = new Promise((resolve) => (this.resolve = resolve));
  }

  set() {
    this.isSet = true;
    this.resolve();
  }
}

/** A FIFO queue with a single reader. Once the queue has ended, reads no longer block. */
class BlockingQueue {
  constructor(itemName) {
    this.itemName = itemName;
    this.items = [];
    this.isEnded = false;
    this.wakeReader = () => {};
  }

  put(item) {
    this.items.push(item);
    this.wakeReader();
  }

  end() {
    this.isEnded = true;
    this.wakeReader();
  }

  async get() {
    while (this.items.length === 0) {
      if (this.isEnded) {
        throw new ScenarioError(`connection closed while waiting for a ${this.itemName}`);
      }
      await withTimeout(new Promise((resolve) => (this.wakeReader = resolve)), `a ${this.itemName}`);
    }
    return this.items.shift();
  }
}

/**
 * The base class of a connection. The subclass for each library implements these methods:
 *
 *   startConnecting(variant)                            opens the socket and sends CONNECT
 *   writeSend(destination, bytes, headers, receipt)     sends SEND
 *   writeSubscribe(destination, ack, headers, receipt)  sends SUBSCRIBE and returns the subscription
 *   acceptImplicitSubscription(id)                      receives the messages of a subscription created by the server
 *   writeUnsubscribe(subscription, receipt)             sends UNSUBSCRIBE
 *   writeAckOrNack(verb, message, headers, receipt)     sends "ack" or "nack" for a message passed to onMessage
 *   begin(transaction)                                  sends BEGIN
 *   endTransaction(verb, transaction, receipt)          sends "commit" or "abort"
 *   writeDisconnect(receipt)                            sends DISCONNECT and calls onClosed once the socket has closed
 *   closeSocket()                                       closes the connection without a DISCONNECT
 *
 * The subclass reports events by calling onConnected, onMessage, onReceipt, onError and onClosed. The receipt
 * argument is the label to pass to onReceipt, or undefined if no receipt is requested.
 */
export class Peer {
  /** The frame types for which this library can request a receipt. */
  static receiptFrameTypes = new Set(["subscribe", "send", "commit", "abort", "ack", "unsubscribe", "disconnect"]);

  constructor(run, connName, options = {}) {
    this.run = run;
    this.connName = connName;
    this.version = options.version ?? run.version;
    this.heartBeat = options.heartBeat; // If undefined, the adapter uses the library's default or recommended value.
    this.connectFinished = new Latch();
    this.closed = new Latch();
    this.errorReceived = new Latch();
    this.messages = new BlockingQueue("message");
    this.receiptIds = new BlockingQueue("receipt");
    this.receiptCount = 0;
    this.heartBeatsReceived = 0;
    this.heartBeatsSent = 0;
  }

  emit(event, fields) {
    this.run.emit(event, this.connName, fields);
  }

  // Methods that the subclasses call.

  onConnected(headers) {
    this.emit("connected", { headers });
    this.connectFinished.set();
  }

  /** Records a received MESSAGE. messageType is the type of the WebSocket message: "text" or "binary". */
  onMessage(message, messageType) {
    this.emit("message", { headers: message.headers, body: message.body, text: messageType });
    this.messages.put(message);
  }

  onReceipt(id) {
    this.emit("receipt", { headers: { "receipt-id": id } });
    this.receiptIds.put(id);
  }

  onError(headers, body) {
    this.emit("error", { headers, body });
    this.errorReceived.set();
  }

  /** Marks the connection as closed. text describes how it was closed. */
  onClosed(text) {
    if (this.closed.isSet) {
      return;
    }
    this.emit("disconnected", { text });
    this.closed.set();
    this.connectFinished.set();
    this.messages.end();
    this.receiptIds.end();
  }

  // Methods that the scenarios call.

  async connect(variant = {}) {
    this.startConnecting(variant);
    await this.wait(this.connectFinished, "CONNECTED");
    if (this.closed.isSet) {
      throw new ScenarioError(`${this.connName}: not connected`);
    }
    return this;
  }

  /** Sends DISCONNECT and waits for its receipt. */
  async close() {
    this.writeDisconnect(this.newReceiptIfSupported("disconnect"));
    await this.wait(this.closed, "the socket to close");
  }

  async drop() {
    this.closeSocket();
    await this.wait(this.closed, "the socket to close");
  }

  async wait(latch, description) {
    await withTimeout(latch.promise, `${description} (connection ${this.connName})`);
  }

  /**
   * Returns a receipt label that is unique on this connection, and reports it in an "asked" event. Returns undefined if
   * the library cannot request a receipt for this frame type.
   */
  newReceiptIfSupported(frameType) {
    if (!this.constructor.receiptFrameTypes.has(frameType)) {
      return undefined;
    }
    return this.newReceipt(frameType);
  }

  newReceipt(frameType) {
    this.receiptCount++;
    const label = `${frameType}-${this.receiptCount}`;
    this.emit("asked", { text: label });
    return label;
  }

  /** Waits for the receipt with this label. Returns immediately if label is undefined. */
  async waitForReceipt(label) {
    while (label !== undefined && (await this.receiptIds.get()) !== label) {
      // Skip earlier receipts that the scenario did not wait for.
    }
  }

  /** Subscribes and waits for the receipt. */
  async subscribe(destination, ack = "auto", headers = {}) {
    const receipt = this.newReceiptIfSupported("subscribe");
    const subscription = this.writeSubscribe(destination, ack, headers, receipt);
    await this.waitForReceipt(receipt);
    return subscription;
  }

  /** Sends a string or bytes without requesting a receipt. */
  send(destination, body, headers = {}) {
    this.writeSend(destination, toBytes(body), headers, undefined);
  }

  /** Sends a message and waits for the receipt. */
  async sendWithReceipt(destination, body, headers = {}) {
    const receipt = this.newReceiptIfSupported("send");
    this.writeSend(destination, toBytes(body), headers, receipt);
    await this.waitForReceipt(receipt);
  }

  nextMessage() {
    return this.messages.get();
  }

  async takeMessages(count) {
    const messages = [];
    while (messages.length < count) {
      messages.push(await this.nextMessage());
    }
    return messages;
  }

  /** Acks a message and waits for the receipt. */
  async ack(message, headers = {}) {
    const receipt = this.newReceiptIfSupported("ack");
    this.writeAckOrNack("ack", message, headers, receipt);
    await this.waitForReceipt(receipt);
  }

  /** Nacks a message and waits for the receipt. */
  async nack(message) {
    const receipt = this.newReceiptIfSupported("ack");
    this.writeAckOrNack("nack", message, {}, receipt);
    await this.waitForReceipt(receipt);
  }

  async takeAndAck(count) {
    for (let n = 0; n < count; n++) {
      await this.ack(await this.nextMessage());
    }
  }
}

export function toBytes(body) {
  return typeof body === "string" ? new TextEncoder().encode(body) : body;
}
