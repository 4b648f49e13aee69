/**
 * Runs one scenario with one library in a browser. The script fetches its task from the Go test and posts the events
 * back, both under /sessions/ID. ID is the "session" parameter in the query string of this page.
 */

import { ScenarioError } from "./peer.mjs";
import { run } from "./run.mjs";

const sessionPath = `/sessions/${new URLSearchParams(location.search).get("session")}`;

const LIBRARIES = {
  "@stomp/stompjs": () => globalThis.StompJs,
  stompjs: () => globalThis.Stomp,
  "webstomp-client": () => globalThis.webstomp,
};

/** Posts events to the test in order, in batches. */
class Reporter {
  constructor() {
    this.pendingEvents = [];
    this.lastPost = Promise.resolve();
  }

  report(event) {
    this.pendingEvents.push(event);
    if (this.pendingEvents.length === 1) {
      this.lastPost = this.lastPost.then(() => {
        const events = this.pendingEvents;
        this.pendingEvents = [];
        return post("events", events);
      });
    }
  }
}

async function post(endpoint, data) {
  const response = await fetch(`${sessionPath}/${endpoint}`, { method: "POST", body: JSON.stringify(data) });
  if (!response.ok) {
    throw new Error(`${endpoint}: ${response.status}`);
  }
}

const reporter = new Reporter();
let errorMessage = "";
try {
  const platform = {
    library: (name) => LIBRARIES[name](),
    webSocket: (url, protocols) => new WebSocket(url, protocols),
    report: (event) => reporter.report(event),
  };
  await run(platform, await (await fetch(sessionPath)).json());
} catch (error) {
  errorMessage = error instanceof ScenarioError ? error.message : String(error.stack);
}
await reporter.lastPost;
await post("end", { error: errorMessage });
