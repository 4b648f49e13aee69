// The rendering of one message, for queues, subscriptions and the live tail.
import { definitionList } from "./components.js";
import { connectionURL, loginName } from "./connections.js";
import { button, buttonGroup } from "./controls.js";
import { h, setChildren, slot } from "./dom.js";
import { formatBytes } from "./format.js";
import { icon } from "./icons.js";
import { formatJSON } from "./json.js";
import { isTeamMember } from "./node.js";

const maxTextLength = 2_000,
  maxHexBytes = 256;

function renderBinary(base64) {
  const bytes = atob(base64);
  const hex = Array.from(bytes.slice(0, maxHexBytes), (c) => c.charCodeAt(0).toString(16).padStart(2, "0")).join(" ");
  return h("pre", {}, hex, bytes.length > maxHexBytes && " …");
}

function renderText(text) {
  if (text === "") return h("p", { class: "muted" }, "The body is empty.");
  if (text.length <= maxTextLength) return h("pre", {}, text);
  const pre = h("pre", {}, text.slice(0, maxTextLength), " …");
  return [
    pre,
    button(`Show full body (${formatBytes(new Blob([text]).size)})`, {
      class: "small",
      onclick: (event) => {
        setChildren(pre, text);
        event.currentTarget.remove();
      },
    }),
  ];
}

// renderBody shows a binary body in hexadecimal. A JSON body is formatted, with a switch to the original text.
function renderBody({ body = "", body_base64: base64 }) {
  const json = formatJSON(body),
    content = slot();
  const renderings = { formatted: json && h("pre", {}, json), raw: base64 ? renderBinary(base64) : renderText(body) };
  setChildren(content, renderings.formatted ?? renderings.raw);
  return h(
    "div",
    {},
    h(
      "div",
      { class: "body-header" },
      h("h3", {}, base64 ? "Body (hexadecimal)" : "Body"),
      json &&
        buttonGroup(
          "Body format",
          [
            ["formatted", "Formatted"],
            ["raw", "Raw"],
          ],
          "formatted",
          (name) => setChildren(content, renderings[name]),
        ),
    ),
    content,
  );
}

const renderList = (title, list) =>
  list.some(([, value]) => value) && [h("h3", {}, title), definitionList(list.filter(([, value]) => value))];

const renderHeaders = ({ headers = {} }) =>
  renderList(
    "Headers",
    Object.entries(headers)
      .sort(([a], [b]) => a.localeCompare(b))
      .map(([name, value]) => [name, value || h("span", { class: "muted" }, "(empty)")]),
  );

// consumerName returns the name of a client that holds a message, and describeConsumer a link to its connection.
export const consumerName = (consumer) =>
  `${loginName(consumer)}${consumer.connect_client_id && ` (${consumer.connect_client_id})`}${consumer.remote_addr && ` at ${consumer.remote_addr}`}`;
export const describeConsumer = (consumer) =>
  isTeamMember()
    ? consumerName(consumer)
    : h("a", { href: connectionURL(consumer.connection) }, consumerName(consumer));

// previewBody returns the start of a message's body as one line.
export const previewBody = (message) =>
  message.body_base64 ? "(binary body)" : (message.body ?? "").slice(0, 300).replace(/\s+/g, " ");

// renderMessage returns a list item that shows a summary, and the facts, the headers and the body once it is opened.
// title, text, time and size (in bytes) are for the summary. badge and checkbox are optional elements, and facts are
// [name, value] pairs. The message is empty for an event that has no content.
export function renderMessage(
  message,
  { title, text = previewBody(message), time, size, badge, checkbox, facts = [], isOpen },
) {
  const detail = h("div", { class: "message-detail" });
  const drawDetail = () =>
    setChildren(
      detail,
      h("div", {}, renderList("Message", facts), renderHeaders(message)),
      message.headers && renderBody(message),
    );
  return h(
    "li",
    { class: "message" },
    checkbox,
    h(
      "details",
      {
        open: isOpen,
        ontoggle: () => {
          if (!detail.firstChild) drawDetail();
        },
      },
      h(
        "summary",
        {},
        icon("right"),
        h("b", {}, title),
        h("span", { class: "text" }, text),
        badge,
        h("time", {}, time),
        h("span", { class: "size wide-screen-only" }, message.headers && formatBytes(size)),
      ),
      detail,
    ),
  );
}
