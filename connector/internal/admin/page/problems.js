// The overview's lists of problems: queues and subscriptions that need attention, recent ERROR frames, and
// compatibility warnings.
import { fetchJSON } from "./api.js";
import { card, withCode } from "./components.js";
import { button } from "./controls.js";
import { breakable, h, slot, updateChildren } from "./dom.js";
import { formatCount, formatTime } from "./format.js";
import { hostName, selectedHost } from "./host.js";
import { startPolling } from "./poll.js";
import { byUrgency, isFilling, queueBadge, queueURL } from "./queue_status.js";
import { subscriptionBadge, subscriptionURL } from "./subscriptions.js";
import { table } from "./table.js";

const maxRows = 5;

const attentionColumns = [
  { title: "Name", class: "wraps", cell: (item) => breakable(item.name) },
  { title: "Status", cell: (item) => item.badge },
  { title: "Messages", number: true, wideScreenOnly: true, cell: (item) => formatCount(item.messages) },
];

// totalNote gives the length of a list that is cut off after maxRows.
const totalNote = (total) => total > maxRows && h("span", { class: "muted" }, `${maxRows} of ${formatCount(total)}`);

// attentionCard lists the most urgent queues and subscriptions that have a warning, if there are any. It takes all
// queues, and the first page of the subscriptions with a warning.
export function attentionCard(queues = [], { subscriptions = [], total = 0 } = {}) {
  const title = "Needs attention",
    items = [
      ...queues
        .filter((q) => q.remark && ["", q.host || "/"].includes(selectedHost))
        .map((q) => ({
          ...q,
          badge: [queueBadge(q), isFilling(q) && h("span", { class: "muted" }, ` ${q.fill_limit}`)],
          href: queueURL(q.name),
        })),
      ...subscriptions.map((s) => ({ ...s, badge: subscriptionBadge(s), href: subscriptionURL(s) })),
    ].sort(byUrgency);
  const links = [
    h("a", { href: "#/queues?sort=remark" }, "All queues"),
    "·",
    h("a", { href: "#/subscriptions?sort=messages&state=detached" }, "All detached subscriptions"),
  ];
  return (
    items.length > 0 &&
    card(
      {
        title,
        class: "attention",
        note: totalNote(items.length - subscriptions.length + total),
        actions: items.length > maxRows && links,
      },
      table({ label: title, columns: attentionColumns, rows: items.slice(0, maxRows), href: (item) => item.href }),
    )
  );
}

// explainURL returns the link to the policy view that explains a denied action.
const explainURL = ({ username, roles = [], action, destination }) =>
  `#/policy?${new URLSearchParams({ identity: username, role: roles.join(" "), action, destination })}`;

const clientColumn = {
  title: "Client",
  class: "wraps",
  cell: (r) => h("span", { title: `Connected from ${r.remote_host} to node ${r.node}` }, r.username || r.remote_host),
};
const countColumns = [
  { title: "Count", number: true, cell: (r) => formatCount(r.count) },
  { title: "Last seen", number: true, wideScreenOnly: true, cell: (r) => formatTime(r.at) },
];

const clientErrorColumns = [
  clientColumn,
  { title: "Host", cell: hostName, isUsed: (r) => r.host },
  { title: "Error", class: "wraps", cell: (r) => [r.text, r.action && [" ", h("a", { href: explainURL(r) }, "Why?")]] },
  ...countColumns,
];

const compatibilityColumns = [
  clientColumn,
  { title: "Header", class: "wraps", cell: (w) => w.header || w.kind },
  { title: "Destination", class: "wraps", wideScreenOnly: true, cell: (w) => w.destination },
  { title: "Advice", class: "wraps advice", cell: (w) => withCode(w.advice) },
  ...countColumns,
];

// polledPanel shows the rows of the response from path in a card, refreshed every 5 s. rowsOf returns all rows, and
// summarize those that are shown until the user asks for the others. It returns { element, stop }.
function polledPanel(path, { title, class: className, columns, query, rowsOf, summarize }) {
  const element = slot();
  let showsAll = false;
  const draw = (rows) => {
    const summary = summarize(rows),
      moreCount = rows.length - summary.length;
    const toggleButton =
      moreCount > 0 &&
      button(showsAll ? "Show fewer" : `Show ${formatCount(moreCount)} more`, {
        class: "small",
        onclick: () => {
          showsAll = !showsAll;
          draw(rows);
        },
      });
    updateChildren(
      element,
      rows.length > 0 &&
        card(
          { title, class: className, actions: toggleButton },
          table({ label: title, columns, rows: showsAll ? rows : summary }),
        ),
    );
  };
  const { stop } = startPolling(
    5e3,
    async (signal) => draw(rowsOf(await fetchJSON(path, { query, signal }))),
    () => updateChildren(element),
  ); // The header reports a node that has a problem.
  return { element, stop };
}

// clientErrorsPanel shows the latest ERROR frames of the last hour.
export const clientErrorsPanel = () =>
  polledPanel("refusals", {
    title: "Recent client errors",
    columns: clientErrorColumns,
    query: { host: selectedHost },
    summarize: (rows) => rows.slice(0, maxRows),
    rowsOf: ({ refusals }) => refusals.filter((r) => Date.now() - Date.parse(r.at) < 3600e3),
  });

// compatibilityPanel shows the latest compatibility warning of each kind.
export const compatibilityPanel = () =>
  polledPanel("compatibility-warnings", {
    title: "Compatibility warnings",
    class: "compatibility",
    columns: compatibilityColumns,
    rowsOf: (response) => response.compatibility_warnings,
    summarize: (rows) =>
      rows.filter((w, i) => rows.findIndex((other) => other.kind === w.kind && other.advice === w.advice) === i),
  });
