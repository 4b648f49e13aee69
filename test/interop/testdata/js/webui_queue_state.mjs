/**
 * Tests how the web UI shows full, dropping and paused queues, and pauses and resumes them. TestWebUIQueueState
 * prepares the broker and checks the results over STOMP. See webui_helpers.mjs.
 */

import assert from "node:assert/strict";
import { browser, clippedTexts, confirmDialog, openPage, openView, pressButton, step, task, waitForText } from "./webui_helpers.mjs";

const page = await openPage({ colorScheme: "light" });
const openQueue = (name) => page.goto(`${task.address}/stomp#/queues/${name}`);

await step("the overview names the full queue and gives the total", page, async () => {
  await page.goto(`${task.address}/stomp#token=acts`);
  await waitForText(page, ".attention tbody tr:first-child", /rejects.*Full max_length/);
  await waitForText(page, ".attention .card-header", "5 of 7");
  await waitForText(page, ".problems", "queue full: rejects has reached max_length");
});

await step("a queue shows its limits and its lost messages", page, async () => {
  await openQueue("drops");
  await waitForText(page, ".banner", "At max_length, this queue drops its oldest messages");
  await waitForText(page, ".losses", /estimated.*Dropped at a length limit3/);
  await waitForText(page, "dl > div", "in the shared queue dead");
  await openQueue("rejects");
  await waitForText(page, ".limits", "2 of 2now rejects messages");
});

await step("pause a queue", page, async () => {
  await pressButton(page, "Pause");
  await confirmDialog(page, "until you resume", "The queue was paused.");
  await waitForText(page, ".page-header .badge", "Full, paused");
  await openView(page, "queues");
  await waitForText(page, "tbody tr", /rejects.*Full, paused.*shared/);
  assert.deepEqual(await clippedTexts(page, "tbody"), []);
});

await step("pause and resume the queue of a virtual topic", page, async () => {
  await openView(page, "subscriptions");
  await page.getByRole("link", { name: "Consumer.a.VirtualTopic.t", exact: true }).click();
  await pressButton(page, "Pause");
  await confirmDialog(page, "until you resume", "The queue was paused.");
  await waitForText(page, ".banner", "Paused.");
  await pressButton(page, "Resume");
  await confirmDialog(page, "will be delivered", "The queue was resumed.");
  await waitForText(page, ".page-header .badge", "Detached");
});

await browser.close();
