/**
 * Tests the web pages of the examples in Chromium by acting as a user.
 *
 *     node examples.mjs MODULES CHROMIUM SCENARIO URL...
 *
 * MODULES is the directory that contains node_modules. Each URL is the address of a natstomp node. The script exits
 * with a non-zero status if a check fails. If the environment variable SCREENSHOT_DIR is set, it saves
 * screenshots in that directory.
 */

import assert from "node:assert/strict";
import { createRequire } from "node:module";

const [modules, executablePath, scenario, ...urls] = process.argv.slice(2);
const { chromium } = createRequire(`${modules}/`)("playwright-core");

/** Injection attempts. The pages must display them verbatim and must not execute them. */
const injectionTexts = [
  "<img src=x onerror=alert(1)>",
  "</div><script>alert(1)</script>",
  `"'\`><svg/onload=alert(1)>`,
  "&lt;b&gt; &amp; \\n \\c %00 ${7*7} {{7*7}}",
  "javascript:alert(1)",
  "turned \u202e txet and stacked Z\u0351\u0343\u0357\u0489",
  "long" + "g".repeat(900),
];

const browser = await chromium.launch({ executablePath, args: ["--disable-gpu"] });
const pageProblems = [];

/** Opens a page in a new browser context, or in the context of sameUserPage if that is given. */
async function openPage(url, sameUserPage) {
  const context = sameUserPage?.context() ?? (await browser.newContext({ viewport: { width: 1000, height: 640 } }));
  const page = await context.newPage();
  page.setDefaultTimeout(15_000);
  page.on("pageerror", (error) => pageProblems.push(`${error}`));
  page.on("dialog", (dialog) => pageProblems.push(`unexpected dialog: ${dialog.message()}`));
  page.on("console", (message) => message.type() === "error" && pageProblems.push(message.text()));
  page.on("request", (request) => request.url().startsWith(url) || pageProblems.push(`unexpected request to ${request.url()}`));
  await page.goto(url);
  return page;
}

async function saveScreenshot(page, name) {
  if (process.env.SCREENSHOT_DIR) await page.screenshot({ path: `${process.env.SCREENSHOT_DIR}/${name}.png` });
}

/** Waits until the texts of the elements that match selector equal want. */
async function waitForTexts(page, selector, want) {
  try {
    await page.waitForFunction(
      ([selector, want]) => JSON.stringify([...document.querySelectorAll(selector)].map((e) => e.textContent)) === want,
      [selector, JSON.stringify(want)],
    );
  } catch {
    assert.deepEqual(await page.locator(selector).allTextContents(), want, selector);
  }
}

async function joinChat(url, name) {
  const page = await openPage(url);
  await page.fill("#name", name);
  await page.keyboard.press("Enter");
  return page;
}

async function sendChatMessage(page, text) {
  await page.fill("#text", text);
  await page.keyboard.press("Enter");
}

async function chat() {
  const visibleMessages = "#messages ol:not([hidden]) .text";
  const ann = await joinChat(urls[0], "ann");
  const bob = await joinChat(urls.at(-1), "bob");
  await waitForTexts(ann, "#people button", ["@bob"]);
  await waitForTexts(bob, "#people button", ["@ann"]);

  for (const text of injectionTexts) await sendChatMessage(ann, text);
  await waitForTexts(bob, visibleMessages, injectionTexts);
  await waitForTexts(bob, "#messages ol:not([hidden]) b", injectionTexts.map(() => "ann"));
  assert.equal(await bob.locator("#messages :not(ol, li, b, time, div)").count(), 0);
  assert.ok(await bob.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "a long message made the page wider than the window");

  const eve = await joinChat(urls[0], "ann");
  await waitForTexts(eve, "#error", ["the name ann is already in use"]);
  await eve.fill("#name", "<b>");
  await eve.keyboard.press("Enter");
  await waitForTexts(eve, "#error", ["a name must be 1 to 24 letters, digits, hyphens or underscores"]);
  await eve.fill("#name", "ève");
  await eve.keyboard.press("Enter");
  await waitForTexts(eve, visibleMessages, injectionTexts); // Eve sees the messages sent before she joined.

  await bob.click("text=@ann");
  await sendChatMessage(bob, "only for you");
  await waitForTexts(bob, visibleMessages, ["only for you"]);
  await ann.locator("#people button[data-unread='1']").click();
  await waitForTexts(ann, visibleMessages, ["only for you"]);
  await sendChatMessage(ann, "I see");
  await waitForTexts(bob, visibleMessages, ["only for you", "I see"]);

  await eve.fill("#room", "tea");
  await eve.keyboard.press("Enter");
  await sendChatMessage(eve, "anybody?");
  await waitForTexts(eve, visibleMessages, ["anybody?"]);
  await waitForTexts(eve, "#messages .text", [...injectionTexts, "anybody?"]); // Eve sees no private messages.
  await saveScreenshot(ann, "chat");
  await saveScreenshot(bob, "chat-bob");
  await eve.setViewportSize({ width: 400, height: 700 });
  await eve.emulateMedia({ colorScheme: "dark" });
  await eve.click("text=#lobby");
  await saveScreenshot(eve, "chat-small");

  await bob.close();
  await ann.locator("#people button.offline-user", { hasText: "@bob" }).waitFor();
  await waitForTexts(ann, "#people button:not(.offline-user)", ["@ève"]);
}

async function login(page, name, password) {
  await page.fill("[name=name]", name);
  await page.fill("[name=password]", password);
  await Promise.all([page.waitForEvent("load"), page.keyboard.press("Enter")]);
}

async function notify() {
  const [url] = urls;
  const ann = await openPage(url);
  await saveScreenshot(ann, "notify-login");
  await login(ann, "ann", "coffee");
  await ann.locator("#login").waitFor(); // The wrong password is rejected.
  await login(ann, "ann", "tea");
  const annSecondPage = await openPage(url, ann);
  const bob = await openPage(url);
  await login(bob, "bob", "tea");
  await waitForTexts(bob, "#user-name", ["bob"]);
  await waitForTexts(annSecondPage, "#user-name", ["ann"]);

  for (const text of injectionTexts) {
    const truncated = text.slice(0, 200);
    await bob.selectOption("[name=to]", "ann");
    await bob.fill("[name=text]", truncated);
    await bob.keyboard.press("Enter");
    for (const page of [ann, annSecondPage]) await page.locator("#list li:first-child .text").getByText(truncated, { exact: true }).waitFor();
    // Wait for the response to clear the field, or it would erase the next text.
    await bob.locator("[name=text]:placeholder-shown").waitFor();
  }
  const expectedNotes = injectionTexts.map((text) => text.slice(0, 200)).reverse();
  await waitForTexts(ann, "#list .text", expectedNotes);
  await waitForTexts(bob, "#list .text", []);
  assert.equal(await ann.locator("#list :not(li, b, time, div)").count(), 0);
  await saveScreenshot(ann, "notify");

  const anonymousPage = await openPage(url);
  const connectResult = await anonymousPage.evaluate(async () => {
    const { Stomp } = await import("/page/stomp.js");
    return new Promise((resolve) => new Stomp({ login: "ann" }, { CONNECTED: () => resolve("in"), ERROR: ({ message }) => resolve(message) }));
  });
  assert.equal(connectResult, "log in first");

  await ann.click("text=Log out");
  await ann.locator("#login").waitFor();
  await annSecondPage.locator("#login").waitFor(); // The user's other page is logged out automatically.
  await waitForTexts(bob, "#user-name", ["bob"]);
}

let failure;
try {
  await { chat, notify }[scenario]();
  assert.deepEqual(pageProblems, []);
} catch (error) {
  failure = error;
}
await browser.close();
if (failure) {
  console.error(failure.stack, pageProblems);
  process.exitCode = 1;
}
