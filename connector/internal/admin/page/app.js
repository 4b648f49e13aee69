// The entry point: it builds the page and shows the view that the URL names.
import { onTokenNeeded, token } from "./api.js";
import { toast } from "./dialog.js";
import { setChildren } from "./dom.js";
import { startNodePolling } from "./node.js";
import { createShell } from "./shell.js";
import { signInView } from "./sign_in.js";
import { configurationView } from "./configuration.js";
import { connectionView, connectionListView } from "./connections.js";
import { nodeListView } from "./nodes.js";
import { overviewView } from "./overview.js";
import { policyView } from "./policy.js";
import { queueView } from "./queue.js";
import { queueListView } from "./queues.js";
import { searchView } from "./search.js";
import { subscriptionView } from "./subscription.js";
import { subscriptionListView } from "./subscriptions.js";
import { tailView } from "./tail.js";
import { topicView, topicListView } from "./topics.js";

// A route's list view gets the URL query, and its detail view the rest of the path and the query. A view returns
// { element, dispose }, where dispose is optional. group starts a new section of the menu.
const routes = [
  { path: "", title: "Overview", icon: "overview", list: overviewView },
  { path: "queues", title: "Queues", icon: "queue", list: queueListView, detail: queueView, group: "Messaging" },
  { path: "topics", title: "Topics", icon: "topic", list: topicListView, detail: topicView },
  { path: "subscriptions", title: "Subscriptions", icon: "subscription", list: subscriptionListView, detail: subscriptionView },
  { path: "search", title: "Find a message", icon: "search", list: searchView },
  { path: "tail", title: "Live tail", icon: "tail", list: tailView },
  { path: "nodes", title: "Nodes", icon: "node", list: nodeListView, group: "Broker" },
  { path: "connections", title: "Connections", icon: "connection", list: connectionListView, detail: connectionView },
  { path: "policy", title: "Permissions", icon: "policy", list: policyView },
  { path: "config", title: "Configuration", icon: "settings", list: configurationView },
];

const shell = createShell(routes);
let view = null;

function closeView() {
  view?.dispose?.();
  view = null;
  document.querySelector("dialog")?.close();
}

function navigate() {
  if (token.isNeeded) return;
  const [path, query = ""] = location.hash.replace(/^#\/?/, "").split("?");
  const [firstSegment, ...otherSegments] = path.split("/");
  const route = routes.find((candidate) => candidate.path === firstSegment) ?? routes[0];
  let itemName = route.detail ? otherSegments.join("/") : "";
  try {
    itemName = decodeURIComponent(itemName);
  } catch { /* Use a malformed escape as it was typed. */ }
  closeView();
  if (!shell.element.isConnected) {
    setChildren(document.body, shell.element, toast);
    refreshNode();
  }
  view = itemName ? route.detail(itemName, new URLSearchParams(query)) : route.list(new URLSearchParams(query));
  document.title = `${itemName || route.title} – natstomp`;
  shell.show(route, view.element);
  scrollTo(0, 0);
}

onTokenNeeded(() => {
  closeView();
  document.title = "Sign in – natstomp";
  setChildren(document.body, signInView(navigate));
  document.querySelector("input").focus();
});
document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.altKey || event.target.closest("input, select, textarea, dialog")) return;
  const search = document.querySelector("input[type=search]");
  if (!search) return;
  event.preventDefault();
  search.focus();
  search.select();
});
addEventListener("hashchange", navigate);
setChildren(document.body, shell.element, toast);
const refreshNode = startNodePolling();
navigate();
