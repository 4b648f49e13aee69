/**
 * Tests the web UI in Chromium. It exercises every view and action with the keyboard alone, and the topic list with the
 * mouse as well.
 *
 *     node webui.mjs MODULES
 *
 * MODULES is the directory that contains node_modules. The script reads a JSON object from standard input with the
 * address of the admin listener, the expected contents of the broker, and texts that must be displayed verbatim. It
 * exits with a non-zero status at the first failure.
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const require = createRequire(`${process.argv[2]}/`);
const { chromium } = require("playwright-core");
const task = JSON.parse(readFileSync(0, "utf8"));
const patience = 20_000;

const browser = await chromium.launch({ executablePath: task.chromium, args: ["--no-sandbox", "--disable-dev-shm-usage"] });

/** open returns a page that records problems: requests to other origins, errors, and the effects of injected text. */
async function open(options = {}, expected = /^$/) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
  const page = await context.newPage();
  page.setDefaultTimeout(patience);
  const faults = [];
  page.on("request", (request) => { if (new URL(request.url()).origin !== task.address) faults.push(`a request to ${request.url()}`); });
  page.on("console", (message) => { if (message.type() !== "log" && !expected.test(message.text())) faults.push(`the console has ${message.text()}`); });
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on("dialog", (dialog) => { faults.push(`a dialog says ${dialog.message()}`); dialog.dismiss(); });
  page.check = async () => {
    assert.deepEqual(faults, []);
    assert.equal(await page.evaluate(() => typeof pwned), "undefined");
    assert.equal(await page.locator("main :is(script, img, iframe, style, base, meta, math, form form)").count(), 0, "an element came out of a text");
    assert.equal(await page.locator("[onfocus], [onclick], [onload], [onerror], [style*=display]").count(), 0, "an attribute came out of a text");
  };
  return page;
}

/** step runs f and reports how long it took. */
async function step(name, page, f) {
  const begun = performance.now();
  try {
    await f();
    await page.check();
  } catch (error) {
    console.log(`${name}: ${error.stack}`);
    console.log((await page.locator("body").innerText().catch(() => "")).slice(0, 2000));
    await browser.close();
    process.exit(1);
  }
  console.log(`${String(Math.round(performance.now() - begun)).padStart(6)} ms  ${name}`);
}

/** until waits for an element that matches selector and contains text. */
const until = (page, selector, text) => page.locator(selector).filter({ hasText: text }).first().waitFor();

/** tabTo presses key until an element that matches selector has the focus. */
async function tabTo(page, selector, key = "Tab") {
  for (let n = 0; n < 60; n++) {
    await page.keyboard.press(key);
    if (await page.evaluate((selector) => document.activeElement.matches(selector), selector)) return;
  }
  assert.fail(`the keyboard does not reach ${selector}`);
}

/** reach tabs towards element until it has the focus, and checks that the focus is visible. */
async function reach(element) {
  for (let n = 0; n < 100; n++) {
    const look = await element.evaluate((e) => e === document.activeElement && getComputedStyle(e).outlineStyle);
    assert.notEqual(look, "none", `nothing shows that ${element} has the focus`);
    if (look) return;
    const before = await element.evaluate((e) => document.activeElement.compareDocumentPosition(e) & Node.DOCUMENT_POSITION_PRECEDING);
    await element.page().keyboard.press(before ? "Shift+Tab" : "Tab");
  }
  assert.fail(`the keyboard does not reach ${element}`);
}

/** press focuses element with the keyboard and presses key. */
async function press(element, key = "Enter") {
  await reach(element);
  await element.page().keyboard.press(key);
}

/** type replaces the text of a field using the keyboard. */
async function type(field, text) {
  await press(field, "ControlOrMeta+a");
  // Insert all text at once, so that the list is not rendered for a partial search term.
  await field.page().keyboard.insertText(text);
}

/** view navigates to the named view using the keyboard. */
const view = (page, name) => press(page.locator(`nav a[href$=${name}]`));

/** listed searches a list and returns the text of the first cell of each row. */
async function listed(page, place, search, count) {
  await page.goto(`${task.address}/stomp#/${place}?search=${encodeURIComponent(search)}`);
  await until(page, ".total", new RegExp(`^${count} `));
  return (await page.locator("tbody td a").allTextContents()).sort();
}

const page = await open({}, /status of 400/); // The tail view is expected to reject a request with status 400.

await step("headers", page, async () => {
  const response = await page.goto(`${task.address}/stomp`);
  const policy = response.headers()["content-security-policy"];
  assert.match(policy, /default-src 'none'.*frame-ancestors 'none'/);
  assert.doesNotMatch(policy, /unsafe|\*|data:|http/);
});

await step("overview", page, async () => {
  await until(page, "figure", /^Connections5,0\d\d/);
  await page.waitForFunction(() => document.querySelectorAll("path.trace[d^=M]").length === 8);
  await until(page, "figure", /^Messages each second[1-9]\d* in/);
  await until(page, "dl", /^Namenatstomp|^Name.+Versiondev/);
  await until(page, ".look td", "nobody reads it");
  // An ERROR frame and the client that received it.
  for (const text of task.texts.slice(0, 2)) await until(page, ".look td", text);
  await press(page.getByRole("button", { name: "1 hour" }));
  await tabTo(page, ".charts");
  await page.keyboard.press("ArrowLeft");
  await until(page, ".when", /^\d\d:\d\d:\d\d$/);
});

await step("a session is ended by keyboard alone", page, async () => {
  await page.goto(`${task.address}/stomp`);
  await tabTo(page, "nav a[href$=connections]");
  await page.keyboard.press("Enter");
  await until(page, ".total", /^5,0/);
  await page.keyboard.press("/");
  await page.keyboard.type("victim");
  await until(page, ".total", /^1 connection$/);
  await tabTo(page, ".grid");
  await page.keyboard.press("Enter");
  await until(page, "td", "/topic/quiet");
  await tabTo(page, "button.final");
  await page.keyboard.press("Enter");
  await tabTo(page, "dialog .final");
  await page.keyboard.press("Enter");
  await until(page, ".notice", "The session was ended.");
});

await step(`${task.clients} connections`, page, async () => {
  await page.goto(`${task.address}/stomp#/connections`);
  await until(page, "tbody td a", "client 0");
  await page.evaluate(() => {
    window.longest = 0;
    let last = performance.now();
    const frame = (now) => { window.longest = Math.max(window.longest, now - last); last = now; requestAnimationFrame(frame); };
    requestAnimationFrame(frame);
  });
  await tabTo(page, ".grid");
  for (let n = 0; n < 30; n++) await page.keyboard.press("PageDown");
  await page.keyboard.press("End");
  await until(page, "tr.active td a", /./);
  assert.ok(await page.locator("tbody tr").count() < 100, "rows are drawn that nobody sees");
  const [index, longest] = await page.evaluate(() => [Number(document.querySelector("tr.active").getAttribute("aria-rowindex")), window.longest]);
  assert.ok(index > task.clients, `the last row is ${index}`);
  console.log(`${String(Math.round(longest)).padStart(6)} ms  was the longest frame`);
});

await step("hostile logins", page, async () => {
  assert.deepEqual(await listed(page, "connections", "hostile ", task.texts.length), task.texts.map((text) => `hostile ${text}`).sort());
});

await step("hostile destinations", page, async () => {
  assert.deepEqual(await listed(page, "queues", "hostile.", task.tokens.length), task.tokens.map((token) => `hostile.${token}`).sort());
  assert.deepEqual(await listed(page, "topics", "/hostile/", task.tokens.length), task.tokens.map((token) => `/topic/hostile/${token}`).sort());
  for (const token of task.tokens.slice(0, 3)) {
    await page.locator("tbody td a").getByText(`/topic/hostile/${token}`, { exact: true }).click();
    await until(page, "h1", token);
    await until(page, ".total", "1 connection");
    await page.goBack();
    await until(page, ".total", `${task.tokens.length} topics`);
  }
});

await step("a topic by keyboard", page, async () => {
  await view(page, "topics");
  await type(page.getByRole("searchbox"), "/hostile/");
  await until(page, ".total", `${task.tokens.length} topics`);
  await tabTo(page, ".grid");
  await page.keyboard.press("Enter");
  await until(page, ".total", "1 connection");
});

await step("hostile bodies and headers", page, async () => {
  await page.goto(`${task.address}/stomp#/queues/bodies`);
  await press(page.getByRole("button", { name: "Show more" }));
  await page.waitForFunction((count) => document.querySelectorAll("pre").length === count, task.texts.length);
  assert.deepEqual(await page.locator("pre").allTextContents(), task.texts);
  for (const text of task.texts) assert.ok((await page.locator("dd").allTextContents()).includes(text), text);
});

await step("live tail", page, async () => {
  await view(page, "tail");
  await type(page.getByLabel("Topic"), "/queue/shown");
  await page.keyboard.press("Enter");
  await until(page, ".notice", "is no topic");
  await type(page.getByLabel("Topic"), "/topic/live/*");
  await page.keyboard.press("Enter");
  for (const text of task.texts) await until(page, ".tail .text", text);
  await press(page.getByRole("button", { name: "Stop" }));
  await press(page.locator("summary").first());
  await page.locator("details[open] pre").waitFor();
});

await step("a queue is purged and deleted", page, async () => {
  await view(page, "queues");
  await until(page, ".total", /^1,0\d\d queues/);
  await type(page.getByRole("searchbox"), "shown");
  await until(page, ".total", /^1 queue/);
  await tabTo(page, ".grid");
  await page.keyboard.press("Enter");
  await until(page, "pre", "three");
  await press(page.getByRole("button", { name: "Purge" }));
  await page.keyboard.press("Escape");
  await press(page.getByRole("button", { name: "Purge" }));
  await until(page, "dialog", "3 messages will be gone");
  await press(page.locator("dialog .final"));
  await until(page, ".notice", "3 messages went.");
  await press(page.getByRole("button", { name: "Delete" }));
  await press(page.locator("dialog .final"));
  await until(page, ".notice", "The queue was deleted");
});

await step("dead letters go back", page, async () => {
  await page.goto(`${task.address}/stomp#/queues/failed`);
  await press(page.getByRole("button", { name: "Redrive" }));
  await until(page, "dialog", "1 dead letter will go back");
  await press(page.locator("dialog .final"));
  await until(page, ".notice", "1 message went back.");
});

await step("who may", page, async () => {
  await view(page, "policy");
  await type(page.getByLabel("Destination"), "/queue/orders");
  await page.keyboard.press("Enter");
  await until(page, ".verdict", "Allowed: there is no policy");
  await until(page, ".total", "everything is allowed");
});

await step("configuration", page, async () => {
  await view(page, "config");
  await until(page, "tr", /^limits.queues0--limits-queues$/);
  await until(page, "tr", /^listeners.admin.tokens.*\*\*\*.*natstomp.yaml:3$/);
  await press(page.getByLabel("defaults too"), "Space");
  await until(page, "tr", /^limits.body.*default$/);
  assert.doesNotMatch(await page.locator("main").innerText(), /\$2a\$/);
});

// Simulate a proxy that forwards the requests of a client on another machine.
const far = await open({ extraHTTPHeaders: { "X-Forwarded-For": "192.0.2.1" }, viewport: { width: 400, height: 800 } }, /status of 401/);

await step("a token is asked once, and kept for the tab", far, async () => {
  await far.goto(`${task.address}/stomp#/queues/bodies`);
  await type(far.getByLabel("Token"), "wrong");
  await far.keyboard.press("Enter");
  await until(far, "[role=alert]", "There is no such token.");
  await type(far.getByLabel("Token"), "looks");
  await far.keyboard.press("Enter");
  await until(far, ".state", "looking only");
  await until(far, "pre", "pwned");
  assert.equal(await far.getByRole("button", { name: "Purge" }).count(), 0, "who may only look is offered a change");
  await far.reload();
  await until(far, "pre", "pwned");
  assert.equal(await far.evaluate(() => localStorage.length + document.cookie.length), 0);
  assert.ok(await far.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "it is wider than the window");
});

await browser.close();
