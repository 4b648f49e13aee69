// The list of durable subscriptions and virtual-topic queues.
import { encodeName, fetchJSON } from "./api.js";
import { badge, banner, card, emptyState, errorBanner, page, silentNodesBanner } from "./components.js";
import { buttonGroup, saveStateInURL, searchInput } from "./controls.js";
import { h, setText, slot, updateChildren } from "./dom.js";
import { formatAge, formatCount, pluralize } from "./format.js";
import { Grid, listState } from "./grid.js";
import { selectedHost } from "./host.js";
import { startPolling } from "./poll.js";

const maxRows = 10_000;

// subscriptionURL returns the link to a subscription's view.
export const subscriptionURL = (s) => `#/subscriptions/${encodeName(s.id)}`;

// subscriptionBadge renders a subscription's state. It is a warning if messages wait for a client that is not attached.
export const subscriptionBadge = (s) =>
  s.paused
    ? badge("warning", "Paused")
    : s.attached
      ? badge("ok", "Attached")
      : badge(s.remark ? "warning" : "neutral", "Detached");

// ownerName returns the user who created a subscription.
export const ownerName = (s) => (s.owner === "" || s.owner === "*" ? "(anonymous)" : s.owner);

// lastActive says how long ago the last delivery or ack was. A subscription with an attached client is active now.
export const lastActive = (s) => (s.attached ? "now" : `${formatAge(s.last_attached_at)} ago`);

const columns = [
  { title: "Name", key: "name", ascending: true, isName: true, cell: (s) => s.name },
  { title: "Status", width: "7rem", cell: subscriptionBadge },
  {
    title: "Type",
    width: "4.5rem",
    wideScreenOnly: true,
    tooltip: "A durable subscription, or the queue of a virtual topic",
    cell: (s) => (s.kind === "durable" ? "durable" : "queue"),
  },
  {
    title: "Destination",
    key: "destination",
    ascending: true,
    wideScreenOnly: true,
    isName: true,
    cell: (s) => s.destination,
  },
  {
    title: "Owner",
    key: "owner",
    ascending: true,
    width: "7.5rem",
    wideScreenOnly: true,
    isName: true,
    cell: ownerName,
  },
  {
    title: "Backlog",
    key: "messages",
    width: "5rem",
    number: true,
    tone: (s) => s.remark && "warning",
    cell: (s) => formatCount(s.messages),
  },
  {
    title: "Oldest",
    key: "oldest",
    width: "5.5rem",
    number: true,
    wideScreenOnly: true,
    tooltip: "Age of the oldest message",
    cell: (s) => (s.oldest_at ? formatAge(s.oldest_at) : ""),
  },
  {
    title: "Last active",
    key: "last_attached",
    width: "7.25rem",
    number: true,
    wideScreenOnly: true,
    cell: lastActive,
  },
];

// subscriptionListView lists the subscriptions. Its URL query has search, sort, reverse and state.
export function subscriptionListView(query) {
  const state = { ...listState(query, columns, "name"), state: query.get("state") ?? "" };
  const totalLabel = h("span", { class: "total", role: "status" }),
    banners = slot();
  let rows = [];
  const onQueryChange = () => {
    saveStateInURL("subscriptions", state);
    grid.scrollToTop();
    polling.pollNow();
  };
  const grid = new Grid({
    label: "Subscriptions",
    columns,
    state,
    onSort: onQueryChange,
    get: (i) => rows[i],
    href: subscriptionURL,
    empty: emptyState(
      "subscription",
      "No subscriptions found",
      "Ordinary subscriptions end with their connection, and are listed under Topics.",
    ),
  });
  const polling = startPolling(
    3000,
    async (signal) => {
      const requestedState = JSON.stringify(state);
      const response = await fetchJSON("subscriptions", {
        query: { search: state.search, sort: state.sort, state: state.state, host: selectedHost, limit: maxRows },
        signal,
      });
      if (requestedState !== JSON.stringify(state)) return;
      rows = response.subscriptions;
      setText(totalLabel, `${pluralize(response.total, "subscription")}, ${pluralize(response.messages, "message")}`);
      updateChildren(
        banners,
        silentNodesBanner(response.silent_nodes),
        response.offline > 0 &&
          banner(
            "failure",
            "Some subscriptions are offline.",
            `No server responds for ${pluralize(response.offline, "subscription")}. They are not listed.`,
          ),
        response.total > maxRows &&
          banner(
            "info",
            "",
            `Only the first ${formatCount(maxRows)} subscriptions are shown. Use the search to find the others.`,
          ),
      );
      grid.update(rows.length);
    },
    (err) => updateChildren(banners, errorBanner("The subscriptions could not be loaded.", err)),
  );
  const element = page(
    {
      title: "Subscriptions",
      subtitle: "Durable subscriptions and virtual-topic queues collect messages even while no client is attached.",
    },
    banners,
    card(
      {
        note: [
          searchInput("Search by name, owner or destination", state.search, (text) => {
            state.search = text;
            onQueryChange();
          }),
          totalLabel,
        ],
        actions: buttonGroup(
          "Status",
          [
            ["", "All"],
            ["attached", "Attached"],
            ["detached", "Detached"],
          ],
          state.state,
          (value) => {
            state.state = value;
            onQueryChange();
          },
        ),
      },
      grid.element,
    ),
  );
  return { element, dispose: polling.stop };
}
