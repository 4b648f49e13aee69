/**
 * Tests the web pages of the examples in Chromium by acting as a user.
 *
 *     node examples.mjs MODULES CHROMIUM SCENARIO URL...
 *
 * MODULES is the directory that contains node_modules. Each URL is the address of a natstomp node. The script exits
 * with a non-zero status if a check fails. If the environment variable SHOTS is set, it saves screenshots in that
 * directory.
 */

import assert from "node:assert/strict";
import { createRequire } from "node:module";

const [modules, executablePath, scenario, ...urls] = process.argv.slice(2);
const { chromium } = createRequire(`${modules}/`)("playwright-core");

/** Injection attempts. The pages must display them verbatim and must not execute them. */
const hostile = [
  "<img src=x onerror=alert(1)>",
  "</div><script>alert(1)</script>",
  `"'\`><svg/onload=alert(1)>`,
  "&lt;b&gt; &amp; \\n \\c %00 ${7*7} {{7*7}}",
  "javascript:alert(1)",
  "turned \u202e txet and stacked Z\u0351\u0343\u0357\u0489",
  "long" + "g".repeat(900),
];

const browser = await chromium.launch({
  executablePath,
  args: ["--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
});
const faults = [];

/** Opens a page in a new browser context, or in the context of the page person if that is given. */
async function open(url, person) {
  const context = person?.context() ?? (await browser.newContext({ viewport: { width: 1000, height: 640 } }));
  const page = await context.newPage();
  page.setDefaultTimeout(15_000);
  page.on("pageerror", (error) => faults.push(`${error}`));
  page.on("dialog", (dialog) => faults.push(`a dialog: ${dialog.message()}`));
  page.on("console", (message) => message.type() === "error" && faults.push(message.text()));
  page.on("request", (request) => request.url().startsWith(url) || faults.push(`a request to ${request.url()}`));
  await page.goto(url);
  return page;
}

async function shot(page, name) {
  if (process.env.SHOTS) await page.screenshot({ path: `${process.env.SHOTS}/${name}.png` });
}

/** Waits until the texts of the elements that match selector equal want. */
async function texts(page, selector, want) {
  try {
    await page.waitForFunction(
      ([selector, want]) => JSON.stringify([...document.querySelectorAll(selector)].map((e) => e.textContent)) === want,
      [selector, JSON.stringify(want)],
    );
  } catch {
    assert.deepEqual(await page.locator(selector).allTextContents(), want, selector);
  }
}

async function join(url, name) {
  const page = await open(url);
  await page.fill("#name", name);
  await page.keyboard.press("Enter");
  return page;
}

async function say(page, text) {
  await page.fill("#text", text);
  await page.keyboard.press("Enter");
}

async function chat() {
  const here = "#messages ol:not([hidden]) .text";
  const ann = await join(urls[0], "ann");
  const bob = await join(urls.at(-1), "bob");
  await texts(ann, "#people button", ["@bob"]);
  await texts(bob, "#people button", ["@ann"]);

  for (const text of hostile) await say(ann, text);
  await texts(bob, here, hostile);
  await texts(bob, "#messages ol:not([hidden]) b", hostile.map(() => "ann"));
  assert.equal(await bob.locator("#messages :not(ol, li, b, time, div)").count(), 0);
  assert.ok(await bob.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "a long text makes the page wider");

  const eve = await join(urls[0], "ann");
  await texts(eve, "#fault", ["ann is here already"]);
  await eve.fill("#name", "<b>");
  await eve.keyboard.press("Enter");
  await texts(eve, "#fault", ["a name has 1 to 24 letters, digits, - and _"]);
  await eve.fill("#name", "ève");
  await eve.keyboard.press("Enter");
  await texts(eve, here, hostile); // Eve sees the messages sent before she joined.

  await bob.click("text=@ann");
  await say(bob, "only for you");
  await texts(bob, here, ["only for you"]);
  await ann.locator("#people button[data-unread='1']").click();
  await texts(ann, here, ["only for you"]);
  await say(ann, "I see");
  await texts(bob, here, ["only for you", "I see"]);

  await eve.fill("#room", "tea");
  await eve.keyboard.press("Enter");
  await say(eve, "anybody?");
  await texts(eve, here, ["anybody?"]);
  await texts(eve, "#messages .text", [...hostile, "anybody?"]); // Eve sees no private messages.
  await shot(ann, "chat");
  await shot(bob, "chat-bob");
  await eve.setViewportSize({ width: 400, height: 700 });
  await eve.emulateMedia({ colorScheme: "dark" });
  await eve.click("text=#lobby");
  await shot(eve, "chat-small");

  await bob.close();
  await ann.locator("#people button.away", { hasText: "@bob" }).waitFor();
  await texts(ann, "#people button:not(.away)", ["@ève"]);
}

async function login(page, name, password) {
  await page.fill("[name=name]", name);
  await page.fill("[name=password]", password);
  await Promise.all([page.waitForEvent("load"), page.keyboard.press("Enter")]);
}

async function notify() {
  const [url] = urls;
  const ann = await open(url);
  await shot(ann, "notify-login");
  await login(ann, "ann", "coffee");
  await ann.locator("#login").waitFor(); // The wrong password is rejected.
  await login(ann, "ann", "tea");
  const another = await open(url, ann);
  const bob = await open(url);
  await login(bob, "bob", "tea");
  await texts(bob, "#me", ["bob"]);
  await texts(another, "#me", ["ann"]);

  for (const text of hostile) {
    const short = text.slice(0, 200);
    await bob.selectOption("[name=to]", "ann");
    await bob.fill("[name=text]", short);
    await bob.keyboard.press("Enter");
    for (const page of [ann, another]) await page.locator("#list li:first-child .text").getByText(short, { exact: true }).waitFor();
    // Wait for the response to clear the field, or it would erase the next text.
    await bob.locator("[name=text]:placeholder-shown").waitFor();
  }
  const all = hostile.map((text) => text.slice(0, 200)).reverse();
  await texts(ann, "#list .text", all);
  await texts(bob, "#list .text", []);
  assert.equal(await ann.locator("#list :not(li, b, time, div)").count(), 0);
  await shot(ann, "notify");

  const stranger = await open(url);
  const answer = await stranger.evaluate(async () => {
    const { Stomp } = await import("/page/stomp.js");
    return new Promise((resolve) => new Stomp({ login: "ann" }, { CONNECTED: () => resolve("in"), ERROR: ({ message }) => resolve(message) }));
  });
  assert.equal(answer, "log in first");

  await ann.click("text=Log out");
  await ann.locator("#login").waitFor();
  await another.locator("#login").waitFor(); // The user's other page is logged out automatically.
  await texts(bob, "#me", ["bob"]);
}

let failure;
try {
  await { chat, notify }[scenario]();
  assert.deepEqual(faults, []);
} catch (error) {
  failure = error;
}
await browser.close();
if (failure) {
  console.error(failure.stack, faults);
  process.exitCode = 1;
}
