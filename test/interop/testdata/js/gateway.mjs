/**
 * Tests nats.js against the NATS gateway, with @stomp/stompjs as its peer.
 *
 *     node gateway.mjs MODULES NATS_URL STOMP_URL TOKEN
 *
 * TOKEN gives access only to the names below "shop". The script exits with a non-zero status if a check fails.
 */

import assert from "node:assert/strict";
import { createRequire } from "node:module";

const [modules, servers, brokerURL, token] = process.argv.slice(2);
const require = createRequire(`${modules}/`);
const { headers, wsconnect } = require("@nats-io/nats-core");
const { jetstream } = require("@nats-io/jetstream");
const { Kvm } = require("@nats-io/kv");
const { Svcm } = require("@nats-io/services");
const { Client } = require("@stomp/stompjs");
const connect = servers.startsWith("ws") ? wsconnect : require("@nats-io/transport-node").connect;

const timeout = 60_000;
setTimeout(() => assert.fail("the script did not finish within 180 s"), 180_000).unref();

const peer = new Client({ brokerURL, connectHeaders: { passcode: token }, heartbeatIncoming: 0, heartbeatOutgoing: 0 });
peer.onStompError = (frame) => assert.fail(frame.headers.message);

/** Subscribes the STOMP peer, calls send, and returns the first message. */
function receiveWithPeer(destination, send) {
  return new Promise((resolve) => {
    peer.watchForReceipt(destination, send);
    peer.subscribe(destination, resolve, { receipt: destination });
  });
}

/** Subscribes, and returns a function that returns the next message and checks its body. */
async function subscribe(nc, subject, options) {
  const messages = nc.subscribe(subject, options)[Symbol.asyncIterator]();
  await nc.flush();
  return async (body) => {
    const { value } = await messages.next();
    assert.equal(value.string(), body);
    return value;
  };
}

async function waitForStatus(nc, type) {
  for await (const status of nc.status()) {
    if (status.type === type) return status;
  }
  assert.fail(`the connection closed before the status "${type}"`);
}

async function testTopics(nc) {
  const expectOneLevel = await subscribe(nc, "shop.news.*");
  const expectAllLevels = await subscribe(nc, "shop.news.>");
  peer.publish({ destination: "/topic/shop.news.eu.de", body: "deep" });
  peer.publish({ destination: "/topic/shop.news.eu", body: "shallow", headers: { color: "red" } });
  assert.equal((await expectAllLevels("deep")).subject, "shop.news.eu.de");
  assert.equal((await expectOneLevel("shallow")).headers.get("color"), "red");

  const options = { headers: headers() };
  options.headers.set("Color", "blue");
  const message = await receiveWithPeer("/topic/shop.sales", () => nc.publish("shop.sales", "sold", options));
  assert.deepEqual([message.body, message.headers.Color], ["sold", "blue"]);
}

/** A queue group gets each message once, while one member leaves with auto-unsubscribe and the others with drain. */
async function testGroups(nc) {
  const sent = Array.from({ length: 60 }, (_, i) => `${i}`);
  const received = [];
  for (const max of [1, undefined, undefined]) {
    nc.subscribe("shop.work", { queue: "workers", max, callback: (_, m) => received.push(m.string()) });
  }
  for (const body of sent) nc.publish("shop.work", body);
  await nc.drain();
  assert.deepEqual(received.sort(), sent.sort());
}

async function testRequests(nc) {
  const service = await new Svcm(nc).add({ name: "prices", version: "1.0.0" });
  for (const subject of ["shop.price", "stomp.query.shop.price"]) {
    await assert.rejects(nc.request(subject, "", { timeout }), (error) => error.isNoResponders());
    service.addEndpoint("price", { subject, handler: (_, m) => m.respond(`${m.string()}: 3`) });
    assert.equal((await nc.request(subject, "tea", { timeout })).string(), "tea: 3");
  }
  const request = { destination: "/query/shop.price", body: "milk", headers: { "reply-to": "/reply/r" } };
  assert.equal((await receiveWithPeer("/reply/r", () => peer.publish(request))).body, "milk: 3");
  await service.stop();
}

async function testQueues(nc) {
  for (const isDuplicate of [false, true]) {
    const ack = await jetstream(nc, { timeout }).publish("stomp.queue.shop.jobs", "first", { msgID: "1" });
    assert.equal(ack.duplicate, isDuplicate);
  }
  const expectJob = await subscribe(nc, "stomp.queue.shop.jobs", { queue: "prefetch-count=1" });
  (await expectJob("first")).respond("-NAK 1ms");
  (await expectJob("first")).respond("+ACK");
  peer.publish({ destination: "/queue/shop.jobs", body: "second" });
  await expectJob("second");
}

async function testRefusals(nc) {
  const status = waitForStatus(nc, "error");
  nc.publish("hr.pay", "x");
  assert.match((await status).error.message, /Permissions Violation for Publish to "hr.pay"/);
  await assert.rejects(await subscribe(nc, "hr.pay"), /Permissions Violation for Subscription to "hr.pay"/);
  await assert.rejects(new Kvm(jetstream(nc, { timeout })).create("settings"), /direct port/);
  await nc.flush();
}

async function testReconnect(nc) {
  const expectAlert = await subscribe(nc, "shop.alerts");
  await Promise.all([waitForStatus(nc, "reconnect"), nc.reconnect()]);
  await nc.flush();
  peer.publish({ destination: "/topic/shop.alerts", body: "after" });
  await expectAlert("after");
}

await new Promise((resolve) => {
  peer.onConnect = resolve;
  peer.activate();
});
await assert.rejects(connect({ servers, token: "invalid" }), /Authorization Violation/);
for (const test of [testTopics, testGroups, testRequests, testQueues, testRefusals, testReconnect]) {
  console.log(test.name);
  const nc = await connect({ servers, token, reconnect: test === testReconnect, reconnectTimeWait: 10 });
  await test(nc);
  await nc.close();
}
process.exit();
