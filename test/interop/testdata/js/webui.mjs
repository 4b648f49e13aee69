/**
 * Tests the views of the web UI with the keyboard alone, and the topic list with the mouse as well. The task has the
 * expected contents of the broker, and texts that must be displayed verbatim. See webui_helpers.mjs.
 */

import assert from "node:assert/strict";
import { browser, confirmDialog, openPage, openView, press, pressButton, step, tabTo, task, typeInto, waitForText } from "./webui_helpers.mjs";

/**
 * searchList opens the list of the given items with a search term, and returns the sorted text of the first cell of each
 * row. It reads the rows at the moment the total appears, because the list must be complete by then.
 */
async function searchList(page, items, search, count) {
  const snapshot = await page.evaluateHandle(([hash, total]) => {
    const result = {};
    const observer = new MutationObserver(() => {
      if (!document.querySelector(".total")?.textContent.startsWith(total)) return;
      observer.disconnect();
      result.texts = [...document.querySelectorAll("tbody td a")].map((link) => link.textContent).sort();
    });
    observer.observe(document.body, { childList: true, subtree: true });
    location.hash = hash;
    return result;
  }, [`#/${items}?search=${encodeURIComponent(search)}`, `${count} ${items}`]);
  return (await page.waitForFunction((result) => result.texts, snapshot)).jsonValue();
}

/** waitForSearchTerm waits until a list with this search term has replaced the previous one. */
const waitForSearchTerm = (page, term) => page.waitForFunction((term) => document.querySelector("input[type=search]")?.value === term, term);

/** atLeast returns a pattern for the displayed numbers from count to count + 99. count is a multiple of 100. */
const atLeast = (count) => count.toLocaleString("en").replace(/00$/, "\\d\\d");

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
  await waitForText(page, ".stat", RegExp(`^Connections${atLeast(task.clients)}`));
  await waitForText(page, ".stat", RegExp(`^Queued messages${atLeast(task.queues)}`));
  await waitForText(page, ".stat", /^Dead letters1in 1 queue/);
  await waitForText(page, "figure", RegExp(`^Connections.*${atLeast(task.clients)}`));
  await page.waitForFunction(() => document.querySelectorAll("path.trace[d^=M]").length === 9);
  await waitForText(page, "figure", /^Message ratesthis node[1-9]\d*\/s in/);
  const labelsInPlots = await page.locator(".plot").evaluateAll((plots) => plots.flatMap((plot) => {
    const axis = plot.querySelector(".base").getBoundingClientRect();
    return [...plot.querySelectorAll("text")].filter((text) => text.getBoundingClientRect().right > axis.left && text.getBoundingClientRect().top < axis.top).map((text) => text.textContent);
  }));
  assert.deepEqual(labelsInPlots, []);
  await waitForText(page, "dl", /^Namenatstomp|^Name.+Versiondev/);
  await waitForText(page, ".problems td", "No consumers");
  // An ERROR frame and the client that received it.
  for (const text of task.texts.slice(0, 2)) await waitForText(page, ".problems td", text);
  // Two compatibility warnings of one kind.
  await waitForText(page, ".compatibility td", task.texts[1]);
  await waitForText(page, ".compatibility td", "the header has no effect");
  await press(page.locator(".compatibility button"));
  await waitForText(page, ".compatibility td", task.texts[0]);
  await press(page.getByRole("button", { name: "1 hour" }));
  await tabTo(page, ".charts");
  await page.keyboard.press("ArrowLeft");
  await waitForText(page, "figcaption .scope", /^\d\d:\d\d:\d\d$/);
});

await step("disconnect a client with the keyboard", page, async () => {
  await page.goto(`${task.address}/stomp`);
  await tabTo(page, "nav a[href$=connections]");
  await page.keyboard.press("Enter");
  await waitForText(page, ".total", RegExp(`^${atLeast(task.clients)}`));
  await page.keyboard.press("/");
  await page.keyboard.type("victim");
  await waitForText(page, ".total", /^1 connection$/);
  await tabTo(page, ".grid");
  await page.keyboard.press("Enter");
  await waitForText(page, "td a[href='#/topics/quiet']", "/topic/quiet");
  await tabTo(page, "button.danger");
  await page.keyboard.press("Enter");
  await confirmDialog(page, "Close this connection?", "The connection was closed.");
});

await step(`${task.clients} connections`, page, async () => {
  await page.goto(`${task.address}/stomp#/connections`);
  await waitForText(page, "tbody td a", "client 0");
  await waitForText(page, "td small", /^0 B\/s$/);
  assert.ok(await page.locator(".grid").evaluate((e) => e.scrollWidth <= e.clientWidth), "the list is wider than its card");
  // A list of all nodes omits a node that responds late. It would then become empty and lose its scroll position.
  await press(page.getByLabel("All nodes"), "Space");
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

await step("sort the connections by user", page, async () => {
  await page.goto(`${task.address}/stomp#/connections?search=client+`);
  await waitForSearchTerm(page, "client ");
  await pressButton(page, "User");
  await page.waitForFunction(() => [...document.querySelectorAll("tbody td a")].slice(0, 20).filter((a, i) => a.textContent === `client ${String(i).padStart(4, "0")}`).length === 20);
});

await step("injection attempts in logins", page, async () => {
  assert.deepEqual(await searchList(page, "connections", "hostile ", task.texts.length), task.texts.map((text) => `hostile ${text}`).sort());
});

await step("client IDs", page, async () => {
  const clientID = `tab-7 ${task.texts[1]}`;
  await page.goto(`${task.address}/stomp#/queues/news-user1`);
  await waitForText(page, "td", clientID);
  await page.goto(`${task.address}/stomp#/connections?search=tab-7`);
  await waitForText(page, ".total", /^1 connection$/);
  await waitForText(page, ".grid small", clientID);
  await page.locator(".grid tbody a").click();
  await waitForText(page, "dd", clientID);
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
  await waitForSearchTerm(page, "");
  await typeInto(page.getByRole("searchbox"), "/hostile/");
  await waitForText(page, ".total", `${task.tokens.length} topics`);
  await tabTo(page, ".grid");
  await page.keyboard.press("Enter");
  await waitForText(page, ".total", "1 connection");
});

await step("injection attempts in bodies and headers", page, async () => {
  await page.goto(`${task.address}/stomp#/queues/bodies`);
  await pressButton(page, "Show more");
  await waitForText(page, "summary", `#${task.texts.length}`);
  await pressButton(page, "Expand all");
  await page.waitForFunction((count) => document.querySelectorAll("pre").length === count, task.texts.length);
  assert.deepEqual(await page.locator("pre").allTextContents(), task.texts);
  for (const text of task.texts) assert.ok((await page.locator("dd").allTextContents()).includes(text), text);
});

await step("a dispatched queue, with injection attempts in selectors", page, async () => {
  await page.goto(`${task.address}/stomp#/queues/selectors`);
  for (const row of [/^Modedispatched$/, /^Messages11 waiting$/, /^Unacked016 consumers$/, /^Waiting in memory1$/, /^Message groups0$/]) await waitForText(page, "dl > div, .stat", row);
  const selectors = task.texts.map((text) => `note = '${text.replaceAll("'", "''")}'`);
  assert.deepEqual(await page.locator("td.selector").allTextContents(), selectors);
  assert.deepEqual((await page.locator("thead th[scope]").allTextContents()).slice(-3), ["Selector", "Priority", "Unacked"]);
  await press(page.locator("tbody a").first());
  await waitForText(page, "h2", "Subscriptions");
  assert.deepEqual(await page.locator("td.selector code").allTextContents(), selectors);
});

await step("live tail", page, async () => {
  await openView(page, "tail");
  await typeInto(page.getByLabel("Topic"), "/command/shown");
  await page.keyboard.press("Enter");
  await waitForText(page, "[role=alert]", "is not a topic");
  await typeInto(page.getByLabel("Topic"), "/topic/live/*");
  await page.keyboard.press("Enter");
  for (const text of task.texts) await waitForText(page, ".tail .text", text);
  // Hold back an animation frame, so that messages are waiting to be drawn when the tail stops.
  await page.evaluate(() => new Promise((resolve) => {
    const original = requestAnimationFrame;
    window.requestAnimationFrame = (callback) => {
      Object.assign(window, { requestAnimationFrame: original, runHeldFrame: callback });
      resolve();
    };
  }));
  await press(page.getByRole("button", { name: "Stop" }));
  const totalAtStop = await page.locator(".total").textContent();
  await page.evaluate(() => runHeldFrame());
  assert.equal(await page.locator(".total").textContent(), totalAtStop, "the list changed after Stop");
  await press(page.locator("summary").first());
  await page.locator("details[open] pre").waitFor();
});

await step("purge and delete a queue", page, async () => {
  await openView(page, "queues");
  await waitForText(page, ".total", RegExp(`^${atLeast(task.queues)} queues`));
  await typeInto(page.getByRole("searchbox"), "shown");
  await waitForText(page, ".total", /^1 queue/);
  await tabTo(page, ".grid");
  await page.keyboard.press("Enter");
  await waitForText(page, "summary", "three");
  await press(page.getByRole("button", { name: "Purge" }));
  await page.keyboard.press("Escape");
  await press(page.getByRole("button", { name: "Purge" }));
  await confirmDialog(page, "3 messages will be permanently deleted", "3 messages purged.");
  await press(page.getByRole("button", { name: "Delete" }));
  await confirmDialog(page, "Delete shown?", "The queue and its 0 messages were deleted.");
  await waitForText(page, "h1", "Queues");
});

await step("look up and purge a session queue", page, async () => {
  await openView(page, "queues");
  await waitForText(page, ".session-queues tbody tr", /^1111.* of 1(\.0)? GiB$/);
  await typeInto(page.getByLabel("Session queue name"), "/queue/news-user1");
  await page.keyboard.press("Enter");
  await waitForText(page, "dl > div", /^Typesession queue$/);
  await waitForText(page, "td", "browser");
  await waitForText(page, "pre", "headline");
  assert.deepEqual(await page.locator(".page-header button").allTextContents(), ["Publish", "Purge"]);
  await press(page.getByRole("button", { name: "Purge" }));
  await confirmDialog(page, "1 unacknowledged message", "1 message purged.");
});

await step("redrive dead letters", page, async () => {
  await page.goto(`${task.address}/stomp#/queues/failed`);
  await press(page.getByRole("button", { name: "Redrive" }));
  await confirmDialog(page, "1 dead letter will be moved back", "1 message moved back to the original queue");
});

await step("policy view", page, async () => {
  await openView(page, "policy");
  await typeInto(page.getByLabel("Destination"), "/queue/orders");
  await page.keyboard.press("Enter");
  await waitForText(page, ".verdict", /^AllowedNo policy is configured/);
  await waitForText(page, ".page-header", "all actions are allowed");
  await typeInto(page.getByLabel("Destination"), "/queue/orders,/topic/news");
  await page.keyboard.press("Enter");
  await waitForText(page, ".banner", "Note: for /topic/news, no policy is configured");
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
  await waitForText(loginPage, ".help", "natstomp admin-token");
  await typeInto(loginPage.getByLabel("Admin token"), "wrong");
  await loginPage.keyboard.press("Enter");
  await waitForText(loginPage, "[role=alert]", "The admin token is not valid.");
  await typeInto(loginPage.getByLabel("Admin token"), "looks");
  await loginPage.keyboard.press("Enter");
  await waitForText(loginPage, ".node-status", "Ready");
  await waitForText(loginPage, "pre", "pwned");
  assert.deepEqual(await loginPage.getByRole("main").getByRole("button").allTextContents(), ["10 minutes", "1 hour", "Expand all", "Refresh", "Search", "Show more"], "a read-only user is offered an action");
  assert.equal(await loginPage.getByRole("checkbox").count(), 0, "a read-only user can select messages");
  await loginPage.reload();
  await waitForText(loginPage, "pre", "pwned");
  assert.equal(await loginPage.evaluate(() => localStorage.length + document.cookie.length), 0);
});

await step("every view fits into a narrow window", loginPage, async () => {
  const views = [["queues", "tbody a"], ["topics", "tbody a"], ["subscriptions", ".empty"], ["search", ".empty"], ["tail", ".empty"], ["nodes", ".node"], ["connections", "tbody a"], ["policy", ".empty"], ["config", "td"], ["'/'", ".compatibility"]];
  const assertFits = async () => assert.ok(await loginPage.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${loginPage.url()} is wider than the window`);
  await assertFits();
  for (const [name, selector] of views) {
    await pressButton(loginPage, "Menu");
    await openView(loginPage, name);
    await loginPage.locator(`nav a[href$=${name}][aria-current]`).waitFor({ state: "attached" });
    await loginPage.locator(selector).first().waitFor();
    await assertFits();
  }
});

await step("sign out", loginPage, async () => {
  await pressButton(loginPage, "Sign out");
  await waitForText(loginPage, "h1", "Sign in");
  assert.equal(await loginPage.evaluate(() => sessionStorage.length), 0);
});

await browser.close();
