// The connection list and the detail view of one connection.
import { fetchJSON, encodeName } from "./api.js";
import { confirmDialog, definitionList, h, setText, setChildren } from "./dom.js";
import { formatTime, formatCount, pluralize, formatBytes, formatAge } from "./format.js";
import { Grid, staticTable } from "./grid.js";
import { canWrite } from "./node.js";
import { startPolling } from "./poll.js";
import { searchInput, saveStateInURL, showWarnings } from "./components.js";

const pageSize = 100, maxRows = 10_000;

const loginName = (c) => c.username || "(anonymous)";

const columns = (showNode) => [
  { title: "User", cell: loginName },
  { title: "Client address", width: "10.5rem", wideScreenOnly: true, cell: (c) => c.remote_addr },
  { title: "Protocol", width: "6.5rem", wideScreenOnly: true, tooltip: "Transport and STOMP version", cell: (c) => `${c.transport} ${c.version}` },
  showNode && { title: "Node", width: "9rem", wideScreenOnly: true, cell: (c) => c.node },
  { title: "Age", key: "connected_at", ascending: true, width: "5.5rem", number: true, wideScreenOnly: true, tooltip: "Time since the client connected", cell: (c) => formatAge(c.connected_at) },
  { title: "Subscriptions", width: "7rem", number: true, wideScreenOnly: true, cell: (c) => formatCount(c.subscriptions.length) },
  { title: "Unacked", key: "unacked", width: "5.5rem", number: true, tooltip: "Messages that the client has not acknowledged", cell: (c) => formatCount(c.unacked) },
  { title: "Send buffer", key: "pending_bytes", width: "6.75rem", number: true, tooltip: "Bytes waiting to be sent to the client", cell: (c) => formatBytes(c.pending_bytes) },
  { title: "From client", key: "bytes_in", width: "6.5rem", number: true, wideScreenOnly: true, tooltip: "Total bytes received from the client", cell: (c) => formatBytes(c.bytes_in) },
  { title: "To client", key: "bytes_out", width: "6rem", number: true, wideScreenOnly: true, tooltip: "Total bytes sent to the client", cell: (c) => formatBytes(c.bytes_out) },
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
    showWarnings(warning, response.silent_nodes, total > maxRows && `Only the first ${formatCount(maxRows)} connections are shown. Use the search to find the others.`);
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
      label: "Connections", columns: columns(state.scope), sortKey: state.sort, emptyText: "No connections found.",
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
      searchInput("Search by user, address, ID or destination", state.search, (text) => { state.search = text; resetList(); }),
      h("label", { class: "check" }, h("input", {
        type: "checkbox", checked: state.scope === "cluster",
        onchange: (event) => { state.scope = event.target.checked ? "cluster" : ""; createGrid(); resetList(); },
      }), "All nodes")),
    warning, gridContainer);
  return { element, dispose: polling.stop };
}

const subscriptionColumns = [
  { title: "Destination", class: "name", cell: (s) => s.filter },
  { title: "ID", wideScreenOnly: true, cell: (s) => s.id },
  { title: "Ack mode", wideScreenOnly: true, cell: (s) => s.browser ? "queue browser" : s.ack },
  { title: "Selector", class: "selector", cell: (s) => s.selector && h("code", {}, s.selector), isUsed: (s) => s.selector },
  { title: "Unacked", number: true, cell: (s) => formatCount(s.unacked) },
  { title: "Dropped", number: true, cell: (s) => formatCount(s.dropped) },
];

// connectionView shows one connection and lets the user close it.
export function connectionView(id) {
  const body = h("div"), notice = h("p", { class: "notice", role: "status" });
  const disconnectButton = h("button", {
    type: "button", class: "danger", hidden: true,
    onclick: async () => {
      const confirmed = await confirmDialog({
        title: "Close this connection?", text: "The client will receive an ERROR frame and be disconnected. Its unacknowledged messages will be requeued immediately.", action: "Close connection",
      });
      if (!confirmed) return;
      try {
        await fetchJSON(`connections/${encodeName(id)}`, { method: "DELETE" });
        setText(notice, "The connection was closed.");
        polling.stop();
        disconnectButton.hidden = true;
      } catch (err) {
        setText(notice, err.message);
      }
    },
  }, "Close connection");
  const title = h("h1", {}, "Connection");
  const draw = async (signal) => {
    try {
      const { connections: [c] } = await fetchJSON("connections", { query: { id, scope: "cluster" }, signal });
      disconnectButton.hidden = !c || !canWrite();
      if (!c) return setChildren(body, h("p", { class: "empty" }, "This connection is closed."));
      setText(title, loginName(c));
      setChildren(body, h("div", { class: "columns" },
        definitionList([["Client address", c.remote_addr], ["Protocol", `${c.transport}, STOMP ${c.version}`], ["Connected at", formatTime(c.connected_at, "date")], ["Age", formatAge(c.connected_at)], ["Node", c.node]]),
        definitionList([["Unacked messages", formatCount(c.unacked)], ["Send buffer", formatBytes(c.pending_bytes)], ["Waiting for NATS", pluralize(c.pending_receipts, "frame")]]),
        definitionList([["From client", `${pluralize(c.frames_in, "frame")}, ${formatBytes(c.bytes_in)}`], ["To client", `${pluralize(c.frames_out, "frame")}, ${formatBytes(c.bytes_out)}`],
          ["Connection ID", c.id], ["Session header", c.client_id === c.id ? "" : c.client_id]])),
      h("h2", {}, "Subscriptions"), staticTable("Subscriptions", subscriptionColumns, c.subscriptions, "This connection has no subscriptions."));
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
