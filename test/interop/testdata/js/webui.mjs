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
const waitTimeoutMs = 20_000;

const browser = await chromium.launch({ executablePath: task.chromium, args: ["--no-sandbox", "--disable-dev-shm-usage"] });

/** openPage returns a page that records problems: cross-origin requests, errors, and the effects of injected text. */
async function openPage(options = {}, expectedConsoleMessages = /^$/) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
  const page = await context.newPage();
  page.setDefaultTimeout(waitTimeoutMs);
  const pageProblems = [];
  page.on("request", (request) => { if (new URL(request.url()).origin !== task.address) pageProblems.push(`unexpected request to ${request.url()}`); });
  page.on("console", (message) => { if (message.type() !== "log" && !expectedConsoleMessages.test(message.text())) pageProblems.push(`unexpected console message: ${message.text()}`); });
  page.on("pageerror", (error) => pageProblems.push(error.stack));
  page.on("dialog", (dialog) => { pageProblems.push(`unexpected dialog: ${dialog.message()}`); dialog.dismiss(); });
  page.assertNoProblems = async () => {
    assert.deepEqual(pageProblems, []);
    assert.equal(await page.evaluate(() => typeof pwned), "undefined");
    assert.equal(await page.locator("main :is(script, img, iframe, style, base, meta, math, form form)").count(), 0, "injected text created an element");
    assert.equal(await page.locator("[onfocus], [onclick], [onload], [onerror], [style*=display]").count(), 0, "injected text created an attribute");
  };
  return page;
}

/** step runs f and reports how long it took. */
async function step(name, page, f) {
  const startTime = performance.now();
  try {
    await f();
    await page.assertNoProblems();
  } catch (error) {
    console.log(`${name}: ${error.stack}`);
    console.log((await page.locator("body").innerText().catch(() => "")).slice(0, 2000));
    await browser.close();
    process.exit(1);
  }
  console.log(`${String(Math.round(performance.now() - startTime)).padStart(6)} ms  ${name}`);
}

/** waitForText waits for an element that matches selector and contains text. */
const waitForText = (page, selector, text) => page.locator(selector).filter({ hasText: text }).first().waitFor();

/** tabTo presses key until an element that matches selector has the focus. */
async function tabTo(page, selector, key = "Tab") {
  for (let n = 0; n < 60; n++) {
    await page.keyboard.press(key);
    if (await page.evaluate((selector) => document.activeElement.matches(selector), selector)) return;
  }
  assert.fail(`the Tab key never focused ${selector}`);
}

/** focusWithKeyboard tabs towards element until it has the focus, and checks that the focus is visible. */
async function focusWithKeyboard(element) {
  for (let n = 0; n < 100; n++) {
    const outlineStyle = await element.evaluate((e) => e === document.activeElement && getComputedStyle(e).outlineStyle);
    assert.notEqual(outlineStyle, "none", `${element} has the focus but no visible outline`);
    if (outlineStyle) return;
    const isBeforeFocus = await element.evaluate((e) => document.activeElement.compareDocumentPosition(e) & Node.DOCUMENT_POSITION_PRECEDING);
    await element.page().keyboard.press(isBeforeFocus ? "Shift+Tab" : "Tab");
  }
  assert.fail(`the Tab key never focused ${element}`);
}

/** press focuses element with the keyboard and presses key. */
async function press(element, key = "Enter") {
  await focusWithKeyboard(element);
  await element.page().keyboard.press(key);
}

/** typeInto replaces the text of a field using the keyboard. */
async function typeInto(field, text) {
  await press(field, "ControlOrMeta+a");
  // Insert all text at once, so that the list is not rendered for a partial search term.
  await field.page().keyboard.insertText(text);
}

/** openView navigates to the named view using the keyboard. */
const openView = (page, name) => press(page.locator(`nav a[href$=${name}]`));

/** searchList searches a list and returns the text of the first cell of each row. */
async function searchList(page, viewPath, search, count) {
  await page.goto(`${task.address}/stomp#/${viewPath}?search=${encodeURIComponent(search)}`);
  await waitForText(page, ".total", new RegExp(`^${count} `));
  return (await page.locator("tbody td a").allTextContents()).sort();
}

const page = await openPage({}, /status of 400/); // The tail view is expected to reject a request with status 400.
// The node requires a token. The last step tests the login form.
await page.addInitScript(() => { if (location.protocol === "http:") sessionStorage.setItem("natstomp.token", "acts"); });

await step("headers", page, async () => {
  const response = await page.goto(`${task.address}/stomp`);
  const policy = response.headers()["content-security-policy"];
  assert.match(policy, /default-src 'none'.*frame-ancestors 'none'/);
  assert.doesNotMatch(policy, /unsafe|\*|data:|http/);
});

await step("overview", page, async () => {
  await waitForText(page, "figure", /^Connections5,0\d\d/);
  await page.waitForFunction(() => document.querySelectorAll("path.trace[d^=M]").length === 8);
  await waitForText(page, "figure", /^Message rates[1-9]\d*\/s in/);
  await waitForText(page, "dl", /^Namenatstomp|^Name.+Versiondev/);
  await waitForText(page, ".problems td", "no consumers");
  // An ERROR frame and the client that received it.
  for (const text of task.texts.slice(0, 2)) await waitForText(page, ".problems td", text);
  // Two compatibility warnings of one kind.
  await waitForText(page, ".compatibility td", task.texts[1]);
  await waitForText(page, ".compatibility td", "the header has no effect");
  await press(page.locator(".compatibility button"));
  await waitForText(page, ".compatibility td", task.texts[0]);
  await press(page.getByRole("button", { name: "Last hour" }));
  await tabTo(page, ".charts");
  await page.keyboard.press("ArrowLeft");
  await waitForText(page, ".cursor-time", /^\d\d:\d\d:\d\d$/);
});

await step("disconnect a client with the keyboard", page, async () => {
  await page.goto(`${task.address}/stomp`);
  await tabTo(page, "nav a[href$=connections]");
  await page.keyboard.press("Enter");
  await waitForText(page, ".total", /^5,0/);
  await page.keyboard.press("/");
  await page.keyboard.type("victim");
  await waitForText(page, ".total", /^1 connection$/);
  await tabTo(page, ".grid");
  await page.keyboard.press("Enter");
  await waitForText(page, "td", "/topic/quiet");
  await tabTo(page, "button.danger");
  await page.keyboard.press("Enter");
  await tabTo(page, "dialog .danger");
  await page.keyboard.press("Enter");
  await waitForText(page, ".notice", "The connection was closed.");
});

await step(`${task.clients} connections`, page, async () => {
  await page.goto(`${task.address}/stomp#/connections`);
  await waitForText(page, "tbody td a", "client 0");
  await page.evaluate(() => {
    window.longestFrameMs = 0;
    let lastFrameTime = performance.now();
    const onFrame = (now) => { window.longestFrameMs = Math.max(window.longestFrameMs, now - lastFrameTime); lastFrameTime = now; requestAnimationFrame(onFrame); };
    requestAnimationFrame(onFrame);
  });
  await tabTo(page, ".grid");
  for (let n = 0; n < 30; n++) await page.keyboard.press("PageDown");
  await page.keyboard.press("End");
  await waitForText(page, "tr.active td a", /./);
  assert.ok(await page.locator("tbody tr").count() < 100, "the grid renders too many rows outside the viewport");
  const [index, longestFrameMs] = await page.evaluate(() => [Number(document.querySelector("tr.active").getAttribute("aria-rowindex")), window.longestFrameMs]);
  assert.ok(index > task.clients, `the last row has index ${index}, want more than ${task.clients}`);
  console.log(`${String(Math.round(longestFrameMs)).padStart(6)} ms  longest animation frame`);
});

await step("injection attempts in logins", page, async () => {
  assert.deepEqual(await searchList(page, "connections", "hostile ", task.texts.length), task.texts.map((text) => `hostile ${text}`).sort());
});

await step("injection attempts in destinations", page, async () => {
  assert.deepEqual(await searchList(page, "queues", "hostile.", task.tokens.length), task.tokens.map((token) => `hostile.${token}`).sort());
  assert.deepEqual(await searchList(page, "topics", "/hostile/", task.tokens.length), task.tokens.map((token) => `/topic/hostile/${token}`).sort());
  for (const token of task.tokens.slice(0, 3)) {
    await page.locator("tbody td a").getByText(`/topic/hostile/${token}`, { exact: true }).click();
    await waitForText(page, "h1", token);
    await waitForText(page, ".total", "1 connection");
    await page.goBack();
    await waitForText(page, ".total", `${task.tokens.length} topics`);
  }
});

await step("open a topic with the keyboard", page, async () => {
  await openView(page, "topics");
  await typeInto(page.getByRole("searchbox"), "/hostile/");
  await waitForText(page, ".total", `${task.tokens.length} topics`);
  await tabTo(page, ".grid");
  await page.keyboard.press("Enter");
  await waitForText(page, ".total", "1 connection");
});

await step("injection attempts in bodies and headers", page, async () => {
  await page.goto(`${task.address}/stomp#/queues/bodies`);
  await press(page.getByRole("button", { name: "Show more" }));
  await page.waitForFunction((count) => document.querySelectorAll("pre").length === count, task.texts.length);
  assert.deepEqual(await page.locator("pre").allTextContents(), task.texts);
  for (const text of task.texts) assert.ok((await page.locator("dd").allTextContents()).includes(text), text);
});

await step("a dispatched queue, with injection attempts in selectors", page, async () => {
  await page.goto(`${task.address}/stomp#/queues/selectors`);
  for (const row of [/^Modedispatched$/, /^Waiting1$/, /^Unacked0$/, /^In the window1$/, /^Message groups0$/]) await waitForText(page, "dl > div", row);
  const selectors = task.texts.map((text) => `note = '${text.replaceAll("'", "''")}'`);
  assert.deepEqual(await page.locator("td.selector").allTextContents(), selectors);
  assert.deepEqual((await page.locator("thead th").allTextContents()).slice(-3), ["Selector", "Priority", "Unacked"]);
  await press(page.locator("tbody a").first());
  await waitForText(page, "h2", "Subscriptions");
  assert.deepEqual(await page.locator("td.selector code").allTextContents(), selectors);
});

await step("live tail", page, async () => {
  await openView(page, "tail");
  await typeInto(page.getByLabel("Topic"), "/queue/shown");
  await page.keyboard.press("Enter");
  await waitForText(page, ".notice", "is not a topic");
  await typeInto(page.getByLabel("Topic"), "/topic/live/*");
  await page.keyboard.press("Enter");
  for (const text of task.texts) await waitForText(page, ".tail .text", text);
  await press(page.getByRole("button", { name: "Stop" }));
  await press(page.locator("summary").first());
  await page.locator("details[open] pre").waitFor();
});

await step("purge and delete a queue", page, async () => {
  await openView(page, "queues");
  await waitForText(page, ".total", /^1,0\d\d queues/);
  await typeInto(page.getByRole("searchbox"), "shown");
  await waitForText(page, ".total", /^1 queue/);
  await tabTo(page, ".grid");
  await page.keyboard.press("Enter");
  await waitForText(page, "pre", "three");
  await press(page.getByRole("button", { name: "Purge" }));
  await page.keyboard.press("Escape");
  await press(page.getByRole("button", { name: "Purge" }));
  await waitForText(page, "dialog", "3 messages will be permanently deleted");
  await press(page.locator("dialog .danger"));
  await waitForText(page, ".notice", "3 messages purged.");
  await press(page.getByRole("button", { name: "Delete" }));
  await press(page.locator("dialog .danger"));
  await waitForText(page, ".notice", "The queue and its 0 messages were deleted.");
});

await step("look up and purge a session queue", page, async () => {
  await openView(page, "queues");
  await waitForText(page, ".session-queues tbody tr", /^1111.* of 1(\.0)? GiB$/);
  await typeInto(page.getByLabel("Session queue name"), "/queue/news-user1");
  await page.keyboard.press("Enter");
  await waitForText(page, "dl > div", /^Typesession queue$/);
  await waitForText(page, "td", "browser");
  await waitForText(page, "pre", "headline");
  assert.deepEqual(await page.locator(".actions button:visible").allTextContents(), ["Purge"]);
  await press(page.getByRole("button", { name: "Purge" }));
  await press(page.locator("dialog .danger"));
  await waitForText(page, ".notice", "1 message purged.");
});

await step("redrive dead letters", page, async () => {
  await page.goto(`${task.address}/stomp#/queues/failed`);
  await press(page.getByRole("button", { name: "Redrive" }));
  await waitForText(page, "dialog", "1 dead letter will be moved back");
  await press(page.locator("dialog .danger"));
  await waitForText(page, ".notice", "1 message moved back to the original queue.");
});

await step("policy view", page, async () => {
  await openView(page, "policy");
  await typeInto(page.getByLabel("Destination"), "/queue/orders");
  await page.keyboard.press("Enter");
  await waitForText(page, ".verdict", "Allowed: no policy is configured");
  await waitForText(page, ".total", "all actions are allowed");
});

await step("configuration", page, async () => {
  await openView(page, "config");
  await waitForText(page, "tr", /^limits.queues0--limits-queues$/);
  await waitForText(page, "tr", /^listeners.admin.tokens.*\*\*\*.*natstomp.yaml:3$/);
  await press(page.getByLabel("Show defaults"), "Space");
  await waitForText(page, "tr", /^limits.body.*default$/);
  assert.doesNotMatch(await page.locator("main").innerText(), /\$2a\$/);
});

// A page without a stored token must ask for one, even on the node's own machine.
const loginPage = await openPage({ viewport: { width: 400, height: 800 } }, /status of 401/);

await step("the token is requested once and stored for the tab", loginPage, async () => {
  await loginPage.goto(`${task.address}/stomp#/queues/bodies`);
  await typeInto(loginPage.getByLabel("Admin token"), "wrong");
  await loginPage.keyboard.press("Enter");
  await waitForText(loginPage, "[role=alert]", "The admin token is not valid.");
  await typeInto(loginPage.getByLabel("Admin token"), "looks");
  await loginPage.keyboard.press("Enter");
  await waitForText(loginPage, ".node-status", "read-only");
  await waitForText(loginPage, "pre", "pwned");
  assert.equal(await loginPage.getByRole("button", { name: "Purge" }).count(), 0, "a read-only user is offered the Purge button");
  await loginPage.reload();
  await waitForText(loginPage, "pre", "pwned");
  assert.equal(await loginPage.evaluate(() => localStorage.length + document.cookie.length), 0);
  assert.ok(await loginPage.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "the page is wider than the window");
});

await browser.close();
