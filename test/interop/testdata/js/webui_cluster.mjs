/**
 * Tests the web UI of node-1 while the other nodes of its cluster fail. A POST request to task.controlURL/kill/NAME
 * kills a node, and one to task.controlURL/start/node-4 adds a node. See webui_helpers.mjs.
 */

import assert from "node:assert/strict";
import { browser, confirmDialog, openPage, openView, press, pressButton, step, task, waitForText } from "./webui_helpers.mjs";

const page = await openPage({}, /status of (409|503)|ERR_/);
page.setDefaultTimeout(60_000); // An election can take a while on a busy machine.

const control = async (path) => assert.ok((await fetch(`${task.controlURL}/${path}`, { method: "POST" })).ok);

await step("three healthy nodes", page, async () => {
  await page.goto(`${task.address}/stomp#/nodes`);
  await waitForText(page, ".node-status .ok", "Ready");
  await waitForText(page, ".stat", "Nodes up3 of 3");
  for (const n of [1, 2, 3]) await waitForText(page, ".node", new RegExp(`^node-${n}.*UpDisk.* free.*Replicas([1-9]\\d*) of \\1 up to date.*Memory[1-9]`));
  assert.equal(await page.getByRole("button", { name: "Remove node" }).count(), 0);
});

await step("the rates cover all nodes, and a queue shows its replicas", page, async () => {
  await openView(page, "'/'");
  await waitForText(page, "figure", /^Message ratesall nodes[\d.]+\/s in/);
  await page.goto(`${task.address}/stomp#/queues/replicated`);
  await waitForText(page, ".replicas", /^Replicasnode-\dleader(node-\dfollower){2}$/);
});

await step("a node that is down is a warning, and cannot be removed from three nodes", page, async () => {
  await control("kill/node-3");
  await waitForText(page, ".node-status .warning", "2 of 3 nodes");
  await waitForText(page, ".replicas", "node-3offline");
  await waitForText(page, ".banner.warning", "2 of 3 replicas are online");
  await openView(page, "nodes");
  await waitForText(page, ".node", /^node-3Down/);
  // The node refuses the removal until the other nodes have taken over all leadership from node-3.
  await page.waitForFunction(() => {
    const texts = [...document.querySelectorAll(".node")].map((card) => card.textContent);
    const reports = texts.map((text) => text.match(/UpDisk.*Replicas(\d+) of \1 up to date.*Leader of(\d+) stream/)).filter(Boolean);
    return reports.length === 2 && texts.some((text) => text.includes("leaderUp")) && Number(reports[0][2]) + Number(reports[1][2]) === Number(reports[0][1]);
  });
  await pressButton(page, "Remove node");
  await press(page.locator("dialog .primary"));
  await waitForText(page, "dialog", "fewer than 3 nodes would be left");
  await pressButton(page, "Cancel");
});

await step("the node can be removed when its replacement has joined", page, async () => {
  await control("start/node-4");
  await waitForText(page, ".stat", "Nodes up3 of 4");
  await waitForText(page, ".node", /^node-4Up/);
  await pressButton(page, "Remove node");
  await confirmDialog(page, "Remove node-3 from the cluster?", "The node node-3 was removed.");
  await waitForText(page, ".stat", "Nodes up3 of 3");
});

await step("a lost quorum is a failure on every view", page, async () => {
  await control("kill/node-2");
  await control("kill/node-4");
  await openView(page, "tail");
  await waitForText(page, ".node-status .failure", "No quorum");
  await waitForText(page, "[role=alert]", "This node reaches 1 of 3 nodes");
  await openView(page, "queues");
  await waitForText(page, ".banner.info", "The queues could not be loaded.");
  await openView(page, "nodes");
  await waitForText(page, ".node", /^node-1.*without a quorum/);
  assert.equal(await page.getByRole("button", { name: "Remove node" }).count(), 0);
  assert.equal(await page.locator(".banner.warning", { hasText: "quorum" }).count(), 0, "the failure is repeated as a warning");
});

await step("a node that does not respond is a failure", page, async () => {
  await control("kill/node-1");
  await waitForText(page, ".node-status .failure", "No response");
});

await browser.close();
