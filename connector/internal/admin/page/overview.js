// The overview: charts of the node's activity and details of its setup.
import { Charts } from "./chart.js";
import { buttonGroup, definitionList, h, setChildren } from "./dom.js";
import { formatCount, formatByteRate, formatBytes, formatMessageRate, formatLatency, formatAge } from "./format.js";
import { node, onNodeUpdate } from "./node.js";
import { problemsPanel } from "./problems.js";

const pointField = (name) => (point) => point[name];
const sampleField = (name) => (point) => point.sample[name];

const chartSpecs = [
  {
    title: "Message rates", format: formatMessageRate, formatAxis: formatCount, minRange: 4,
    series: [{ name: "in", colorClass: "in", value: pointField("messagesIn") }, { name: "out", colorClass: "out", value: pointField("messagesOut") }],
  },
  {
    title: "Data rates", format: formatByteRate, isBytes: true, minRange: 1024,
    series: [{ name: "in", colorClass: "in", value: pointField("bytesIn") }, { name: "out", colorClass: "out", value: pointField("bytesOut") }],
  },
  {
    title: "Connections", format: formatCount, integerOnly: true, limit: (overview) => overview?.max_connections,
    series: [{ colorClass: "plain", value: sampleField("connections") }],
  },
  {
    title: "Unacked messages", format: formatCount, integerOnly: true,
    series: [{ colorClass: "plain", value: sampleField("unacked") }],
  },
  {
    title: "Memory", format: formatBytes, isBytes: true, limit: (overview) => overview?.memory_limit,
    series: [{ colorClass: "plain", value: sampleField("memory_bytes") }],
  },
  {
    title: "NATS round-trip time", format: formatLatency, minRange: 1e-4, missingText: "no response",
    series: [{ colorClass: "plain", value: sampleField("nats_seconds") }],
    isGap: (point) => point.sample.nats_seconds === null,
  },
];

const timeSpans = [[10 * 60e3, "Last 10 minutes"], [60 * 60e3, "Last hour"]];
let timeSpan = timeSpans[0][0];

function renderNATSDetails(nats) {
  return definitionList([
    ["Mode", nats.mode],
    ["Version", nats.version || "not connected"],
    ["Server name", nats.server],
    ["Cluster", nats.cluster],
    ["Address", nats.address && nats.address.split(",").map((url) => h("div", {}, url))],
    ["Data directory", nats.store],
    ["Durability", nats.durability],
  ]);
}

function renderDetails(overview) {
  const transports = Object.entries(overview.transports).sort(([a], [b]) => a.localeCompare(b));
  return [
    h("div", {}, h("h2", {}, "Node"), definitionList([
      ["Name", overview.node], ["Version", overview.version], ["Uptime", formatAge(overview.started_at)], ["Authentication", overview.auth_mode === "none" ? "disabled" : overview.auth_mode],
      ["Subscriptions", formatCount(node.points.at(-1).sample.subscriptions)],
      ...transports.map(([name, n]) => [`Connections (${name})`, formatCount(n)]),
    ])),
    h("div", {}, h("h2", {}, "NATS"), renderNATSDetails(overview.nats)),
    h("div", {}, h("h2", {}, "Listeners"), definitionList(overview.listeners.map(({ name, address }) => [name, address]))),
  ];
}

// maxWarnings limits the number of node warnings on the page.
const maxWarnings = 10;

// overviewView shows failed checks, the node's warnings, current problems, the charts and the node's details.
export function overviewView() {
  const charts = new Charts(chartSpecs);
  const failedChecks = h("ul", { class: "failed-checks" });
  const details = h("div", { class: "columns" }), problems = problemsPanel();
  let detailsText = "", alarmsText = "";
  const draw = () => {
    const { overview, points } = node;
    if (!overview) return;
    charts.update(points, timeSpan, overview);
    const alarms = [
      ...overview.checks.filter((check) => !check.ok).map((check) => [check.name, check.reason]),
      ...overview.warnings.slice(0, maxWarnings).map((warning) => ["warning", warning.text]),
    ];
    if (overview.warnings.length > maxWarnings) alarms.push(["warning", `and ${overview.warnings.length - maxWarnings} more`]);
    if (alarms.join() !== alarmsText) setChildren(failedChecks, alarms.map(([name, text]) => h("li", { class: "alarm" }, h("b", {}, name), " ", text)));
    alarmsText = alarms.join();
    failedChecks.hidden = alarms.length === 0;
    const newDetails = renderDetails(overview);
    const newDetailsText = newDetails.map((element) => element.textContent).join();
    if (newDetailsText !== detailsText) setChildren(details, newDetails); // Redrawing would clear the text selection.
    detailsText = newDetailsText;
  };
  const element = h("section", {},
    h("div", { class: "bar" }, h("h1", {}, "Overview")), failedChecks, problems.element,
    h("div", { class: "bar" }, h("h2", {}, "Activity on this node"), charts.cursorLabel,
      buttonGroup("Chart time range", timeSpans, timeSpan, (value) => { timeSpan = value; draw(); })),
    charts.element, details);
  const disposers = [onNodeUpdate(draw), problems.dispose];
  return { element, dispose: () => disposers.forEach((dispose) => dispose()) };
}
