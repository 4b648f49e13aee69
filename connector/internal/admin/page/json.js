// Formatting of JSON bodies. It changes only the white space between tokens. Parsing and encoding the text again would
// round large numbers, reorder keys and drop duplicate keys.
import { h } from "./dom.js";

// Larger or deeper bodies are shown as they are, because the formatted text would be too large for the page.
const maxLength = 100_000,
  maxDepth = 32;

const tokenPattern = /"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

function isJSONObjectOrArray(text) {
  try {
    return JSON.parse(text) instanceof Object;
  } catch {
    return false;
  }
}

// formatJSON returns indented, highlighted nodes for a JSON object or array, and null for any other text.
export function formatJSON(text) {
  if (text.length > maxLength || !isJSONObjectOrArray(text)) return null;
  const tokens = text.match(tokenPattern),
    nodes = new DocumentFragment();
  const isOpening = (token) => token === "{" || token === "[",
    isClosing = (token) => token === "}" || token === "]";
  let depth = 0;
  for (const [i, token] of tokens.entries()) {
    const previous = tokens[i - 1];
    if (isClosing(token)) depth--;
    if (previous === "," || isOpening(previous) !== isClosing(token)) nodes.append(`\n${"  ".repeat(depth)}`);
    if (isOpening(token) && ++depth > maxDepth) return null;
    if (token === ":") nodes.append(": ");
    else if (token === "," || isOpening(token) || isClosing(token)) nodes.append(token);
    else
      nodes.append(
        h(
          "span",
          { class: tokens[i + 1] === ":" ? "json-key" : token.startsWith('"') ? "json-string" : "json-literal" },
          token,
        ),
      );
  }
  return nodes;
}
