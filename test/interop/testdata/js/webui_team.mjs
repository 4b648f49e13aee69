/** Tests the web UI as a team member. TestWebUITeam prepares the broker. See webui_helpers.mjs. */

import assert from "node:assert/strict";
import { browser, confirmDialog, openPage, openView, pressButton, step, task, waitForText } from "./webui_helpers.mjs";

const page = await openPage({}, /status of 401/); // Any other refused request fails the step.
const visibleTexts = (selector) => page.locator(selector).filter({ visible: true }).allTextContents();

async function signIn(password) {
  await page.getByLabel("User name").fill("zoë");
  await page.getByLabel("Password or token").fill(password);
  await pressButton(page, "Sign in");
}

await step("sign in with a password", page, async () => {
  await page.goto(`${task.address}/stomp#/connections`);
  await signIn("wrong");
  await waitForText(page, "[role=alert]", "Authentication failed.");
  await signIn("zoë");
  await waitForText(page, ".total", "2 queues");
  await waitForText(page, ".account", "zoë");
  assert.deepEqual(await visibleTexts("nav a"), ["Queues", "Topics", "Subscriptions", "Find a message", "Live tail"]);
  assert.equal(await page.evaluate(() => sessionStorage.length), 0, "the password was stored");
});

await step("a queue offers only what the policy allows", page, async () => {
  await page.getByRole("link", { name: "news" }).click();
  await waitForText(page, ".message", "hello");
  await waitForText(page, ".stats", "Messages");
  assert.deepEqual(await visibleTexts("main .needs-write button, main button.needs-write, main input[type=checkbox]"), []);
  await openView(page, "queues");
  await page.getByRole("link", { name: "shop.orders" }).click();
  await waitForText(page, ".consumers", "(another user)");
  assert.deepEqual(await visibleTexts("main .slot.needs-write button"), ["Publish", "Move messages", "Purge"]);
  await pressButton(page, "Purge");
  await confirmDialog(page, "Purge shop.orders?", "1 message purged.");
});

await step("the other views", page, async () => {
  await openView(page, "topics");
  await page.getByRole("link", { name: "/topic/shop.prices" }).click();
  await waitForText(page, ".stats", "Subscribers");
  await page.locator("main").getByRole("link", { name: "Live tail" }).click();
  await waitForText(page, ".total", "Waiting for messages");
  await openView(page, "subscriptions");
  await waitForText(page, ".total", "0 subscriptions");
  await page.goto(`${task.address}/stomp#/search?contains=hello`);
  await waitForText(page, ".card-footer", "1 match among 1 message.");
});

await browser.close();
