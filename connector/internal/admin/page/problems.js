// Problems on any node: unavailable NATS servers, queues that need attention, and recent ERROR frames.
import { fetchJSON, encodeName } from "./api.js";
import { h, updateChildren } from "./dom.js";
import { formatTime, formatCount } from "./format.js";
import { staticTable } from "./grid.js";
import { startPolling } from "./poll.js";
import { urgency } from "./queue_status.js";

const maxRows = 5;

const queueColumns = [
  { title: "Queue", class: "wraps", cell: (q) => h("a", { href: `#/queues/${encodeName(q.name)}` }, q.name) },
  { title: "Remark", cell: (q) => h("span", { class: "trouble" }, q.remark) },
  { title: "Messages", number: true, cell: (q) => formatCount(q.messages) },
  { title: "Held", number: true, wide: true, cell: (q) => formatCount(q.unacked) },
];

// explainURL returns the link to the policy view that explains a denied action.
const explainURL = ({ username, roles = [], action, destination }) =>
  `#/policy?${new URLSearchParams({ identity: username, role: roles.join(" "), action, destination })}`;

const refusalColumns = [
  { title: "Client", class: "wraps", cell: (r) => h("span", { title: `From ${r.remote_host}, on ${r.node}` }, r.username || r.remote_host) },
  { title: "Error", class: "wraps", cell: (r) => r.action ? h("a", { href: explainURL(r) }, r.text) : r.text },
  { title: "Times", number: true, cell: (r) => formatCount(r.count) },
  { title: "Last at", number: true, wide: true, cell: (r) => formatTime(r.at) },
];

function renderQueueProblems({ queues, absent_servers: absent }) {
  const flagged = queues.filter((q) => q.remark).sort((a, b) => urgency(b) - urgency(a) || b.messages - a.messages);
  return [
    absent.length > 0 && h("p", { class: "alarm" }, `NATS server ${absent.join(", ")} is absent: queues have fewer copies than they should.`),
    flagged.length > 0 && h("div", {}, h("h2", {}, "Queues to look at"), staticTable("Queues to look at", queueColumns, flagged.slice(0, maxRows)),
      flagged.length > maxRows && h("p", { class: "empty" }, h("a", { href: "#/queues?sort=remark" }, `${formatCount(flagged.length - maxRows)} more`))),
  ];
}

function renderRefusals({ refusals }) {
  const recent = refusals.filter((r) => Date.now() - Date.parse(r.at) < 3600e3);
  return recent.length > 0 && h("div", {}, h("h2", {}, "Last errors of clients"), staticTable("Last errors", refusalColumns, recent.slice(0, maxRows)));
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
  const parts = [
    polledPanel("queues", renderQueueProblems, (err) => h("p", { class: "alarm" }, `NATS does not tell what queues hold. Are enough of its servers up? (${err.message})`)),
    polledPanel("refusals", renderRefusals),
  ];
  return { element: h("div", { class: "look" }, parts.map((part) => part.element)), dispose: () => parts.forEach((part) => part.stop()) };
}
