/** Tests searching and watching queues in the web UI. TestWebUISearch prepares the broker. See webui_helpers.mjs. */

import assert from "node:assert/strict";
import { browser, confirmDialog, openPage, openView, press, pressButton, step, task, typeInto, waitForText } from "./webui_helpers.mjs";

const page = await openPage({}, /status of 400/); // An invalid selector is expected to be refused.
const titles = () => page.locator(".message summary b").allTextContents();

async function search(text, selector = "") {
  await page.getByLabel("Text", { exact: true }).fill(text);
  await page.getByLabel("Selector", { exact: true }).fill(selector);
  await pressButton(page, "Search");
}

await step("search all queues", page, async () => {
  await page.goto(`${task.address}/stomp#token=reads`);
  await openView(page, "search");
  await waitForText(page, ".empty", "Enter a text or a selector.");
  await search("", "n >");
  await waitForText(page, "[role=alert]", "selector");
  await search("nothing");
  await waitForText(page, ".empty", "0 matches among 1,501 messages.");
  await search("order 1400;");
  await waitForText(page, ".card-footer", "2 matches among 1,501 messages.");
  assert.deepEqual(await titles(), ["invoices #1", "orders #1400"]);
  await waitForText(page, "pre", task.injection);
});

await step("a match leads to its queue, with the same filter", page, async () => {
  await press(page.locator("summary").last());
  await press(page.getByRole("link", { name: "orders", exact: true }));
  await waitForText(page, ".card-footer", "1 match among 1,500 messages.");
  assert.deepEqual(await titles(), ["#1400"]);
});

await step("an unacked message names its consumer", page, async () => {
  await search("");
  await waitForText(page, ".card-footer", "Showing the oldest 10 messages.");
  assert.equal(await page.locator(".message .badge").count(), 1);
  await waitForText(page, ".message:first-child .badge", "unacked");
  await waitForText(page, ".message:first-child dd a", task.consumer);
});

await step("page beyond the first 1,000 messages", page, async () => {
  for (const count of ["30", "90", "270", "810", "1,000"]) {
    await pressButton(page, "Show more");
    await waitForText(page, ".card-footer", `Showing the oldest ${count} messages.`);
  }
  await pressButton(page, "Next 1,000");
  await waitForText(page, ".card-footer", "Showing messages 1,001 to 1,500.");
});

await step("a search can be stopped and continued", page, async () => {
  await page.route("**/messages?*", () => {}); // The request never ends.
  await search("", "n = 1400");
  await pressButton(page, "Stop");
  await page.unroute("**/messages?*");
  await pressButton(page, "Search further");
  await waitForText(page, ".card-footer", "1 match among 1,500 messages.");
});

await step("watch a queue", page, async () => {
  await page.goto(`${task.address}/stomp#/queues/busy`);
  await press(page.getByRole("link", { name: "Watch" }));
  await waitForText(page, "[role=status]", "Waiting for messages");
  await page.request.post(`${task.address}/api/v1/messages`, { headers: { Authorization: "Bearer acts" }, data: { destination: "/queue/busy", body: task.injection } });
  await waitForText(page, "[role=status]", "3 events received");
  assert.deepEqual(await titles(), ["acked", "delivered", "stored"]);
  await waitForText(page, ".tail li:nth-child(2) .text", "at 127.0.0.1:");
  await press(page.locator("summary").last());
  await waitForText(page, "pre", task.injection);
});

await step("move a match", page, async () => {
  await page.goto(`${task.address}/stomp#token=acts`);
  await page.reload();
  await page.goto(`${task.address}/stomp#/queues/orders?selector=n%3D1400`);
  await press(page.getByLabel("Select message 1400"), "Space");
  await pressButton(page, "Move selected");
  await typeInto(page.getByLabel("Target queue"), "parked");
  await confirmDialog(page, "Move 1 message", "1 message moved to parked.");
  await waitForText(page, ".empty", "0 matches among 1,499 messages.");
});

await step("select a virtual host", page, async () => {
  await openView(page, "queues");
  await waitForText(page, ".total", "5 queues");
  await page.getByLabel("Virtual host").selectOption("Default host");
  await waitForText(page, ".total", "4 queues");
  await page.getByLabel("Virtual host").selectOption("shop");
  await waitForText(page, ".total", "1 queue,");
  await page.getByRole("link", { name: "@shop.busy" }).click();
  await waitForText(page, "td", "127.0.0.1:");
  await openView(page, "connections");
  await waitForText(page, ".total", /^1 connection$/);
  await waitForText(page, ".grid small", "@shop");
});

await browser.close();
