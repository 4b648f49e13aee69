// Problems on any node: unavailable NATS servers, queues that need attention, recent ERROR frames, and compatibility
// warnings.
import { fetchJSON, encodeName } from "./api.js";
import { h, updateChildren } from "./dom.js";
import { formatTime, formatCount } from "./format.js";
import { staticTable } from "./grid.js";
import { startPolling } from "./poll.js";
import { sessionQueuesAlarm, urgency } from "./queue_status.js";

const maxRows = 5;

const queueColumns = [
  { title: "Queue", class: "wraps", cell: (q) => h("a", { href: `#/queues/${encodeName(q.name)}` }, q.name) },
  { title: "Warning", cell: (q) => h("span", { class: "error" }, q.remark) },
  { title: "Messages", number: true, cell: (q) => formatCount(q.messages) },
  { title: "Unacked", number: true, wideScreenOnly: true, cell: (q) => formatCount(q.unacked) },
];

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
  { title: "Error", class: "wraps", cell: (r) => r.action ? h("a", { href: explainURL(r) }, r.text) : r.text },
  ...countColumns,
];

const compatibilityColumns = [
  clientColumn,
  { title: "Header", class: "wraps", cell: (w) => w.header || w.kind },
  { title: "Destination", class: "wraps", wideScreenOnly: true, cell: (w) => w.destination },
  { title: "Advice", class: "wraps advice", cell: (w) => w.advice.split("`").map((text, i) => i % 2 ? h("code", {}, text) : text) },
  ...countColumns,
];

function renderQueueProblems({ queues, session_queues: sessionQueues, absent_servers: absentServers, offline_streams: offlineStreams }) {
  const problemQueues = queues.filter((q) => q.remark).sort((a, b) => urgency(b) - urgency(a) || b.messages - a.messages);
  return [
    absentServers.length > 0 && h("p", { class: "alarm" }, `Some queue replicas are offline because these NATS servers are unavailable: ${absentServers.join(", ")}.`),
    offlineStreams.length > 0 && h("p", { class: "alarm" }, `Queues that are offline and not listed: ${formatCount(offlineStreams.length)}.`),
    sessionQueuesAlarm(sessionQueues),
    problemQueues.length > 0 && h("div", {}, h("h2", {}, "Queues that need attention"), staticTable("Queues that need attention", queueColumns, problemQueues.slice(0, maxRows)),
      problemQueues.length > maxRows && h("p", { class: "empty" }, h("a", { href: "#/queues?sort=remark" }, `Show ${formatCount(problemQueues.length - maxRows)} more`))),
  ];
}

function renderClientErrors({ refusals }) {
  const recent = refusals.filter((r) => Date.now() - Date.parse(r.at) < 3600e3);
  return recent.length > 0 && h("div", {}, h("h2", {}, "Recent client errors"), staticTable("Recent client errors", clientErrorColumns, recent.slice(0, maxRows)));
}

// compatibilityPanel shows the latest compatibility warning of each kind. A button shows the others.
function compatibilityPanel() {
  const title = "Compatibility warnings";
  let warnings = [], showsAll = false;
  const toggle = () => {
    showsAll = !showsAll;
    updateChildren(panel.element, render());
    panel.element.querySelector("button")?.focus();
  };
  const render = () => {
    const latest = warnings.filter((w, i) => warnings.findIndex((other) => other.kind === w.kind && other.advice === w.advice) === i);
    const moreCount = warnings.length - latest.length;
    return warnings.length > 0 && h("div", { class: "compatibility" }, h("h2", {}, title), staticTable(title, compatibilityColumns, showsAll ? warnings : latest),
      moreCount > 0 && h("p", { class: "empty" }, h("button", { type: "button", onclick: toggle }, showsAll ? "Show fewer" : `Show ${formatCount(moreCount)} more`)));
  };
  const panel = polledPanel("compatibility-warnings", (response) => {
    warnings = response.compatibility_warnings;
    return render();
  });
  return panel;
}

// polledPanel returns an element that shows draw's rendering of the response from path, refreshed every 5 s.
function polledPanel(path, draw, renderError) {
  const element = h("div");
  const { stop } = startPolling(5e3, async (signal) => {
    try {
      updateChildren(element, draw(await fetchJSON(path, { signal })));
    } catch (err) {
      if (err.name === "AbortError") throw err;
      updateChildren(element, err.status === 503 && renderError?.(err)); // The status line reports other errors.
    }
  });
  return { element, stop };
}

// problemsPanel returns the problems section of the overview. It is empty while there are no problems.
export function problemsPanel() {
  const panels = [
    polledPanel("queues", renderQueueProblems, (err) => h("p", { class: "alarm" }, `Queue statistics are unavailable. Check that enough NATS servers are running. Error: ${err.message}`)),
    polledPanel("refusals", renderClientErrors),
    compatibilityPanel(),
  ];
  return { element: h("div", { class: "problems" }, panels.map((panel) => panel.element)), dispose: () => panels.forEach((panel) => panel.stop()) };
}
