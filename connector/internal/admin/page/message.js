// The rendering of one message, for queues, subscriptions and the live tail.
import { definitionList } from "./components.js";
import { button, buttonGroup } from "./controls.js";
import { h, setChildren, slot } from "./dom.js";
import { formatBytes } from "./format.js";
import { icon } from "./icons.js";
import { formatJSON } from "./json.js";

const maxTextLength = 2_000, maxHexBytes = 256;

function renderBinary(base64) {
  const bytes = atob(base64);
  const hex = Array.from(bytes.slice(0, maxHexBytes), (c) => c.charCodeAt(0).toString(16).padStart(2, "0")).join(" ");
  return h("pre", {}, hex, bytes.length > maxHexBytes && " …");
}

function renderText(text) {
  if (text === "") return h("p", { class: "muted" }, "The body is empty.");
  if (text.length <= maxTextLength) return h("pre", {}, text);
  const pre = h("pre", {}, text.slice(0, maxTextLength), " …");
  return [pre, button(`Show full body (${formatBytes(new Blob([text]).size)})`, {
    class: "small", onclick: (event) => { setChildren(pre, text); event.currentTarget.remove(); },
  })];
}

// renderBody shows a binary body in hexadecimal. A JSON body is formatted, with a switch to the original text.
function renderBody({ body = "", body_base64: base64 }) {
  const json = formatJSON(body), content = slot();
  const renderings = { formatted: json && h("pre", {}, json), raw: base64 ? renderBinary(base64) : renderText(body) };
  setChildren(content, renderings.formatted ?? renderings.raw);
  return h("div", {},
    h("div", { class: "body-header" }, h("h3", {}, base64 ? "Body (hexadecimal)" : "Body"),
      json && buttonGroup("Body format", [["formatted", "Formatted"], ["raw", "Raw"]], "formatted", (name) => setChildren(content, renderings[name]))),
    content);
}

const renderHeaders = ({ headers }) => h("div", {}, h("h3", {}, "Headers"), definitionList(Object.entries(headers).sort(([a], [b]) => a.localeCompare(b))
  .map(([name, value]) => [name, value || h("span", { class: "muted" }, "(empty)")])));

// renderMessage returns a list item that shows a summary, and the headers and the body once it is opened. title, time
// and size (in bytes) are for the summary. badge and checkbox are optional elements.
export function renderMessage(message, { title, time, size, badge, checkbox, isOpen }) {
  const detail = h("div", { class: "message-detail" });
  const preview = message.body_base64 ? "(binary body)" : (message.body ?? "").slice(0, 300).replace(/\s+/g, " ");
  return h("li", { class: "message" }, checkbox,
    h("details", { open: isOpen, ontoggle: () => { if (!detail.firstChild) detail.append(renderHeaders(message), renderBody(message)); } },
      h("summary", {}, icon("right"), h("b", {}, title), h("span", { class: "text" }, preview), badge,
        h("time", {}, time), h("span", { class: "size wide-screen-only" }, formatBytes(size))),
      detail));
}
