/**
 * Tests the web UI's actions on queues, messages and subscriptions with the keyboard. TestWebUIActions prepares the
 * broker and checks the results over STOMP. See webui_helpers.mjs.
 */

import assert from "node:assert/strict";
import { browser, clippedTexts, confirmDialog, openPage, openView, press, pressButton, step, tabTo, task, typeInto, waitForText } from "./webui_helpers.mjs";

const page = await openPage({ colorScheme: "light" }, /status of (400|409|428)/); // Some requests are expected to be refused.
const dialogField = (label) => page.locator("dialog").getByLabel(label, { exact: true });

/** waitForTexts waits until the elements that match selector have exactly the given texts. */
const waitForTexts = (selector, texts) => page.waitForFunction(
  ([selector, wanted]) => JSON.stringify([...document.querySelectorAll(selector)].map((e) => e.textContent)) === wanted, [selector, JSON.stringify(texts)]);

const waitForBodies = (...bodies) => waitForTexts(".message .text", bodies);

/** expectRefusal submits the open dialog, and waits for it to show an error. */
async function expectRefusal(text) {
  await press(page.locator("dialog .primary"));
  await waitForText(page, "dialog [role=alert]", text);
}

async function selectMessages(...numbers) {
  for (const number of numbers) await press(page.getByLabel(`Select message ${number}`, { exact: true }), "Space");
}

await step("sign in with a link", page, async () => {
  await page.goto(`${task.address}/stomp#token=acts`);
  await waitForText(page, ".node-status .ok", "Ready");
  assert.doesNotMatch(page.url(), /acts/);
});

await step("the theme switch overrides the system and is remembered", page, async () => {
  const isDark = () => page.evaluate(() => Number(getComputedStyle(document.body).backgroundColor.match(/\d+/)[0]) < 128);
  assert.equal(await isDark(), false);
  await pressButton(page, "Dark theme");
  await page.reload();
  assert.equal(await isDark(), true);
  await pressButton(page, "System theme");
  assert.equal(await isDark(), false);
});

await step("sort the queues in both directions", page, async () => {
  await openView(page, "queues");
  await waitForTexts("tbody a", ["dlq.failed", "failed", "source"]);
  await pressButton(page, "Messages");
  await waitForTexts("tbody a", ["source", "dlq.failed", "failed"]);
  await waitForText(page, "th[aria-sort=descending]", "Messages");
  await pressButton(page, "Messages");
  await page.reload();
  await waitForTexts("tbody a", ["failed", "dlq.failed", "source"]);
  await waitForText(page, "th[aria-sort=ascending]", "Messages");
});

await step("create a queue", page, async () => {
  await pressButton(page, "Create queue");
  await typeInto(dialogField("Name"), "source");
  await expectRefusal("exists");
  await typeInto(dialogField("Name"), "/queue/created/eu");
  await typeInto(dialogField("Maximum length"), "50");
  await confirmDialog(page, "Create a queue", "The queue created.eu was created.");
  await waitForText(page, ".queue-settings dl > div", /^Maximum lengthoperator 50$/);
  await waitForText(page, ".queue-settings dl > div", /^Maximum deliveries5$/);
  await waitForText(page, ".queue-settings dl > div", /^Ack timeout10 min$/);
});

await step("publish JSON, which is formatted without changing its values", page, async () => {
  await pressButton(page, "Publish");
  await typeInto(dialogField("Body"), task.json);
  await typeInto(dialogField("Headers (optional)"), "no colon");
  await expectRefusal("name: value");
  await typeInto(dialogField("Headers (optional)"), "x-delay: soon");
  await expectRefusal("x-delay");
  await typeInto(dialogField("Headers (optional)"), `content-type: application/json\n__proto__: ${task.injection}`);
  await confirmDialog(page, "Publish a message", `Published ${task.json.length} B to /queue/created`);
  await waitForTexts("pre", [task.formattedJSON]);
  await waitForText(page, ".message dd", task.injection);
  await waitForText(page, "figure .legend", /^1 messages?$/);
  await waitForText(page, "figure", /^Message rates[\d.]+\/s in0\/s out/);
  await pressButton(page, "Raw");
  await waitForTexts("pre", [task.json]);
});

await step("publish binary data to a topic", page, async () => {
  await openView(page, "topics");
  await waitForText(page, "h1", "Topics");
  await pressButton(page, "Publish");
  await typeInto(dialogField("Destination"), "/topic/binary");
  await typeInto(dialogField("Body"), "AP8=");
  await press(page.getByLabel("Base64"), "Space");
  await confirmDialog(page, "Publish a message", "Published 2 B to /topic/binary.");
});

await step("delete and move chosen messages, and move the oldest ones", page, async () => {
  await page.goto(`${task.address}/stomp#/queues/source`);
  await waitForBodies("s1", "s2", "s3", "s4", "s5", "s6", "s7", "s8");
  await selectMessages(2, 4);
  await pressButton(page, "Delete selected");
  await confirmDialog(page, "Delete 2 messages?", "2 messages deleted.");
  await waitForBodies("s1", "s3", "s5", "s6", "s7", "s8");
  await selectMessages(3);
  await pressButton(page, "Move selected");
  await typeInto(dialogField("Target queue"), "target");
  await confirmDialog(page, "Move 1 message from source", "1 message moved to target.");
  await pressButton(page, "Move messages");
  await typeInto(dialogField("Target queue"), "target");
  await typeInto(dialogField("Number of messages"), "2");
  await confirmDialog(page, "Move messages from source", "2 messages moved to target.");
  await waitForBodies("s6", "s7", "s8");
});

await step("a limit that drops messages needs a confirmation", page, async () => {
  await pressButton(page, "Change limits");
  await typeInto(dialogField("Maximum length"), "many");
  await expectRefusal("max_length");
  await typeInto(dialogField("Maximum length"), "2");
  await press(dialogField("Overflow"), "d");
  await press(page.locator("dialog .primary"));
  await press(dialogField("Permanently delete the oldest messages"), "Space");
  await confirmDialog(page, "Change the limits of source", "The limits were changed.");
  await waitForText(page, ".queue-settings dl > div", /^Maximum lengthoperator 2$/);
  await waitForText(page, ".stat", /^Messages22 waiting$/);
});

await step("an empty field restores the inherited limit", page, async () => {
  await pressButton(page, "Change limits");
  await press(dialogField("Maximum length"), "ControlOrMeta+a");
  await page.keyboard.press("Delete");
  await confirmDialog(page, "Change the limits of source", "The limits were changed.");
  await waitForText(page, ".queue-settings dl > div", /^Maximum lengthnone$/);
});

await step("redrive a chosen dead letter", page, async () => {
  await page.goto(`${task.address}/stomp#/queues/dlq.failed`);
  await waitForBodies("f1", "f2", "f3");
  await waitForTexts("summary b", ["#1", "#2", "#3"]);
  await selectMessages(2);
  await pressButton(page, "Redrive selected");
  await confirmDialog(page, "1 dead letter will be moved back", "1 message moved back to the original queue");
  await waitForBodies("f1", "f3");
});

/** openSubscription finds a subscription in the list and opens it. */
async function openSubscription(search) {
  await openView(page, "subscriptions");
  await typeInto(page.getByRole("searchbox"), search);
  await waitForText(page, ".total", /^1 subscription/);
  await tabTo(page, ".grid");
  await page.keyboard.press("Enter");
  await waitForText(page, "h1", search);
}

await step("the overview lists abandoned subscriptions", page, async () => {
  await openView(page, "'/'");
  await waitForText(page, ".attention tr", `${task.injection}Detached2`);
});

await step("long names are not cut off", page, async () => {
  await openView(page, "queues");
  await pressButton(page, "Create queue");
  await typeInto(dialogField("Name"), "fulfilment.europe.warehouse-berlin.returns.inspection");
  await confirmDialog(page, "Create a queue", "inspection was created.");
  await openView(page, "queues");
  await waitForText(page, "tbody a", "fulfilment");
  assert.deepEqual(await clippedTexts(page, "tbody"), []);
  await openView(page, "subscriptions");
  await waitForText(page, "tbody a", "Consumer.audit");
  assert.deepEqual(await clippedTexts(page, "tr:has-text('Consumer.audit')"), []);
});

await step("purge a durable subscription", page, async () => {
  await openSubscription(task.injection);
  await waitForText(page, ".stat", /^Backlog2/);
  await waitForText(page, "dl > div", "Destination/topic/prices");
  await waitForBodies("p1", "p2");
  await pressButton(page, "Purge");
  await confirmDialog(page, "The backlog of 2 messages", "2 messages purged.");
  await waitForBodies();
});

await step("delete the queue of a virtual topic", page, async () => {
  await openSubscription("Consumer.audit");
  await waitForBodies("v1");
  await pressButton(page, "Delete");
  await confirmDialog(page, "backlog of 1 message", "The subscription and its 1 message were deleted.");
  await waitForTexts("tbody a", [task.injection]);
});

await browser.close();
