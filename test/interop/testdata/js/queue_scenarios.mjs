/** Scenarios for queues and transactions. */

import { WAIT_TIMEOUT_MS, ScenarioError } from "./peer.mjs";

/** Opens a connection and subscribes to destination. */
async function connectConsumer(run, connName, destination, ack, headers = {}) {
  const peer = await run.connectPeer(connName);
  await peer.subscribe(destination, ack, headers);
  return peer;
}

/** For each ack mode, acks some of ten messages and lets a second consumer receive the remaining ones. */
export async function ack_modes(run) {
  const producer = await run.connectPeer("producer");
  for (const mode of run.options.modes) {
    const destination = `${run.queue}/${mode}`;
    for (let n = 0; n < 9; n++) {
      producer.send(destination, String(n));
    }
    await producer.sendWithReceipt(destination, "9");

    const first = await connectConsumer(run, `first:${mode}`, destination, mode);
    const messages = await first.takeMessages(10);
    if (mode === "client") {
      await first.ack(messages[4]);
    } else if (mode === "client-individual") {
      for (let n = 1; n < 10; n += 2) {
        await first.ack(messages[n]);
      }
    }
    await first.close();

    const second = await connectConsumer(run, `second:${mode}`, destination, "client");
    await second.takeAndAck({ auto: 0, client: 5, "client-individual": 5 }[mode]);
    await producer.sendWithReceipt(destination, "end");
    await second.takeAndAck(1);
    await second.close();
  }
  await producer.close();
}

/** Lets several consumers share the messages of one queue. */
export async function competing(run) {
  const { consumers: consumerCount, count } = run.options;
  const consumers = [];
  for (let n = 0; n < consumerCount; n++) {
    consumers.push(await connectConsumer(run, `consumer-${n}`, run.queue, "client-individual", { "prefetch-count": "5" }));
  }
  let receivedCount = 0;
  let resolveAllReceived;
  const allReceived = new Promise((resolve) => (resolveAllReceived = resolve));
  const consume = async (consumer) => {
    for (;;) {
      const message = await consumer.nextMessage();
      consumer.writeAckOrNack("ack", message, {}, undefined);
      if (++receivedCount === count) {
        resolveAllReceived();
      }
    }
  };
  // Each consumer loop runs until its connection closes.
  const consumerLoops = consumers.map((consumer) => consume(consumer).catch((error) => error));
  const producer = await run.connectPeer("producer");
  for (let n = 0; n < count; n++) {
    producer.send(run.queue, String(n));
  }
  let timer;
  const timeout = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new ScenarioError(`timed out after receiving ${receivedCount} messages`)), WAIT_TIMEOUT_MS);
  });
  await Promise.race([allReceived, timeout]);
  clearTimeout(timer);
  for (const peer of [...consumers, producer]) {
    await peer.close();
  }
  await Promise.all(consumerLoops);
}

/** Nacks messages and receives them again, with the redelivery flag and count. */
export async function nack(run) {
  const producer = await run.connectPeer("producer");
  const individualQueue = `${run.queue}/individual`;
  await producer.sendWithReceipt(individualQueue, "a");
  await producer.sendWithReceipt(individualQueue, "b");
  const consumer = await connectConsumer(run, "consumer", individualQueue, "client-individual");
  const [a, b] = await consumer.takeMessages(2);
  consumer.emit("nack");
  await consumer.nack(a);
  await consumer.ack(b);
  const redelivered = await consumer.nextMessage();
  consumer.emit("nack");
  await consumer.nack(redelivered);
  await consumer.takeAndAck(1);
  await consumer.close();

  const cumulativeQueue = `${run.queue}/cumulative`;
  for (const body of ["c", "d", "e"]) {
    await producer.sendWithReceipt(cumulativeQueue, body);
  }
  const cumulative = await connectConsumer(run, "cumulative", cumulativeQueue, "client");
  await cumulative.nack((await cumulative.takeMessages(3))[2]);
  await cumulative.ack((await cumulative.takeMessages(3))[2]);
  await cumulative.close();

  for (const name of ["individual", "cumulative"]) {
    await producer.sendWithReceipt(`${run.queue}/${name}`, "end");
    const checker = await connectConsumer(run, `after:${name}`, `${run.queue}/${name}`, "client");
    await checker.takeAndAck(1);
    await checker.close();
  }
  await producer.close();
}

/** Drops a consumer's connection without DISCONNECT. A second consumer then receives its unacked messages. */
export async function reconnect(run) {
  const producer = await run.connectPeer("producer");
  for (let n = 0; n < 9; n++) {
    producer.send(run.queue, String(n));
  }
  await producer.sendWithReceipt(run.queue, "9");
  const first = await connectConsumer(run, "first", run.queue, "client-individual");
  for (const message of (await first.takeMessages(10)).slice(0, 3)) {
    await first.ack(message);
  }
  const second = await connectConsumer(run, "second", run.queue, "client-individual");
  first.emit("dropped");
  await first.drop();
  await second.takeAndAck(7);
  await producer.sendWithReceipt(run.queue, "end");
  await second.takeAndAck(1);
  await second.close();
  await producer.close();
}

/** Commits and aborts transactions. COMMIT applies all of their SENDs and ACKs, and ABORT applies none. */
export async function transactions(run) {
  const producer = await run.connectPeer("producer");
  const other = await run.connectPeer("other");
  const consumer = await run.connectPeer("consumer");
  for (const destination of [`${run.queue}/queue`, `${run.topic}/topic`]) {
    await consumer.subscribe(destination);
    // Both connections use the same transaction id.
    for (const [peer, outcome] of [[producer, "commit"], [other, "abort"]]) {
      peer.begin("tx-1");
      for (let n = 0; n < 3; n++) {
        await peer.sendWithReceipt(destination, `${outcome}-${n}`, { transaction: "tx-1" });
      }
    }
    await other.sendWithReceipt(destination, "before");
    await consumer.nextMessage();
    await endTransactionAndWait(other, "abort");
    await endTransactionAndWait(producer, "commit");
    await consumer.takeMessages(3);
    await producer.sendWithReceipt(destination, "end");
    await consumer.nextMessage();
  }

  const ackQueue = `${run.queue}/acks`;
  await producer.sendWithReceipt(ackQueue, "kept");
  await producer.sendWithReceipt(ackQueue, "taken");
  const first = await connectConsumer(run, "first", ackQueue, run.version === "1.0" ? "client" : "client-individual");
  const [abortedMessage, committedMessage] = await first.takeMessages(2);
  for (const [message, verb] of [[abortedMessage, "abort"], [committedMessage, "commit"]]) {
    if (run.version === "1.0" && message === committedMessage) {
      break; // STOMP 1.0 has only cumulative ACKs, so this would ack both messages.
    }
    first.begin("tx-1");
    await first.ack(message, { transaction: "tx-1" });
    await endTransactionAndWait(first, verb);
  }
  await first.close();
  const second = await connectConsumer(run, "second", ackQueue, "client");
  await second.ack((await second.takeMessages(run.options.unacked)).at(-1));
  await producer.sendWithReceipt(ackQueue, "end");
  await second.takeAndAck(1);
  for (const peer of [second, producer, other, consumer]) {
    await peer.close();
  }
}

/** Commits or aborts a transaction, and waits for the receipt if the library can request one. */
async function endTransactionAndWait(peer, verb) {
  const receipt = peer.newReceiptIfSupported(verb);
  peer.endTransaction(verb, "tx-1", receipt);
  await peer.waitForReceipt(receipt);
}

/** Receives the given number of messages and leaves them unacked until the test stops the scenario. */
export async function hold(run) {
  const holder = await run.connectPeer("holder", { heartBeat: [1000, 1000] });
  await holder.subscribe(run.queue, "client-individual");
  await holder.takeMessages(run.options.count);
  holder.emit("holding");
  await holder.closed.promise;
}
