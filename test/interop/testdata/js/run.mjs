/** Runs a scenario and provides it with the server address, its options and a way to report events. */

import { toBase64 } from "./peer.mjs";
import * as scenarios from "./scenarios.mjs";

const startTime = performance.now();

/** Maps each npm package to its adapter module. */
const ADAPTER_MODULES = {
  stompit: "./stompit.mjs",
  "@stomp/stompjs": "./stompjs.mjs",
  stompjs: "./legacy_stompjs.mjs",
  "webstomp-client": "./legacy_stompjs.mjs",
};

/**
 * Runs a scenario. platform must provide library(name), which returns an npm package, webSocket(address, protocols) and
 * report(event).
 */
export async function run(platform, { library, scenario, address, options }) {
  const { createPeerClass } = await import(ADAPTER_MODULES[library]);
  await scenarios[scenario](new ScenarioRun(platform, createPeerClass(platform, library), address, options));
}

class ScenarioRun {
  constructor(platform, peerClass, address, options) {
    this.platform = platform;
    this.peerClass = peerClass;
    this.address = address;
    this.options = options;
    this.version = options.version || "1.2";
    this.queue = `/queue/${options.channel ?? ""}`;
    this.topic = `/topic/${options.channel ?? ""}`;
  }

  /** Returns a new Peer without connecting it. */
  newPeer(connName, options) {
    return new this.peerClass(this, connName, options);
  }

  /** Creates a Peer and connects it. */
  connectPeer(connName, options, variant) {
    return this.newPeer(connName, options).connect(variant);
  }

  emit(event, connName, { headers, body, text } = {}) {
    this.platform.report({
      event,
      connection: connName,
      ms: performance.now() - startTime,
      headers: headers && Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, String(value)])),
      body: body && toBase64(body),
      text,
    });
  }
}
