/** Runs a scenario and provides it with the server address, its options and a way to report events. */

import { toBase64 } from "./peer.mjs";
import * as scenarios from "./scenarios.mjs";

const start = performance.now();

/** Maps each npm package to its adapter module. */
const FILES = {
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
  const { load } = await import(FILES[library]);
  await scenarios[scenario](new Run(platform, load(platform, library), address, options));
}

class Run {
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
  unconnected(who, options) {
    return new this.peerClass(this, who, options);
  }

  /** Creates a Peer and connects it. */
  peer(who, options, variant) {
    return this.unconnected(who, options).connect(variant);
  }

  emit(event, who, { headers, body, text } = {}) {
    this.platform.report({
      event,
      who,
      ms: performance.now() - start,
      headers: headers && Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, String(value)])),
      body: body && toBase64(body),
      text,
    });
  }
}
