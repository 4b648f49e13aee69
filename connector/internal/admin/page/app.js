// The entry point: it builds the page and shows the view that the URL names.
import { credentials, onSignInNeeded } from "./api.js";
import { configurationView } from "./configuration.js";
import { connectionListView, connectionView } from "./connections.js";
import { toast } from "./dialog.js";
import { setChildren } from "./dom.js";
import { isTeamMember, node, onNodeUpdate, startNodePolling } from "./node.js";
import { nodeListView } from "./nodes.js";
import { overviewView } from "./overview.js";
import { policyView } from "./policy.js";
import { queueView } from "./queue.js";
import { queueListView } from "./queues.js";
import { searchView } from "./search.js";
import { createShell } from "./shell.js";
import { signInView } from "./sign_in.js";
import { subscriptionView } from "./subscription.js";
import { subscriptionListView } from "./subscriptions.js";
import { tailView } from "./tail.js";
import { topicListView, topicView } from "./topics.js";

// A route's list view gets the URL query, and its detail view the rest of the path and the query. A view returns
// { element, dispose }, where dispose is optional. group starts a new section of the menu. Team members get only the
// routes with forTeams.
const routes = [
  { path: "", title: "Overview", icon: "overview", list: overviewView },
  {
    path: "queues",
    title: "Queues",
    icon: "queue",
    list: queueListView,
    detail: queueView,
    group: "Messaging",
    forTeams: true,
  },
  { path: "topics", title: "Topics", icon: "topic", list: topicListView, detail: topicView, forTeams: true },
  {
    path: "subscriptions",
    title: "Subscriptions",
    icon: "subscription",
    list: subscriptionListView,
    detail: subscriptionView,
    forTeams: true,
  },
  { path: "search", title: "Find a message", icon: "search", list: searchView, forTeams: true },
  { path: "tail", title: "Live tail", icon: "tail", list: tailView, forTeams: true },
  { path: "nodes", title: "Nodes", icon: "node", list: nodeListView, group: "Broker" },
  { path: "connections", title: "Connections", icon: "connection", list: connectionListView, detail: connectionView },
  { path: "policy", title: "Permissions", icon: "policy", list: policyView },
  { path: "config", title: "Configuration", icon: "settings", list: configurationView },
];

const shell = createShell(routes, navigate);
let view = null;

function closeView() {
  view?.dispose?.();
  view = null;
  document.querySelector("dialog")?.close();
}

function navigate() {
  if (credentials.refusal !== null || !node.overview) return; // The overview says which views the user may open.
  const [path, query = ""] = location.hash.replace(/^#\/?/, "").split("?");
  const [firstSegment, ...otherSegments] = path.split("/");
  const allowedRoutes = routes.filter((route) => route.forTeams || !isTeamMember());
  const route = allowedRoutes.find((candidate) => candidate.path === firstSegment) ?? allowedRoutes[0];
  let itemName = route.detail && route.path === firstSegment ? otherSegments.join("/") : "";
  try {
    itemName = decodeURIComponent(itemName);
  } catch {
    /* Use a malformed escape as it was typed. */
  }
  closeView();
  view = itemName ? route.detail(itemName, new URLSearchParams(query)) : route.list(new URLSearchParams(query));
  document.title = `${itemName || route.title} – natstomp`;
  shell.show(route, view.element);
  scrollTo(0, 0);
}

// showShell shows the frame of the page. The first view follows with the overview.
function showShell() {
  shell.show(null, "");
  setChildren(document.body, shell.element, toast);
  refreshNode();
}

onNodeUpdate(() => {
  if (!view) navigate();
});
onSignInNeeded(() => {
  closeView();
  node.overview = null;
  document.title = "Sign in – natstomp";
  setChildren(document.body, signInView(showShell));
  document.querySelector("input").focus();
});
document.addEventListener("keydown", (event) => {
  if (
    event.key !== "/" ||
    event.ctrlKey ||
    event.metaKey ||
    event.altKey ||
    event.target.closest("input, select, textarea, dialog")
  )
    return;
  const search = document.querySelector("input[type=search]");
  if (!search) return;
  event.preventDefault();
  search.focus();
  search.select();
});
addEventListener("hashchange", () =>
  shell.element.isConnected || credentials.refusal !== null ? navigate() : showShell(),
); // A link can sign in.
setChildren(document.body, shell.element, toast);
const refreshNode = startNodePolling();
