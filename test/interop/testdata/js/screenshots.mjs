/**
 * Takes the screenshots of the web UI for the documentation. The task has the output directory, the warm-up time and
 * the name of the queue to show. See webui_helpers.mjs.
 */

import assert from "node:assert/strict";
import { browser, task } from "./webui_helpers.mjs";

const width = 1280, maxFileBytes = 200_000;

const page = await browser.newPage({ viewport: { width, height: 800 }, timezoneId: "UTC" });

/** saveScreenshot opens a view, waits for an element that matches selector, and saves the page down to height. */
async function saveScreenshot(name, viewPath, selector, height, colorScheme = "light") {
  await page.setViewportSize({ width, height });
  await page.emulateMedia({ colorScheme });
  await page.goto(`${task.address}/stomp#/${viewPath}`);
  await page.locator(selector).first().waitFor();
  // Wait until the charts and tables have been redrawn for the new size.
  await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
  const png = await page.screenshot({ path: `${task.directory}/web-ui-${name}.png` });
  assert.ok(png.length < maxFileBytes, `${name} has ${png.length} bytes, want less than ${maxFileBytes}`);
}

try {
  // An open page adds a point to the charts every 2 s. The node's own history has only one point every 10 s.
  await page.goto(`${task.address}/stomp#/`);
  await page.waitForTimeout(task.warmupMs);
  await saveScreenshot("overview", "", ".problems td", 790);
  await saveScreenshot("queues", "queues", "[aria-label=Queues] tbody a", 700);
  await saveScreenshot("queue", `queues/${task.queue}`, "section:has(td a) pre", 1120);
  await saveScreenshot("subscriptions", "subscriptions", "[aria-label=Subscriptions] tbody a", 540);
  await saveScreenshot("nodes", "nodes", ".node", 720, "dark");
  await saveScreenshot("connections", "connections?sort=unacked", "[aria-label=Connections] small:has-text('/s')", 646);
} finally {
  await browser.close();
}
