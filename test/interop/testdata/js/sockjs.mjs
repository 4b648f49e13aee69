/**
 * Tests @stomp/stompjs over sockjs-client, in Node or in Chromium.
 *
 *     node sockjs.mjs MODULES URL [CHROMIUM SITE FOREIGN_HOST]
 *
 * SITE serves a web page and its own SockJS endpoint. FOREIGN_HOST is another name for SITE's host that does not count
 * as a loopback origin. The script exits with a non-zero status if a check fails.
 */

import assert from "node:assert/strict";
import { createRequire } from "node:module";

const [modules, url, executablePath, site, foreignHost] = process.argv.slice(2);
const require = createRequire(`${modules}/`);
const httpTransports = ["xhr-streaming", "eventsource", "xhr-polling"];

setTimeout(() => assert.fail("the script did not finish within 180 s"), 180_000).unref();

/**
 * Runs a normal session and one that stops sending heart-beats, and returns the observations. This function also runs
 * inside a browser page, so it may use only globals.
 */
async function runSessions({ url, transports }) {
  const openSocket = () => new SockJS(url, null, { transports, timeout: 30_000 });
  const socket = openSocket();
  const closed = new Promise((resolve) => socket.addEventListener("close", resolve));
  const client = new StompJs.Client({ webSocketFactory: () => socket, reconnectDelay: 0, heartbeatIncoming: 0, heartbeatOutgoing: 0, splitLargeFrames: true });
  const connected = await new Promise((resolve) => {
    client.onConnect = client.onWebSocketClose = resolve;
    client.activate();
  });
  if (!connected.headers) return { rejectedCloseCode: connected.code };
  const observed = { transport: socket.transport, user: connected.headers.session };

  // The bodies exceed the size limit of one streaming response and contain surrogate pairs that the client splits.
  const bodies = ['100% %41 "\\\r\n\n\0\u2028\uffff é', "", "😀a".repeat(30_000), ...Array.from({ length: 20 }, (_, i) => `${i}`), "binary"];
  const destination = `/queue/${Math.random().toString(36).slice(2)}`;
  const messages = [];
  await new Promise((resolve, reject) => {
    closed.then(({ code, reason }) => reject(new Error(`${transports}: closed with ${code} ${reason} after ${messages.length} messages`)));
    const onMessage = (message) => {
      message.ack();
      if (messages.push(message) === bodies.length) resolve();
    };
    client.subscribe(destination, onMessage, { ack: "client-individual" });
    bodies.forEach((body) => client.publish({ destination, body }));
  });
  const binaryMessage = messages.pop();
  observed.binaryMessage = `${binaryMessage.headers["content-transfer-encoding"]} ${binaryMessage.body}`;
  observed.firstMismatchIndex = messages.findIndex((message, i) => message.body !== bodies[i]);
  client.onStompError = (frame) => (observed.errorReceiptID = frame.headers["receipt-id"]);
  client.publish({ destination: "/topic/*", headers: { receipt: "wrong" } });
  observed.errorCloseCode = (await closed).code;

  // The client negotiates heart-beats but sends none. Wait only for events that must happen, because a busy machine can
  // delay any of them.
  const connectWithHeartBeat = (heartBeat) => {
    const rawSocket = openSocket();
    rawSocket.onopen = () => rawSocket.send(`CONNECT\naccept-version:1.2\nheart-beat:${heartBeat}\n\n\0`);
    return rawSocket;
  };
  const silentSocket = connectWithHeartBeat("1000,0");
  const silentClosed = new Promise((resolve) => (silentSocket.onclose = resolve));
  const receivingSocket = connectWithHeartBeat("0,1000");
  receivingSocket.onmessage = ({ data }) => {
    if (data === "\n" && !observed.gotHeartBeat) receivingSocket.send("DISCONNECT\nreceipt:bye\n\n\0");
    observed.gotHeartBeat ||= data === "\n";
    observed.gotDisconnectReceipt ||= data.includes("receipt-id:bye");
  };
  observed.disconnectCloseCode = (await new Promise((resolve) => (receivingSocket.onclose = resolve))).code;
  observed.silentCloseCode = (await silentClosed).code;
  return observed;
}

function checkObservations(observed, transport, user) {
  assert.deepEqual(observed, { transport, user, binaryMessage: "base64 /wD+", firstMismatchIndex: -1, errorReceiptID: "wrong", errorCloseCode: 1008, gotHeartBeat: true, gotDisconnectReceipt: true, disconnectCloseCode: 1000, silentCloseCode: 1008 });
}

async function testInNode() {
  Object.assign(globalThis, { SockJS: require("sockjs-client"), StompJs: require("@stomp/stompjs") });
  await Promise.all(["websocket", ...httpTransports].map(async (transports) => checkObservations(await runSessions({ url, transports }), transports, "nobody")));
}

async function testInChromium(browser) {
  const openPage = async (address, hasWebSocket) => {
    const page = await browser.newPage();
    page.setDefaultTimeout(120_000);
    await page.goto(address);
    if (!hasWebSocket) await page.evaluate(() => delete globalThis.WebSocket);
    for (const script of ["sockjs-client/dist/sockjs.js", "@stomp/stompjs/bundles/stomp.umd.js"]) {
      await page.addScriptTag({ path: `${modules}/node_modules/${script}` });
    }
    return page;
  };
  const page = await openPage(site, false);
  for (const transport of httpTransports) {
    // The client must choose the first transport by itself.
    const transports = transport === httpTransports[0] ? undefined : transport;
    await Promise.all([url, `${site}/sockjs`].map(async (url) => checkObservations(await page.evaluate(runSessions, { url, transports }), transport, "ann")));
  }
  checkObservations(await (await openPage(site, true)).evaluate(runSessions, { url }), "websocket", "ann");
  const foreignPage = await openPage(site.replace("127.0.0.1", foreignHost), false);
  assert.deepEqual(await foreignPage.evaluate(runSessions, { url }), { rejectedCloseCode: 1002 });
}

if (executablePath) {
  const browser = await require("playwright-core").chromium.launch({
    executablePath,
    args: ["--disable-gpu", `--host-resolver-rules=MAP ${foreignHost} 127.0.0.1`],
  });
  await testInChromium(browser).finally(() => browser.close());
} else {
  await testInNode();
}
process.exit();
