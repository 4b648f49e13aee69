/**
 * JavaScript versions of the scenarios in stomp_client.py. Each scenario is one function that works with every library.
 *
 * The Go test makes the assertions about the server's behavior. A scenario throws if it cannot continue, for example
 * because an expected message did not arrive.
 */

import { ScenarioError, fromBase64, pairsToHeaders } from "./peer.mjs";

const VERSIONS = ["1.0", "1.1", "1.2"];

/** Opens and closes one connection for each CONNECT variant in the options. */
export async function connect(run) {
  for (const variant of run.options.variants) {
    const peer = await run.connectPeer(variant.name, { version: variant.version }, variant);
    await peer.close();
  }
}

/** Publishes a sequence of messages to one subscriber of each STOMP version. */
export async function fan_out(run) {
  const { count } = run.options;
  const subscribers = [];
  for (const version of VERSIONS) {
    const subscriber = await run.connectPeer(`sub-${version}`, { version });
    await subscriber.subscribe(run.topic);
    subscribers.push(subscriber);
  }
  const publisher = await run.connectPeer("publisher");
  for (let n = 0; n < count - 1; n++) {
    publisher.send(run.topic, String(n));
  }
  await publisher.sendWithReceipt(run.topic, String(count - 1));
  for (const subscriber of subscribers) {
    await subscriber.takeMessages(count);
    await subscriber.close();
  }
  await publisher.close();
}

/** Requests a receipt for each frame type for which the library can, without waiting between frames. */
export async function receipts(run) {
  const peer = await run.connectPeer("client");
  peer.writeSubscribe(run.queue, "client", {}, peer.newReceiptIfSupported("subscribe"));
  const topicSubscription = peer.writeSubscribe(run.topic, "auto", {}, peer.newReceiptIfSupported("subscribe"));
  const send = (destination, body, headers = {}) =>
    peer.writeSend(destination, new TextEncoder().encode(body), headers, peer.newReceiptIfSupported("send"));
  send(run.queue, "stored");
  send(run.topic, "published");
  peer.begin("tx-1");
  send(run.queue, "in a transaction", { transaction: "tx-1" });
  send(run.topic, "in a transaction", { transaction: "tx-1" });
  peer.endTransaction("commit", "tx-1", peer.newReceiptIfSupported("commit"));
  peer.begin("tx-1");
  send(run.queue, "in no transaction", { transaction: "tx-1" });
  peer.endTransaction("abort", "tx-1", peer.newReceiptIfSupported("abort"));
  const queueMessages = (await peer.takeMessages(4)).filter((m) => m.headers.destination.startsWith("/queue/"));
  for (const message of queueMessages) {
    await peer.ack(message);
  }
  peer.writeUnsubscribe(topicSubscription, peer.newReceiptIfSupported("unsubscribe"));
  await peer.close();
}

/** Publishes right after each SUBSCRIBE receipt, which guarantees that the subscription is active. */
export async function publish_after_subscribe(run) {
  const publisher = await run.connectPeer("publisher");
  const subscriber = await run.connectPeer("subscriber");
  for (let n = 0; n < run.options.count; n++) {
    const destination = `${run.topic}/${n}`;
    await subscriber.subscribe(destination);
    publisher.send(destination, String(n));
    await subscriber.nextMessage();
  }
  await subscriber.close();
  await publisher.close();
}

/** Sends binary, empty and large bodies through a topic and a queue. */
export async function bodies(run) {
  const peer = await run.connectPeer("client");
  for (const destination of [run.topic, run.queue]) {
    await peer.subscribe(destination);
    for (const body of run.options.bodies) {
      await peer.sendWithReceipt(destination, fromBase64(body), { "content-type": "application/octet-stream" });
      await peer.nextMessage();
    }
  }
  await peer.close();
}

/** Sends a message with unusual headers to a subscriber of each STOMP version. */
export async function headers(run) {
  const subscribers = [];
  for (const version of VERSIONS) {
    const subscriber = await run.connectPeer(`sub-${version}`, { version });
    await subscriber.subscribe(run.topic);
    subscribers.push(subscriber);
  }
  const publisher = await run.connectPeer("publisher");
  const unusualHeaders = pairsToHeaders(run.options.headers);
  await publisher.sendWithReceipt(run.topic, "odd", unusualHeaders);
  for (const subscriber of subscribers) {
    await subscriber.nextMessage();
    await subscriber.close();
  }
  for (const body of ["odd", "again"]) {
    await publisher.sendWithReceipt(run.queue, body, unusualHeaders);
  }
  const consumer = await run.connectPeer("consumer", { version: "1.2" });
  await consumer.subscribe(run.queue);
  await consumer.takeMessages(2);
  await consumer.close();
  await publisher.close();
}

/** Stays idle, with heart-beats in both directions or disabled, then sends and receives a message. */
export async function heart_beat(run) {
  const intervalMs = run.options.beat_ms ?? 0;
  const peer = await run.connectPeer("client", { heartBeat: [intervalMs, intervalMs] });
  await peer.subscribe(run.topic);
  const before = peer.countHeartBeats();
  await new Promise((resolve) => setTimeout(resolve, run.options.idle_ms));
  if (peer.closed.isSet) {
    throw new ScenarioError("the connection closed while idle");
  }
  const after = peer.countHeartBeats();
  peer.emit("idled", { headers: { in: String(after.in - before.in), out: String(after.out - before.out) } });
  await peer.sendWithReceipt(run.topic, "still here");
  await peer.nextMessage();
  await peer.close();
}

/** Triggers each error on a separate connection, and waits for the ERROR frame and the disconnect. */
export async function errors(run) {
  for (const action of run.options.invalid_actions) {
    if (action.verb === "connect") {
      const peer = run.newPeer(action.name, { version: action.destination });
      // Offer no subprotocol, because an unsupported one would close the connection before CONNECT is sent.
      await peer.connect({ subprotocols: [] }).catch(() => peer.emit("refused"));
      await peer.wait(peer.errorReceived, "ERROR");
      continue;
    }
    const peer = await run.connectPeer(action.name);
    await sendInvalidFrames(run, peer, action);
    await peer.wait(peer.errorReceived, "ERROR");
    await peer.wait(peer.closed, "the socket to close");
  }
}

/** Sends frames that the server must reject on an open connection. */
async function sendInvalidFrames(run, peer, { verb, destination }) {
  if (verb === "send") {
    peer.writeSend(destination, new TextEncoder().encode("x"), {}, peer.newReceipt("bad"));
  } else if (verb === "subscribe") {
    peer.writeSubscribe(destination, "auto", {}, peer.newReceipt("bad"));
  } else if (verb === "ack twice") {
    await peer.subscribe(run.queue, "client");
    await peer.sendWithReceipt(run.queue, "x");
    const message = await peer.nextMessage();
    await peer.ack(message);
    peer.writeAckOrNack("ack", message, {}, peer.newReceipt("bad"));
  } else if (verb === "begin twice") {
    peer.begin("tx-1");
    peer.begin("tx-1");
  } else {
    throw new ScenarioError(`unknown verb: ${verb}`);
  }
}

/** Attempts a connection that the server must reject. */
export async function refused(run) {
  const peer = run.newPeer("client");
  await peer.connect().catch(() => peer.emit("refused"));
}

/** Sends the given messages, each with a receipt. */
export async function publish(run) {
  const peer = await run.connectPeer("publisher");
  for (const message of run.options.messages) {
    await peer.sendWithReceipt(run.options.destination, fromBase64(message.body), pairsToHeaders(message.headers));
  }
  await peer.close();
}

/** Receives and acks the given number of messages, then disconnects. */
export async function consume(run) {
  const { destination, ack, count, headers: headerPairs } = run.options;
  const peer = await run.connectPeer("consumer");
  await peer.subscribe(destination, ack, pairsToHeaders(headerPairs));
  peer.emit("ready");
  for (let n = 0; n < count; n++) {
    const message = await peer.nextMessage();
    if (ack !== "auto") {
      await peer.ack(message);
    }
  }
  await peer.close();
}

export * from "./queue_scenarios.mjs";
export * from "./rpc_scenarios.mjs";
