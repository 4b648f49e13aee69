// The connection list and the detail view of one connection.
import { encodeName, fetchJSON } from "./api.js";
import {
  banner,
  card,
  definitionList,
  emptyState,
  errorBanner,
  loadingSlot,
  page,
  silentNodesBanner,
  stats,
} from "./components.js";
import { button, checkbox, saveStateInURL, searchInput } from "./controls.js";
import { openDialog } from "./dialog.js";
import { h, setChildren, setText, slot, updateChildren } from "./dom.js";
import { formatAge, formatByteRate, formatBytes, formatCount, formatTime, pluralize } from "./format.js";
import { Grid, listState } from "./grid.js";
import { hostName, selectedHost } from "./host.js";
import { startPolling } from "./poll.js";
import { queueURL } from "./queue_status.js";
import { table } from "./table.js";

const pageSize = 100,
  maxRows = 10_000;

// loginName returns the user of a connection or a consumer.
export const loginName = (c) => c.username || "(anonymous)";

// connectionURL returns the link to a connection's view.
export const connectionURL = (id) => `#/connections/${encodeName(id)}`;

const minRateIntervalMs = 1000;

// withRates adds byte rates to a connection, measured since the same connection was loaded before. previous may be
// undefined, and the rates are then missing.
function withRates(c, previous) {
  const loadedAt = performance.now(),
    elapsedMs = loadedAt - previous?.loadedAt;
  if (elapsedMs < minRateIntervalMs) return previous;
  const rate = (name) => previous && formatByteRate(((c[name] - previous[name]) * 1000) / elapsedMs);
  return { ...c, loadedAt, inRate: rate("bytes_in"), outRate: rate("bytes_out") };
}

const overflowText = (c) => (c.overflow_bytes ? `${formatBytes(c.overflow_bytes)} on disk` : "");

const columns = (showNode) =>
  [
    {
      title: "User",
      key: "username",
      ascending: true,
      cell: loginName,
      detail: (c) => [
        h("small", { class: "narrow-screen-only" }, c.remote_addr),
        h(
          "small",
          { class: "wide-screen-only", title: c.connect_client_id && `Client ID: ${c.connect_client_id}` },
          [c.host && `@${c.host}`, c.connect_client_id].filter(Boolean).join(" · "),
        ),
      ],
    },
    { title: "Client address", width: "9.5rem", wideScreenOnly: true, cell: (c) => c.remote_addr },
    {
      title: "Protocol",
      width: "4.75rem",
      wideScreenOnly: true,
      tooltip: "Transport, and the STOMP version or NATS",
      cell: (c) => `${c.transport} ${c.version}`,
    },
    showNode && {
      title: "Node",
      key: "node",
      ascending: true,
      width: "5.5rem",
      wideScreenOnly: true,
      isName: true,
      cell: (c) => c.node,
    },
    {
      title: "Age",
      key: "connected_at",
      width: "5.25rem",
      number: true,
      wideScreenOnly: true,
      tooltip: "Time since the client connected",
      cell: (c) => formatAge(c.connected_at),
    },
    {
      title: "Subscriptions",
      width: "6.25rem",
      number: true,
      wideScreenOnly: true,
      cell: (c) => formatCount(c.subscriptions.length),
    },
    {
      title: "Unacked",
      key: "unacked",
      width: "5.25rem",
      number: true,
      tooltip: "Messages that the client has not acknowledged",
      cell: (c) => formatCount(c.unacked),
    },
    {
      title: "Send buffer",
      key: "pending_bytes",
      width: "6.25rem",
      number: true,
      tooltip: "Bytes waiting to be sent to the client, in memory and on disk",
      cell: (c) => formatBytes(c.pending_bytes + c.overflow_bytes),
      detail: (c) => h("small", {}, overflowText(c)),
    },
    {
      title: "From client",
      key: "bytes_in",
      width: "6rem",
      number: true,
      wideScreenOnly: true,
      tooltip: "Total bytes received from the client, and the current rate",
      cell: (c) => formatBytes(c.bytes_in),
      detail: (c) => h("small", {}, c.inRate),
    },
    {
      title: "To client",
      key: "bytes_out",
      width: "5.5rem",
      number: true,
      wideScreenOnly: true,
      tooltip: "Total bytes sent to the client, and the current rate",
      cell: (c) => formatBytes(c.bytes_out),
      detail: (c) => h("small", {}, c.outRate),
    },
  ].filter(Boolean);

// connectionListView lists the connections, loading pages as they scroll into view. Its URL query has search, sort,
// reverse and scope.
export function connectionListView(query) {
  const state = { ...listState(query, columns(true), "connected_at"), scope: query.get("scope") ?? "cluster" };
  const totalLabel = h("span", { class: "total", role: "status" }),
    banners = slot(),
    gridContainer = slot(),
    loadingPages = new Set();
  let pages = new Map(),
    visibleRange = [0, 0],
    generation = 0,
    grid;

  const showError = (err) => updateChildren(banners, errorBanner("The connections could not be loaded.", err));
  const loadPage = async (index, signal) => {
    const requestGeneration = generation,
      { search, sort } = state,
      scope = state.scope === "cluster" ? "cluster" : "";
    const {
      connections,
      total,
      silent_nodes: silentNodes,
    } = await fetchJSON("connections", {
      query: { search, sort, scope, host: selectedHost, offset: index * pageSize, limit: pageSize },
      signal,
    });
    if (requestGeneration !== generation) return;
    const previousByID = new Map([...pages.values()].flat().map((c) => [c.id, c]));
    pages.set(
      index,
      connections.map((c) => withRates(c, previousByID.get(c.id))),
    );
    setText(totalLabel, pluralize(total, "connection"));
    updateChildren(
      banners,
      silentNodesBanner(silentNodes),
      total > maxRows &&
        banner(
          "info",
          "",
          `Only the first ${formatCount(maxRows)} connections are shown. Use the search to find the others.`,
        ),
    );
    grid.update(Math.min(total, maxRows));
  };
  const loadRange = (first, last) => {
    visibleRange = [first, last];
    for (let index = Math.floor(first / pageSize); index * pageSize < last; index++) {
      if (pages.has(index) || loadingPages.has(index)) continue;
      loadingPages.add(index);
      loadPage(index)
        .catch(showError)
        .finally(() => loadingPages.delete(index));
    }
  };
  const createGrid = () => {
    grid = new Grid({
      label: "Connections",
      columns: columns(state.scope === "cluster"),
      state,
      onSort: resetList,
      onRange: loadRange,
      get: (i) => pages.get(Math.floor(i / pageSize))?.[i % pageSize],
      href: (c) => connectionURL(c.id),
      empty: emptyState(
        "connection",
        "No connections found",
        "STOMP clients are listed here while they are connected.",
      ),
    });
    setChildren(gridContainer, grid.element);
  };
  // refresh reloads the visible pages and discards the others.
  const refresh = async (signal) => {
    const first = Math.floor(visibleRange[0] / pageSize),
      last = Math.floor(Math.max(visibleRange[1] - 1, 0) / pageSize);
    for (const index of pages.keys()) if (index < first || index > last) pages.delete(index);
    for (let index = first; index <= last; index++) await loadPage(index, signal);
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
  const polling = startPolling(3000, refresh, showError);
  const element = page(
    {
      title: "Connections",
      subtitle: "Sort by Unacked to find stuck consumers, or by Send buffer to find slow subscribers.",
    },
    banners,
    card(
      {
        note: [
          searchInput("Search by user, address, ID or destination", state.search, (text) => {
            state.search = text;
            resetList();
          }),
          totalLabel,
        ],
        actions: checkbox("All nodes", state.scope === "cluster", (isChecked) => {
          state.scope = isChecked ? "cluster" : "node";
          createGrid();
          resetList();
        }),
      },
      gridContainer,
    ),
  );
  return { element, dispose: polling.stop };
}

// destinationURL returns the link to the source of a subscription's messages, if that source has a view.
function destinationURL(s) {
  if (s.durable_id) return `#/subscriptions/${encodeName(s.durable_id)}`;
  if (s.pattern === "queues") return queueURL(s.channel);
  return s.pattern.startsWith("events") && `#/topics/${encodeName(s.channel)}`;
}

const subscriptionColumns = [
  {
    title: "Destination",
    class: "wraps",
    cell: (s) => (destinationURL(s) ? h("a", { href: destinationURL(s) }, s.filter) : s.filter),
  },
  { title: "ID", class: "name", wideScreenOnly: true, cell: (s) => s.id },
  { title: "Ack mode", wideScreenOnly: true, cell: (s) => (s.browser ? "queue browser" : s.ack) },
  {
    title: "Selector",
    class: "selector",
    cell: (s) => s.selector && h("code", {}, s.selector),
    isUsed: (s) => s.selector,
  },
  { title: "Unacked", number: true, cell: (s) => formatCount(s.unacked) },
  { title: "On disk", number: true, cell: (s) => formatBytes(s.overflow_bytes), isUsed: (s) => s.overflow_bytes },
  { title: "Dropped", number: true, cell: (s) => formatCount(s.dropped) },
];

const closeConnection = (id, onChange) =>
  openDialog({
    title: "Close this connection?",
    action: "Close connection",
    isDestructive: true,
    text: "The client will receive an ERROR frame and be disconnected. Its unacknowledged messages will be requeued immediately.",
    run: async () => {
      await fetchJSON(`connections/${encodeName(id)}`, { method: "DELETE" });
      onChange();
      return "The connection was closed.";
    },
  });

const renderConnection = (c) => [
  stats([
    { label: "Connected for", value: formatAge(c.connected_at) },
    { label: "Unacked", value: formatCount(c.unacked) },
    { label: "Send buffer", value: formatBytes(c.pending_bytes + c.overflow_bytes), detail: overflowText(c) },
    {
      label: "From client",
      value: formatBytes(c.bytes_in),
      detail: [c.inRate && `${c.inRate}, `, pluralize(c.frames_in, "frame")],
    },
    {
      label: "To client",
      value: formatBytes(c.bytes_out),
      detail: [c.outRate && `${c.outRate}, `, pluralize(c.frames_out, "frame")],
    },
  ]),
  card(
    { title: "Subscriptions" },
    table({
      label: "Subscriptions",
      columns: subscriptionColumns,
      rows: c.subscriptions,
      emptyText: "This connection has no subscriptions.",
    }),
  ),
  h(
    "div",
    { class: "columns" },
    card(
      { title: "Client" },
      definitionList([
        ["Client ID", c.connect_client_id],
        ["Address", c.remote_addr],
        ["Protocol", `${c.transport}, ${c.version === "nats" ? "NATS" : `STOMP ${c.version}`}`],
        ["Connected at", formatTime(c.connected_at, "date")],
      ]),
    ),
    card(
      { title: "Session" },
      definitionList([
        ["Node", c.node],
        ["Virtual host", hostName(c)],
        ["Connection ID", c.id],
        ["Session header", c.client_id === c.id ? "" : c.client_id],
        ["Waiting for NATS", pluralize(c.pending_receipts, "frame")],
      ]),
    ),
  ),
];

// connectionView shows one connection and lets the user close it.
export function connectionView(id) {
  const title = h("span", {}, "Connection"),
    actions = slot(),
    content = loadingSlot();
  let c;
  const polling = startPolling(
    3000,
    async (signal) => {
      const {
        connections: [latest],
      } = await fetchJSON("connections", { query: { id, scope: "cluster" }, signal });
      c = latest && withRates(latest, c);
      if (c) setText(title, c.connect_client_id ? `${loginName(c)} (${c.connect_client_id})` : loginName(c));
      updateChildren(
        actions,
        c &&
          button("Close connection", {
            class: "danger needs-write",
            onclick: () => closeConnection(id, polling.pollNow),
          }),
      );
      updateChildren(
        content,
        c ? renderConnection(c) : h("div", { class: "card" }, emptyState("connection", "This connection is closed")),
      );
    },
    (err) => updateChildren(content, errorBanner("The connection could not be loaded.", err)),
  );
  return { element: page({ title, actions, back: ["#/connections", "Connections"] }, content), dispose: polling.stop };
}
