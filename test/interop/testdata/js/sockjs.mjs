/**
 * Tests @stomp/stompjs over sockjs-client, in Node or in Chromium.
 *
 *     node sockjs.mjs MODULES URL [CHROMIUM SITE ELSEWHERE]
 *
 * SITE serves a web page and its own SockJS endpoint. ELSEWHERE is another name for SITE's host that does not count as
 * a loopback origin. The script exits with a non-zero status if a check fails.
 */

import assert from "node:assert/strict";
import { createRequire } from "node:module";

const [modules, url, executablePath, site, elsewhere] = process.argv.slice(2);
const require = createRequire(`${modules}/`);
const overHTTP = ["xhr-streaming", "eventsource", "xhr-polling"];

setTimeout(() => assert.fail("it did not end"), 180_000).unref();

/**
 * Runs a normal session and one that stops sending heart-beats, and returns the observations. This function also runs
 * inside a browser page, so it may use only globals.
 */
async function talk({ url, transports }) {
  const open = () => new SockJS(url, null, { transports, timeout: 30_000 });
  const socket = open();
  const closed = new Promise((resolve) => socket.addEventListener("close", resolve));
  const client = new StompJs.Client({ webSocketFactory: () => socket, reconnectDelay: 0, heartbeatIncoming: 0, heartbeatOutgoing: 0, splitLargeFrames: true });
  const connected = await new Promise((resolve) => {
    client.onConnect = client.onWebSocketClose = resolve;
    client.activate();
  });
  if (!connected.headers) return { refused: connected.code };
  const saw = { transport: socket.transport, user: connected.headers.session };

  // The bodies exceed the size limit of one streaming response and contain surrogate pairs that the client splits.
  const bodies = ['100% %41 "\\\r\n\n\0\u2028\uffff é', "", "😀a".repeat(30_000), ...Array.from({ length: 20 }, (_, i) => `${i}`), "octets"];
  const destination = `/queue/${Math.random().toString(36).slice(2)}`;
  const got = [];
  await new Promise((resolve, reject) => {
    closed.then(({ code, reason }) => reject(new Error(`${transports}: closed with ${code} ${reason} after ${got.length} messages`)));
    const take = (message) => {
      message.ack();
      if (got.push(message) === bodies.length) resolve();
    };
    client.subscribe(destination, take, { ack: "client-individual" });
    bodies.forEach((body) => client.publish({ destination, body }));
  });
  const octets = got.pop();
  saw.octets = `${octets.headers["content-transfer-encoding"]} ${octets.body}`;
  saw.firstWrong = got.findIndex((message, i) => message.body !== bodies[i]);
  client.onStompError = (frame) => (saw.error = frame.headers["receipt-id"]);
  client.publish({ destination: "/topic/*", headers: { receipt: "wrong" } });
  saw.closed = (await closed).code;

  // The client negotiates heart-beats but sends none. Wait only for events that must happen, because a busy machine can
  // delay any of them.
  const connect = (beats) => {
    const raw = open();
    raw.onopen = () => raw.send(`CONNECT\naccept-version:1.2\nheart-beat:${beats}\n\n\0`);
    return raw;
  };
  const silent = connect("1000,0");
  const cut = new Promise((resolve) => (silent.onclose = resolve));
  const beaten = connect("0,1000");
  beaten.onmessage = ({ data }) => {
    if (data === "\n" && !saw.beat) beaten.send("DISCONNECT\nreceipt:bye\n\n\0");
    saw.beat ||= data === "\n";
    saw.bye ||= data.includes("receipt-id:bye");
  };
  saw.left = (await new Promise((resolve) => (beaten.onclose = resolve))).code;
  saw.silent = (await cut).code;
  return saw;
}

function check(saw, transport, user) {
  assert.deepEqual(saw, { transport, user, octets: "base64 /wD+", firstWrong: -1, error: "wrong", closed: 1008, beat: true, bye: true, left: 1000, silent: 1008 });
}

async function inNode() {
  Object.assign(globalThis, { SockJS: require("sockjs-client"), StompJs: require("@stomp/stompjs") });
  await Promise.all(["websocket", ...overHTTP].map(async (transports) => check(await talk({ url, transports }), transports, "nobody")));
}

async function inChromium(browser) {
  const visit = async (address, webSocket) => {
    const page = await browser.newPage();
    page.setDefaultTimeout(120_000);
    await page.goto(address);
    if (!webSocket) await page.evaluate(() => delete globalThis.WebSocket);
    for (const script of ["sockjs-client/dist/sockjs.js", "@stomp/stompjs/bundles/stomp.umd.js"]) {
      await page.addScriptTag({ path: `${modules}/node_modules/${script}` });
    }
    return page;
  };
  const page = await visit(site, false);
  for (const transport of overHTTP) {
    // The client must choose the first transport by itself.
    const transports = transport === overHTTP[0] ? undefined : transport;
    await Promise.all([url, `${site}/sockjs`].map(async (url) => check(await page.evaluate(talk, { url, transports }), transport, "ann")));
  }
  check(await (await visit(site, true)).evaluate(talk, { url }), "websocket", "ann");
  const foreign = await visit(site.replace("127.0.0.1", elsewhere), false);
  assert.deepEqual(await foreign.evaluate(talk, { url }), { refused: 1002 });
}

if (executablePath) {
  const browser = await require("playwright-core").chromium.launch({
    executablePath,
    args: ["--disable-quic", "--no-first-run", "--disable-background-networking", `--host-resolver-rules=MAP ${elsewhere} 127.0.0.1`],
  });
  await inChromium(browser).finally(() => browser.close());
} else {
  await inNode();
}
process.exit();
