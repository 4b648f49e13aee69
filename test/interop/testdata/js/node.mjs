/**
 * Runs one scenario with one library in Node.
 *
 *     node node.mjs MODULES LIBRARY SCENARIO ADDRESS
 *
 * MODULES is the directory that contains node_modules. The script reads the scenario's options as a JSON object from
 * standard input and prints each event as one line of JSON. It exits with a non-zero status if the scenario cannot
 * continue.
 */

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

import { ScenarioError } from "./peer.mjs";
import { run } from "./run.mjs";

const [modules, library, scenario, address] = process.argv.slice(2);
const require = createRequire(`${modules}/`);

const platform = {
  library: (name) => require(name),
  webSocket: (url, protocols) => new (require("ws"))(url, protocols),
  report: (event) => process.stdout.write(JSON.stringify(event) + "\n"),
};

try {
  await run(platform, { library, scenario, address, options: JSON.parse(readFileSync(0, "utf8")) });
} catch (error) {
  console.error(`${scenario}: ${error instanceof ScenarioError ? error.message : error.stack}`);
  process.exitCode = 1;
}
process.stdout.write("", () => process.exit()); // Exit after all earlier output has been flushed.
