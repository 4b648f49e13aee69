// The overview's lists of problems: queues and subscriptions that need attention, recent ERROR frames, and compatibility
// warnings.
import { fetchJSON } from "./api.js";
import { card, withCode } from "./components.js";
import { button } from "./controls.js";
import { breakable, h, slot, updateChildren } from "./dom.js";
import { formatTime, formatCount } from "./format.js";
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
  const title = "Needs attention", items = [
    ...queues.filter((q) => q.remark).map((q) => ({ ...q, badge: [queueBadge(q), isFilling(q) && h("span", { class: "muted" }, ` ${q.fill_limit}`)], href: queueURL(q.name) })),
    ...subscriptions.map((s) => ({ ...s, badge: subscriptionBadge(s), href: subscriptionURL(s) })),
  ].sort(byUrgency);
  const links = [h("a", { href: "#/queues?sort=remark" }, "All queues"), "·", h("a", { href: "#/subscriptions?sort=messages&state=detached" }, "All detached subscriptions")];
  return items.length > 0 && card({ title, class: "attention", note: totalNote(items.length - subscriptions.length + total), actions: items.length > maxRows && links },
    table({ label: title, columns: attentionColumns, rows: items.slice(0, maxRows), href: (item) => item.href }));
}

// explainURL returns the link to the policy view that explains a denied action.
const explainURL = ({ username, roles = [], action, destination }) =>
  `#/policy?${new URLSearchParams({ identity: username, role: roles.join(" "), action, destination })}`;

const clientColumn = { title: "Client", class: "wraps", cell: (r) => h("span", { title: `Connected from ${r.remote_host} to node ${r.node}` }, r.username || r.remote_host) };
const countColumns = [
  { title: "Count", number: true, cell: (r) => formatCount(r.count) },
  { title: "Last seen", number: true, wideScreenOnly: true, cell: (r) => formatTime(r.at) },
];

const clientErrorColumns = [
  clientColumn,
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

// polledPanel shows render's result for the response from path, refreshed every 5 s. It returns { element, stop }.
function polledPanel(path, render) {
  const element = slot();
  const { stop } = startPolling(5e3, async (signal) => updateChildren(element, render(await fetchJSON(path, { signal }))),
    () => updateChildren(element)); // The header reports a node that has a problem.
  return { element, stop };
}

// clientErrorsPanel shows the ERROR frames of the last hour.
export const clientErrorsPanel = () => polledPanel("refusals", ({ refusals }) => {
  const title = "Recent client errors", rows = refusals.filter((r) => Date.now() - Date.parse(r.at) < 3600e3);
  return rows.length > 0 && card({ title, note: totalNote(rows.length) }, table({ label: title, columns: clientErrorColumns, rows: rows.slice(0, maxRows) }));
});

// compatibilityPanel shows the latest compatibility warning of each kind. A button shows the others.
export function compatibilityPanel() {
  const title = "Compatibility warnings";
  let showsAll = false;
  const render = (response) => {
    const warnings = response.compatibility_warnings;
    const latest = warnings.filter((w, i) => warnings.findIndex((other) => other.kind === w.kind && other.advice === w.advice) === i);
    const moreCount = warnings.length - latest.length;
    const toggleButton = moreCount > 0 && button(showsAll ? "Show fewer" : `Show ${formatCount(moreCount)} more`, {
      class: "small", onclick: () => { showsAll = !showsAll; updateChildren(panel.element, render(response)); },
    });
    return warnings.length > 0 && card({ title, class: "compatibility", actions: toggleButton }, table({ label: title, columns: compatibilityColumns, rows: showsAll ? warnings : latest }));
  };
  const panel = polledPanel("compatibility-warnings", render);
  return panel;
}
