// The list of topics that have subscribers, and the detail view of one topic.
import { encodeName, fetchJSON } from "./api.js";
import { banner, card, emptyState, errorBanner, loadingSlot, page, silentNodesBanner, stats } from "./components.js";
import { connectionURL, loginName } from "./connections.js";
import { saveStateInURL, searchInput } from "./controls.js";
import { h, setText, slot, updateChildren } from "./dom.js";
import { formatAge, formatCount, formatMessageRate, pluralize } from "./format.js";
import { Grid, listState } from "./grid.js";
import { selectedHost } from "./host.js";
import { icon } from "./icons.js";
import { isTeamMember } from "./node.js";
import { startPolling } from "./poll.js";
import { publishButton } from "./publish.js";
import { table } from "./table.js";

const maxRows = 10_000,
  maxSubscribers = 500;

const incomingNote = "Only a topic with an ordinary subscriber is measured.";
const formatIncoming = (t) => (t.in_per_second === null ? "–" : formatMessageRate(t.in_per_second));

const columns = [
  { title: "Topic", key: "destination", ascending: true, isName: true, cell: (t) => t.destination },
  {
    title: "Subscribers",
    key: "subscribers",
    width: "6.5rem",
    number: true,
    tooltip: "Subscriptions on all nodes",
    cell: (t) => formatCount(t.subscribers),
  },
  {
    title: "In",
    key: "in",
    width: "5rem",
    number: true,
    tooltip: `Messages published per second, on all nodes. ${incomingNote}`,
    cell: formatIncoming,
  },
  {
    title: "Out",
    key: "out",
    width: "7rem",
    number: true,
    wideScreenOnly: true,
    tooltip: "Messages delivered per second, to all subscribers",
    cell: (t) => formatMessageRate(t.out_per_second),
  },
  {
    title: "Dropped",
    key: "dropped",
    width: "7rem",
    number: true,
    wideScreenOnly: true,
    tooltip: "Messages dropped because a subscriber was too slow",
    tone: (t) => t.dropped > 0 && "warning",
    cell: (t) => formatCount(t.dropped),
  },
];

// topicListView lists the topics. Its URL query has search, sort and reverse.
export function topicListView(query) {
  const state = listState(query, columns, "destination");
  const totalLabel = h("span", { class: "total", role: "status" }),
    banners = slot();
  let rows = [];
  const onQueryChange = () => {
    saveStateInURL("topics", state);
    grid.scrollToTop();
    polling.pollNow();
  };
  const grid = new Grid({
    label: "Topics",
    columns,
    state,
    onSort: onQueryChange,
    get: (i) => rows[i],
    href: (t) => `#/topics/${encodeName(t.channel)}`,
    empty: emptyState("topic", "No topics found", "A topic is listed only while it has subscribers."),
  });
  const polling = startPolling(
    3000,
    async (signal) => {
      const { search, sort } = state,
        response = await fetchJSON("topics", { query: { search, sort, host: selectedHost, limit: maxRows }, signal });
      if (search !== state.search || sort !== state.sort) return;
      rows = response.topics;
      setText(totalLabel, pluralize(response.total, "topic"));
      updateChildren(
        banners,
        silentNodesBanner(response.silent_nodes),
        response.total > maxRows &&
          banner(
            "info",
            "",
            `Only the first ${formatCount(maxRows)} topics are shown. Use the search to find the others.`,
          ),
      );
      grid.update(rows.length);
    },
    (err) => updateChildren(banners, errorBanner("The topics could not be loaded.", err)),
  );
  const element = page(
    { title: "Topics", subtitle: "Each message goes to all current subscribers.", actions: publishButton() },
    banners,
    card(
      {
        note: [
          searchInput("Search by destination", state.search, (text) => {
            state.search = text;
            onQueryChange();
          }),
          totalLabel,
        ],
      },
      grid.element,
    ),
  );
  return { element, dispose: polling.stop };
}

const subscriberColumns = (channel) => {
  const topicSubscriptions = (c) =>
    c.subscriptions.filter((s) => s.channel === channel && s.pattern.startsWith("events"));
  return [
    { title: "User", class: "name", cell: loginName },
    { title: "Client address", cell: (c) => c.remote_addr },
    { title: "Node", wideScreenOnly: true, cell: (c) => c.node },
    { title: "Connected for", number: true, wideScreenOnly: true, cell: (c) => formatAge(c.connected_at) },
    {
      title: "Dropped",
      number: true,
      cell: (c) => formatCount(topicSubscriptions(c).reduce((sum, s) => sum + s.dropped, 0)),
    },
  ];
};

const renderStats = (t) =>
  stats([
    { label: "Subscribers", value: formatCount(t.subscribers), detail: "on all nodes" },
    {
      label: "Incoming",
      value: formatIncoming(t),
      detail: t.in_per_second === null ? "needs an ordinary subscriber" : "messages published",
    },
    { label: "Outgoing", value: formatMessageRate(t.out_per_second), detail: "to all subscribers" },
    {
      label: "Dropped",
      value: formatCount(t.dropped),
      tone: t.dropped > 0 && "warning",
      detail: "for slow subscribers",
    },
  ]);

// topicView shows the rates and the subscribers of the topic with the given channel.
export function topicView(channel) {
  const destination = `/topic/${channel.replaceAll(".", "/")}`,
    content = loadingSlot();
  const polling = startPolling(
    3000,
    async (signal) => {
      // The search matches the destination as a client spelled it, which may have dots or slashes between the tokens.
      const search = channel.split(".").reduce((a, b) => (b.length > a.length ? b : a));
      const [{ connections, total, silent_nodes: silentNodes }, { topics }] = await Promise.all([
        isTeamMember()
          ? { silent_nodes: [] }
          : fetchJSON("connections", { query: { topic: channel, scope: "cluster", limit: maxSubscribers }, signal }),
        fetchJSON("topics", { query: { search, limit: maxRows }, signal }),
      ]);
      const topic = topics.find((t) => t.channel === channel);
      updateChildren(
        content,
        silentNodesBanner(silentNodes),
        topic && renderStats(topic),
        connections &&
          card(
            { title: "Subscribers", note: h("span", { class: "total" }, pluralize(total, "connection")) },
            table({
              label: "Subscribers",
              columns: subscriberColumns(channel),
              rows: connections,
              href: (c) => connectionURL(c.id),
              emptyText: "This topic has no subscribers.",
            }),
            total > maxSubscribers &&
              h("p", { class: "card-footer" }, `Only the ${formatCount(maxSubscribers)} oldest connections are shown.`),
          ),
      );
    },
    (err) => updateChildren(content, errorBanner("The subscribers could not be loaded.", err)),
  );
  const actions = [
    h("a", { class: "button", href: `#/tail?destination=${encodeName(destination)}` }, icon("tail"), "Live tail"),
    !/[*>]/.test(channel) && publishButton(destination),
  ];
  return { element: page({ title: channel, actions, back: ["#/topics", "Topics"] }, content), dispose: polling.stop };
}
