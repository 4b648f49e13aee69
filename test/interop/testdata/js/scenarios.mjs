/**
 * JavaScript versions of the scenarios in stomp_client.py. Each scenario is one function that works with every library.
 *
 * The Go test makes the assertions about the server's behavior. A scenario throws if it cannot continue, for example
 * because an expected message did not arrive.
 */

import { Failure, fromBase64, headersOf } from "./peer.mjs";

const VERSIONS = ["1.0", "1.1", "1.2"];

/** Opens and closes one connection for each CONNECT variant in the options. */
export async function connect(run) {
  for (const variant of run.options.variants) {
    const peer = await run.peer(variant.name, { version: variant.version }, variant);
    await peer.close();
  }
}

/** Publishes a sequence of messages to one subscriber of each STOMP version. */
export async function fan_out(run) {
  const { count } = run.options;
  const subscribers = [];
  for (const version of VERSIONS) {
    const subscriber = await run.peer(`sub-${version}`, { version });
    await subscriber.subscribe(run.topic);
    subscribers.push(subscriber);
  }
  const publisher = await run.peer("publisher");
  for (let n = 0; n < count - 1; n++) {
    publisher.send(run.topic, String(n));
  }
  await publisher.store(run.topic, String(count - 1));
  for (const subscriber of subscribers) {
    await subscriber.take(count);
    await subscriber.close();
  }
  await publisher.close();
}

/** Requests a receipt for each frame type for which the library can, without waiting between frames. */
export async function receipts(run) {
  const peer = await run.peer("client");
  peer.join(run.queue, "client", {}, peer.receipt("subscribe"));
  const topic = peer.join(run.topic, "auto", {}, peer.receipt("subscribe"));
  const send = (destination, body, headers = {}) =>
    peer.transmit(destination, new TextEncoder().encode(body), headers, peer.receipt("send"));
  send(run.queue, "stored");
  send(run.topic, "published");
  peer.begin("tx-1");
  send(run.queue, "in a transaction", { transaction: "tx-1" });
  send(run.topic, "in a transaction", { transaction: "tx-1" });
  peer.finish("commit", "tx-1", peer.receipt("commit"));
  peer.begin("tx-1");
  send(run.queue, "in no transaction", { transaction: "tx-1" });
  peer.finish("abort", "tx-1", peer.receipt("abort"));
  const got = (await peer.take(4)).filter((m) => m.headers.destination.startsWith("/queue/"));
  for (const message of got) {
    await peer.ack(message);
  }
  peer.part(topic, peer.receipt("unsubscribe"));
  await peer.close();
}

/** Publishes right after each SUBSCRIBE receipt, which guarantees that the subscription is active. */
export async function live(run) {
  const publisher = await run.peer("publisher");
  const subscriber = await run.peer("subscriber");
  for (let n = 0; n < run.options.count; n++) {
    const destination = `${run.topic}/${n}`;
    await subscriber.subscribe(destination);
    publisher.send(destination, String(n));
    await subscriber.next();
  }
  await subscriber.close();
  await publisher.close();
}

/** Sends binary, empty and large bodies through a topic and a queue. */
export async function bodies(run) {
  const peer = await run.peer("client");
  for (const destination of [run.topic, run.queue]) {
    await peer.subscribe(destination);
    for (const body of run.options.bodies) {
      await peer.store(destination, fromBase64(body), { "content-type": "application/octet-stream" });
      await peer.next();
    }
  }
  await peer.close();
}

/** Sends a message with unusual headers to a subscriber of each STOMP version. */
export async function headers(run) {
  const subscribers = [];
  for (const version of VERSIONS) {
    const subscriber = await run.peer(`sub-${version}`, { version });
    await subscriber.subscribe(run.topic);
    subscribers.push(subscriber);
  }
  const publisher = await run.peer("publisher");
  const odd = headersOf(run.options.headers);
  await publisher.store(run.topic, "odd", odd);
  for (const subscriber of subscribers) {
    await subscriber.next();
    await subscriber.close();
  }
  for (const body of ["odd", "again"]) {
    await publisher.store(run.queue, body, odd);
  }
  const consumer = await run.peer("consumer", { version: "1.2" });
  await consumer.subscribe(run.queue);
  await consumer.take(2);
  await consumer.close();
  await publisher.close();
}

/** Stays idle, with heart-beats in both directions or disabled, then sends and receives a message. */
export async function heart_beat(run) {
  const beat = run.options.beat_ms ?? 0;
  const peer = await run.peer("client", { heartBeat: [beat, beat] });
  await peer.subscribe(run.topic);
  const before = peer.countBeats();
  await new Promise((resolve) => setTimeout(resolve, run.options.idle_ms));
  if (peer.gone.past) {
    throw new Failure("the connection ended while idle");
  }
  const after = peer.countBeats();
  peer.emit("idled", { headers: { in: String(after.in - before.in), out: String(after.out - before.out) } });
  await peer.store(run.topic, "still here");
  await peer.next();
  await peer.close();
}

/** Triggers each error on a separate connection, and waits for the ERROR frame and the disconnect. */
export async function errors(run) {
  for (const fault of run.options.faults) {
    if (fault.verb === "connect") {
      const peer = run.unconnected(fault.name, { version: fault.destination });
      // Offer no subprotocol, because an unsupported one would close the connection before CONNECT is sent.
      await peer.connect({ subprotocols: [] }).catch(() => peer.emit("refused"));
      await peer.wait(peer.error, "ERROR");
      continue;
    }
    const peer = await run.peer(fault.name);
    await provoke(run, peer, fault);
    await peer.wait(peer.error, "ERROR");
    await peer.wait(peer.gone, "the end of the connection");
  }
}

/** Sends frames that the server must reject on an open connection. */
async function provoke(run, peer, { verb, destination }) {
  if (verb === "send") {
    peer.transmit(destination, new TextEncoder().encode("x"), {}, peer.label("bad"));
  } else if (verb === "subscribe") {
    peer.join(destination, "auto", {}, peer.label("bad"));
  } else if (verb === "ack twice") {
    await peer.subscribe(run.queue, "client");
    await peer.store(run.queue, "x");
    const message = await peer.next();
    await peer.ack(message);
    peer.settle("ack", message, {}, peer.label("bad"));
  } else if (verb === "begin twice") {
    peer.begin("tx-1");
    peer.begin("tx-1");
  } else {
    throw new Failure(`no such verb: ${verb}`);
  }
}

/** Attempts a connection that the server must reject. */
export async function refused(run) {
  const peer = run.unconnected("client");
  await peer.connect().catch(() => peer.emit("refused"));
}

/** Sends the given messages, each with a receipt. */
export async function publish(run) {
  const peer = await run.peer("publisher");
  for (const message of run.options.messages) {
    await peer.store(run.options.destination, fromBase64(message.body), headersOf(message.headers));
  }
  await peer.close();
}

/** Receives and acks the given number of messages, then disconnects. */
export async function consume(run) {
  const { destination, ack, count, headers: more } = run.options;
  const peer = await run.peer("consumer");
  await peer.subscribe(destination, ack, headersOf(more));
  peer.emit("ready");
  for (let n = 0; n < count; n++) {
    const message = await peer.next();
    if (ack !== "auto") {
      await peer.ack(message);
    }
  }
  await peer.close();
}

export * from "./queue_scenarios.mjs";
export * from "./rpc_scenarios.mjs";
