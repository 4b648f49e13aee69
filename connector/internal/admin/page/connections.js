// The connection list and the detail view of one connection.
import { fetchJSON, encodeName } from "./api.js";
import { confirmDialog, definitionList, h, setText, setChildren } from "./dom.js";
import { formatTime, formatCount, pluralize, formatBytes, formatAge } from "./format.js";
import { Grid, staticTable } from "./grid.js";
import { canWrite } from "./node.js";
import { startPolling } from "./poll.js";
import { searchInput, saveStateInURL, showWarnings } from "./components.js";

const pageSize = 100, maxRows = 10_000;

const loginName = (c) => c.username || "no login";

const columns = (showNode) => [
  { title: "Login", cell: loginName },
  { title: "Address", width: "10.5rem", wideScreenOnly: true, cell: (c) => c.remote_addr },
  { title: "Transport", width: "6.5rem", wideScreenOnly: true, cell: (c) => `${c.transport} ${c.version}` },
  showNode && { title: "Node", width: "9rem", wideScreenOnly: true, cell: (c) => c.node },
  { title: "Age", key: "connected_at", ascending: true, width: "5.5rem", number: true, wideScreenOnly: true, tooltip: "The oldest first", cell: (c) => formatAge(c.connected_at) },
  { title: "Subs", width: "3.5rem", number: true, tooltip: "Subscriptions", cell: (c) => formatCount(c.subscriptions.length) },
  { title: "Holds", key: "unacked", width: "4.5rem", number: true, tooltip: "Messages that the client has not acknowledged", cell: (c) => formatCount(c.unacked) },
  { title: "To write", key: "pending_bytes", width: "5.5rem", number: true, tooltip: "Octets that wait until the client reads", cell: (c) => formatBytes(c.pending_bytes) },
  { title: "In", key: "bytes_in", width: "5.5rem", number: true, wideScreenOnly: true, tooltip: "Octets from the client", cell: (c) => formatBytes(c.bytes_in) },
  { title: "Out", key: "bytes_out", width: "5.5rem", number: true, wideScreenOnly: true, tooltip: "Octets to the client", cell: (c) => formatBytes(c.bytes_out) },
].filter(Boolean);

// connectionListView lists the connections, loading pages as they scroll into view. Its URL query has search, sort and
// scope.
export function connectionListView(query) {
  const state = { search: query.get("search") ?? "", sort: query.get("sort") ?? "connected_at", scope: query.get("scope") ?? "" };
  let pages = new Map(), total = 0, visibleRange = [0, 0], generation = 0;
  const totalLabel = h("span", { class: "total", role: "status" });
  const warning = h("div");
  const gridContainer = h("div", { class: "fill" });
  let grid;

  const loadPage = async (page, signal) => {
    const requestGeneration = generation;
    const response = await fetchJSON("connections", { query: { ...state, offset: page * pageSize, limit: pageSize }, signal });
    if (requestGeneration !== generation) return;
    pages.set(page, response.connections);
    total = response.total;
    setText(totalLabel, pluralize(total, "connection"));
    showWarnings(warning, response.silent_nodes, total > maxRows && `Only the first ${formatCount(maxRows)} are listed: search for others.`);
    grid.update(Math.min(total, maxRows));
  };
  const loadingPages = new Set();
  const loadRange = (first, last) => {
    visibleRange = [first, last];
    for (let page = Math.floor(first / pageSize); page * pageSize < last; page++) {
      if (pages.has(page) || loadingPages.has(page)) continue;
      loadingPages.add(page);
      loadPage(page).catch((err) => showWarnings(warning, [], err.message)).finally(() => loadingPages.delete(page));
    }
  };
  const createGrid = () => {
    grid = new Grid({
      label: "Connections", columns: columns(state.scope), sortKey: state.sort, emptyText: "Nobody is connected who matches this.",
      get: (i) => pages.get(Math.floor(i / pageSize))?.[i % pageSize], onRange: loadRange, href: (c) => `#/connections/${encodeName(c.id)}`,
      sort: (key) => { state.sort = key; resetList(); },
    });
    setChildren(gridContainer, grid.element);
  };
  // refresh reloads the visible pages and discards the others.
  const refresh = async (signal) => {
    const first = Math.floor(visibleRange[0] / pageSize), last = Math.floor(Math.max(visibleRange[1] - 1, 0) / pageSize);
    for (const page of pages.keys()) if (page < first || page > last) pages.delete(page);
    try {
      for (let page = first; page <= last; page++) await loadPage(page, signal);
    } catch (err) {
      if (err.name === "AbortError") throw err;
      showWarnings(warning, [], err.message);
    }
  };
  const resetList = () => {
    generation++;
    pages = new Map();
    visibleRange = [0, 0];
    grid.scrollToTop();
    saveStateInURL("connections", state);
    polling.pollNow();
  };
  createGrid();
  const polling = startPolling(3000, refresh);
  const element = h("section", { class: "full" },
    h("div", { class: "bar" }, h("h1", {}, "Connections"), totalLabel,
      searchInput("Login, address, ID or destination", state.search, (text) => { state.search = text; resetList(); }),
      h("label", { class: "check" }, h("input", {
        type: "checkbox", checked: state.scope === "cluster",
        onchange: (event) => { state.scope = event.target.checked ? "cluster" : ""; createGrid(); resetList(); },
      }), "all nodes")),
    warning, gridContainer);
  return { element, dispose: polling.stop };
}

const subscriptionColumns = [
  { title: "Destination", class: "name", cell: (s) => s.filter },
  { title: "Id", wideScreenOnly: true, cell: (s) => s.id },
  { title: "Ack", wideScreenOnly: true, cell: (s) => s.browser ? "browser" : s.ack },
  { title: "Holds", number: true, cell: (s) => formatCount(s.unacked) },
  { title: "Dropped", number: true, cell: (s) => formatCount(s.dropped) },
];

// connectionView shows one connection and lets the user close it.
export function connectionView(id) {
  const body = h("div"), notice = h("p", { class: "notice", role: "status" });
  const disconnectButton = h("button", {
    type: "button", class: "danger", hidden: true,
    onclick: async () => {
      const confirmed = await confirmDialog({
        title: "End this session?", text: "The client gets an ERROR and is disconnected. What it holds goes to other consumers at once.", action: "End the session",
      });
      if (!confirmed) return;
      try {
        await fetchJSON(`connections/${encodeName(id)}`, { method: "DELETE" });
        setText(notice, "The session was ended.");
        polling.stop();
        disconnectButton.hidden = true;
      } catch (err) {
        setText(notice, err.message);
      }
    },
  }, "End the session");
  const title = h("h1", {}, "Connection");
  const draw = async (signal) => {
    try {
      const { connections: [c] } = await fetchJSON("connections", { query: { id, scope: "cluster" }, signal });
      disconnectButton.hidden = !c || !canWrite();
      if (!c) return setChildren(body, h("p", { class: "empty" }, "This connection has ended."));
      setText(title, loginName(c));
      setChildren(body, h("div", { class: "columns" },
        definitionList([["Address", c.remote_addr], ["Transport", `${c.transport}, STOMP ${c.version}`], ["Since", `${formatTime(c.connected_at, "date")} (${formatAge(c.connected_at)})`], ["Node", c.node]]),
        definitionList([["Messages held", formatCount(c.unacked)], ["To write", formatBytes(c.pending_bytes)], ["Waits for NATS", pluralize(c.pending_receipts, "frame")]]),
        definitionList([["In", `${pluralize(c.frames_in, "frame")}, ${formatBytes(c.bytes_in)}`], ["Out", `${pluralize(c.frames_out, "frame")}, ${formatBytes(c.bytes_out)}`],
          ["ID", c.id], ["Session", c.client_id === c.id ? "" : c.client_id]])),
      h("h2", {}, "Subscriptions"), staticTable("Subscriptions", subscriptionColumns, c.subscriptions, "It has none."));
    } catch (err) {
      if (err.name === "AbortError") throw err;
      setText(notice, err.message);
    }
  };
  const polling = startPolling(3000, draw);
  return {
    element: h("section", {}, h("p", { class: "back" }, h("a", { href: "#/connections" }, "Connections")), h("div", { class: "bar" }, title, disconnectButton), notice, body),
    dispose: polling.stop,
  };
}
