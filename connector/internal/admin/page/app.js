// The application shell: routing, the status line of the node, and the token form.
import { onTokenNeeded, token } from "./api.js";
import { h, setText, setChildren } from "./dom.js";
import { formatTime } from "./format.js";
import { node, onNodeUpdate, startNodePolling } from "./node.js";
import { configurationView } from "./configuration.js";
import { connectionView, connectionListView } from "./connections.js";
import { overviewView } from "./overview.js";
import { policyView } from "./policy.js";
import { queueView, queueListView } from "./queues.js";
import { tailView } from "./tail.js";
import { topicView, topicListView } from "./topics.js";

// Each route is [path, title, list view, detail view]. A list view gets the URL query, and a detail view the rest of
// the path. A view returns { element, dispose }, where dispose is optional.
const routes = [
  ["", "Overview", overviewView],
  ["connections", "Connections", connectionListView, connectionView],
  ["queues", "Queues", queueListView, queueView],
  ["topics", "Topics", topicListView, topicView],
  ["tail", "Live tail", tailView],
  ["policy", "Permissions", policyView],
  ["config", "Configuration", configurationView],
];

const links = routes.map(([path, title]) => h("a", { href: `#/${path}` }, title));
const nodeName = h("span", { class: "node" });
const statusLine = h("p", { class: "node-status", role: "status" });
const main = h("main", { id: "main", tabindex: "-1" });

let disposeView = () => {};

function navigate() {
  if (token.isNeeded) return;
  const [path, query = ""] = location.hash.replace(/^#\/?/, "").split("?");
  const [firstSegment, ...otherSegments] = path.split("/");
  const routeIndex = Math.max(0, routes.findIndex(([routePath]) => routePath === firstSegment));
  const [, title, listView, detailView] = routes[routeIndex];
  links.forEach((link, i) => i === routeIndex ? link.setAttribute("aria-current", "page") : link.removeAttribute("aria-current"));
  disposeView();
  let itemName = otherSegments.join("/");
  try {
    itemName = decodeURIComponent(itemName);
  } catch { /* Use a malformed escape as it was typed. */ }
  const view = itemName && detailView ? detailView(itemName) : listView(new URLSearchParams(query));
  disposeView = view.dispose ?? (() => {});
  document.title = `${itemName && detailView ? itemName : title} – natstomp`;
  setChildren(main, view.element);
  scrollTo(0, 0);
}

function renderStatus() {
  const { overview, pollError, polledAt } = node;
  if (overview) setText(nodeName, overview.node);
  statusLine.classList.toggle("error", Boolean(pollError || overview?.not_ready));
  if (pollError) setText(statusLine, pollError.status ? pollError.message : `No response since ${formatTime(node.points.at(-1)?.time ?? polledAt)}`);
  else setText(statusLine, overview.not_ready ? `Not ready: ${overview.not_ready}` : overview.caller.reads_only ? "Ready (read-only access)" : "Ready");
}

// showTokenForm replaces the current view with a form that asks for a token.
function showTokenForm() {
  disposeView();
  disposeView = () => {};
  const tokenRejected = token.get() !== "";
  const input = h("input", { id: "token", type: "password", autocomplete: "off", required: true, spellcheck: "false" });
  setChildren(main, h("form", {
    class: "token",
    onsubmit: (event) => {
      event.preventDefault();
      token.set(input.value.trim());
      navigate();
      refreshNode();
    },
  }, h("h1", {}, "Log in"),
  h("p", {}, "This node requires an admin token. Admin tokens are configured in ", h("code", {}, "listeners.admin.tokens"), ". The browser remembers your token until you close this tab."),
  tokenRejected && h("p", { class: "error", role: "alert" }, "The admin token is not valid."),
  h("label", { for: "token" }, "Admin token"), h("div", { class: "input-row" }, input, h("button", {}, "Log in"))));
  input.focus();
}

onTokenNeeded(showTokenForm);
document.body.append(
  h("a", { class: "skip", href: "#main", onclick: (event) => { event.preventDefault(); main.focus(); } }, "Skip to content"),
  h("header", {}, h("p", { class: "brand" }, h("strong", {}, "natstomp"), " ", nodeName), h("nav", { "aria-label": "Main navigation" }, links), statusLine),
  main);
document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.altKey || event.target.closest("input, select, textarea, dialog")) return;
  const search = main.querySelector("input[type=search]");
  if (!search) return;
  event.preventDefault();
  search.focus();
  search.select();
});
addEventListener("hashchange", navigate);
onNodeUpdate(renderStatus);
const refreshNode = startNodePolling();
navigate();
