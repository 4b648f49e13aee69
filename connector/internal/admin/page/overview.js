// The overview: headline numbers, charts, problems, and details of the node's setup.
import { fetchJSON } from "./api.js";
import { Charts, timeSpanButtons } from "./chart.js";
import { banner, card, definitionList, errorBanner, page, stats, withCode } from "./components.js";
import { h, slot, updateChildren } from "./dom.js";
import { formatAge, formatByteRate, formatBytes, formatCompact, formatCount, formatLatency, formatMessageRate, pluralize, toSentence } from "./format.js";
import { node, onNodeUpdate } from "./node.js";
import { startPolling } from "./poll.js";
import { clientErrorsPanel, compatibilityPanel, problemQueuesCard } from "./problems.js";
import { storageBanners } from "./queue_status.js";

const maxWarnings = 10;

const inAndOut = (inName, outName) => [{ name: "in", color: "blue", value: (point) => point[inName] }, { name: "out", color: "teal", value: (point) => point[outName] }];
const sampleSeries = (name) => [{ color: "blue", value: (point) => point.sample[name] }];

const mainCharts = [
  { title: "Unacked messages", format: formatCount, formatAxis: formatCompact, series: sampleSeries("unacked") },
  { title: "Message rates", scope: () => "this node", format: formatMessageRate, formatAxis: formatCompact, series: inAndOut("messagesIn", "messagesOut") },
];

const nodeCharts = [
  { title: "Connections", format: formatCount, formatAxis: formatCompact, limit: () => node.overview.max_connections, series: sampleSeries("connections") },
  { title: "Data rates", format: formatByteRate, formatAxis: formatBytes, isBytes: true, minRange: 1024, series: inAndOut("bytesIn", "bytesOut") },
  { title: "Memory", format: formatBytes, isBytes: true, limit: () => node.overview.memory_limit, series: sampleSeries("memory_bytes") },
  {
    title: "NATS round-trip time", format: formatLatency, minRange: 1e-4, missingText: "no response", series: sampleSeries("nats_seconds"),
    isOutage: (point) => point.sample.nats_seconds === null,
  },
];

function renderAlarms({ checks, warnings, not_ready: notReady }) {
  const moreCount = warnings.length - maxWarnings;
  return [
    checks.filter((check) => !check.ok && !notReady.includes(check.reason)).map((check) => banner("failure", `The ${check.name} check failed.`, toSentence(check.reason))),
    warnings.length > 0 && banner("warning", "", h("ul", {}, warnings.slice(0, maxWarnings).map((warning) => h("li", {}, withCode(toSentence(warning.text)))),
      moreCount > 0 && h("li", {}, `And ${formatCount(moreCount)} more.`))),
  ];
}

// renderStats shows the headline numbers. queueList is null while it is not available.
function renderStats(point, queueList) {
  const queues = queueList ? [...queueList.queues, queueList.session_queues].filter(Boolean) : [];
  const total = (name) => queueList ? formatCount(queues.reduce((sum, q) => sum + q[name], 0)) : "–";
  const rate = (value) => value === null ? "–" : formatMessageRate(value);
  return stats([
    { label: "Queued messages", value: total("messages"), detail: queueList ? `in ${pluralize(queueList.queues.length, "queue")}` : "", href: "#/queues?sort=messages" },
    { label: "Unacked", value: total("unacked"), detail: queueList ? `at ${total("consumers")} consumers` : "", href: "#/queues?sort=unacked" },
    { label: "Incoming", value: rate(point.messagesIn), detail: "on this node" },
    { label: "Outgoing", value: rate(point.messagesOut), detail: "on this node" },
    { label: "Connections", value: formatCount(point.sample.connections), detail: "on this node", href: "#/connections" },
  ]);
}

function renderDetails(overview, point) {
  const { nats } = overview, transports = Object.entries(overview.transports).sort(([a], [b]) => a.localeCompare(b));
  return [
    card({ title: "Node" }, definitionList([
      ["Name", overview.node], ["Version", overview.version], ["Uptime", formatAge(overview.started_at)],
      ["Authentication", overview.auth_mode === "none" ? "disabled" : overview.auth_mode], ["Subscriptions", formatCount(point.sample.subscriptions)],
      ...transports.map(([name, n]) => [`Connections (${name})`, formatCount(n)]),
    ])),
    card({ title: "NATS" }, definitionList([
      ["Mode", nats.mode], ["Version", nats.version || "not connected"], ["Server name", nats.server], ["Cluster", nats.cluster],
      ["Address", nats.address && nats.address.split(",").map((url) => h("div", {}, url))], ["Data directory", nats.store], ["Durability", nats.durability],
    ])),
    card({ title: "Listeners" }, definitionList(overview.listeners.map(({ name, address }) => [name, address]))),
  ];
}

// overviewView shows the state of the broker, with the most urgent information first.
export function overviewView() {
  const charts = new Charts(mainCharts, 190), smallCharts = new Charts(nodeCharts, 130);
  const summary = slot(), problemQueues = slot(), details = h("div", { class: "columns" }), clientErrors = clientErrorsPanel(), compatibility = compatibilityPanel();
  let queueList = null, queueError = null;
  const draw = () => {
    const { overview, points } = node;
    if (!overview) return;
    // While the node itself has failed, the banner above the view explains why the queues are missing.
    const showsQueueError = queueError && !overview.not_ready && !node.pollError;
    updateChildren(summary, renderAlarms(overview), queueList && storageBanners(queueList),
      showsQueueError && errorBanner("Queue statistics are not available.", queueError), renderStats(points.at(-1), queueList));
    updateChildren(problemQueues, queueList && problemQueuesCard(queueList.queues));
    updateChildren(details, renderDetails(overview, points.at(-1)));
    charts.update(points);
    smallCharts.update(points);
  };
  const setQueues = (list, err) => {
    [queueList, queueError] = [list, err];
    draw();
  };
  const polling = startPolling(5e3, async (signal) => setQueues(await fetchJSON("queues", { signal }), null), (err) => setQueues(null, err));
  const element = page({ title: "Overview", actions: timeSpanButtons(draw) },
    summary, charts.element, h("div", { class: "columns wide problems" }, problemQueues, clientErrors.element), compatibility.element,
    h("div", { class: "section-header" }, h("h2", {}, "This node")), smallCharts.element, details);
  const disposers = [onNodeUpdate(draw), polling.stop, clientErrors.stop, compatibility.stop];
  return { element, dispose: () => disposers.forEach((dispose) => dispose()) };
}
