/** Tests that the web UI shows an optional listener that failed to start. See webui_helpers.mjs. */

import { browser, openPage, step, task, waitForText } from "./webui_helpers.mjs";

const page = await openPage({});

await step("a failed listener", page, async () => {
  await page.goto(`${task.address}/stomp`);
  await waitForText(page, ".node-status", "1 warning");
  await waitForText(page, ".banner.warning", "The optional listener tls failed to start");
  await waitForText(page, "dl", "tlsFailed to start");
});

await browser.close();
