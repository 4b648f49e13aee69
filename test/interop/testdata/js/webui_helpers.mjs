/**
 * The shared parts of the scripts that test the web UI in Chromium. Each script is run as:
 *
 *     node SCRIPT MODULES
 *
 * MODULES is the directory that contains node_modules. Standard input is a JSON object (task) with the address of the
 * admin listener, the path of Chromium, and the script's own parameters. A script exits with a non-zero status at the
 * first failure.
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const require = createRequire(`${process.argv[2]}/`);
const { chromium } = require("playwright-core");
export const task = JSON.parse(readFileSync(0, "utf8"));
const waitTimeoutMs = 20_000;

export const browser = await chromium.launch({ executablePath: task.chromium, args: ["--disable-gpu"] });

/** openPage returns a page that records problems: cross-origin requests, errors, and the effects of injected text. */
export async function openPage(options = {}, expectedConsoleMessages = /^$/) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
  const page = await context.newPage();
  page.setDefaultTimeout(waitTimeoutMs);
  const pageProblems = [];
  page.on("request", (request) => { if (new URL(request.url()).origin !== task.address) pageProblems.push(`unexpected request to ${request.url()}`); });
  page.on("console", (message) => { if (message.type() !== "log" && !expectedConsoleMessages.test(message.text())) pageProblems.push(`unexpected console message: ${message.text()}`); });
  page.on("response", async (response) => { if (response.status() >= 500) console.log(`${response.url()}: ${await response.text().catch(String)}`); });
  page.on("pageerror", (error) => pageProblems.push(error.stack));
  page.on("dialog", (dialog) => { pageProblems.push(`unexpected dialog: ${dialog.message()}`); dialog.dismiss(); });
  page.assertNoProblems = async () => {
    assert.deepEqual(pageProblems, []);
    assert.equal(await page.evaluate(() => typeof pwned), "undefined");
    assert.equal(await page.locator("body :is(script, img:not(.brand img), iframe, style, base, meta, math, form form)").count(), 0, "injected text created an element");
    assert.equal(await page.locator("[onfocus], [onclick], [onload], [onerror], [style*=display]").count(), 0, "injected text created an attribute");
  };
  return page;
}

/** step runs f and reports how long it took. */
export async function step(name, page, f) {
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
export const waitForText = (page, selector, text) => page.locator(selector).filter({ hasText: text }).first().waitFor();

/** clippedTexts returns the texts that do not fit into their boxes, in the elements that match selector. */
export const clippedTexts = (page, selector) => page.locator(selector).locator("td, .two-lines").evaluateAll((boxes) =>
  boxes.filter((e) => e.scrollWidth > e.clientWidth || e.scrollHeight > e.clientHeight).map((e) => e.textContent));

/** tabTo presses key until an element that matches selector has the focus. */
export async function tabTo(page, selector, key = "Tab") {
  for (let n = 0; n < 60; n++) {
    await page.keyboard.press(key);
    if (await page.evaluate((selector) => document.activeElement.matches(selector), selector)) return;
  }
  assert.fail(`the Tab key never focused ${selector}`);
}

/** focusWithKeyboard checks that the Tab key reaches element from its neighbour, and that the focus is visible. */
async function focusWithKeyboard(element) {
  // A text field can be the first element of a dialog, and a button the last. Stay inside the page in both cases.
  const isTextField = await element.filter({ visible: true }).evaluate((e) => {
    e.focus();
    return e.matches(":read-write");
  });
  for (const key of isTextField ? ["Tab", "Shift+Tab"] : ["Shift+Tab", "Tab"]) await element.page().keyboard.press(key);
  const outlineStyle = await element.evaluate((e) => e === document.activeElement && getComputedStyle(e).outlineStyle);
  assert.ok(outlineStyle, `the Tab key does not focus ${element}`);
  assert.notEqual(outlineStyle, "none", `${element} has the focus but no visible outline`);
}

/** press focuses element with the keyboard and presses key. */
export async function press(element, key = "Enter") {
  await focusWithKeyboard(element);
  await element.page().keyboard.press(key);
}

/** typeInto replaces the text of a field using the keyboard. */
export async function typeInto(field, text) {
  await press(field, "ControlOrMeta+a");
  // Insert all text at once, so that the list is not rendered for a partial search term.
  await field.page().keyboard.insertText(text);
}

/** confirmDialog waits for a dialog that contains question, confirms it, and waits for a toast that contains result. */
export async function confirmDialog(page, question, result) {
  await waitForText(page, "dialog", question);
  await press(page.locator("dialog .primary"));
  await waitForText(page, ".toast", result);
}

/** pressButton presses the button with exactly this name. */
export const pressButton = (page, name) => press(page.getByRole("button", { name, exact: true }));

/** openView navigates to the named view using the keyboard. */
export const openView = (page, name) => press(page.locator(`nav a[href$=${name}]`));
