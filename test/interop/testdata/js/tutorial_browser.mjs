/**
 * Lets TestTutorials use a web page in Chromium like a terminal.
 *
 *     node tutorial_browser.mjs MODULES CHROMIUM URL
 *
 * MODULES is the directory that contains node_modules. The script opens URL and prints the visible text of the page,
 * followed by any text that the page adds later. It also prints uncaught errors. It types each line of its standard
 * input into the focused element and then presses Enter.
 */

import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const [modules, executablePath, url] = process.argv.slice(2);
const { chromium } = createRequire(`${modules}/`)("playwright-core");

const browser = await chromium.launch({ executablePath, args: ["--disable-gpu"] });
const page = await browser.newPage();
page.on("pageerror", (error) => console.log(error.stack));
await page.goto(url);

let printed = "";
await page.exposeFunction("printText", (text) => {
  console.log(text.startsWith(printed) ? text.slice(printed.length) : text);
  printed = text;
});
await page.evaluate(() => {
  const print = () => printText(document.body.innerText.trim());
  new MutationObserver(print).observe(document.body, { subtree: true, childList: true, characterData: true });
  print();
});

for await (const line of createInterface({ input: process.stdin })) {
  await page.waitForSelector(":focus");
  await page.keyboard.type(line);
  await page.keyboard.press("Enter");
}
await browser.close();
