// The overview: headline numbers, charts, problems, and details of the node's setup.
import { fetchJSON } from "./api.js";
import { Charts, inAndOut, timeSpanButtons } from "./chart.js";
import { badge, banner, card, definitionList, errorBanner, page, stats, withCode } from "./components.js";
import { h, slot, updateChildren } from "./dom.js";
import {
  formatAge,
  formatByteRate,
  formatBytes,
  formatCompact,
  formatCount,
  formatLatency,
  formatMessageRate,
  pluralize,
  toSentence,
} from "./format.js";
import { nodeHealth } from "./health.js";
import { selectedHost } from "./host.js";
import { node, onNodeUpdate } from "./node.js";
import { nodeCountStat, nodeTotal } from "./nodes.js";
import { startPolling } from "./poll.js";
import { attentionCard, clientErrorsPanel, compatibilityPanel } from "./problems.js";
import { publishButton } from "./publish.js";
import { isDeadLetterQueue } from "./queue_actions.js";
import { storageBanners } from "./queue_status.js";

const maxWarnings = 10;

const sampleSeries = (name) => [{ color: "blue", value: (point) => point.sample[name] }];

const mainCharts = [
  {
    title: "Backlog",
    scope: () => "all queues",
    format: formatCount,
    formatAxis: formatCompact,
    series: [
      { name: "queued", color: "blue", value: (point) => point.messages },
      { name: "dead letters", color: "warning", value: (point) => point.dead_letters },
    ],
  },
  {
    title: "Message rates",
    scope: () => (node.overview.quorum ? "all nodes" : "this node"),
    format: formatMessageRate,
    formatAxis: formatCompact,
    series: inAndOut("in_per_second", "out_per_second"),
  },
];

const nodeCharts = [
  {
    title: "Connections",
    format: formatCount,
    formatAxis: formatCompact,
    limit: () => node.overview.max_connections,
    series: sampleSeries("connections"),
  },
  {
    title: "Data rates",
    format: formatByteRate,
    formatAxis: formatBytes,
    isBytes: true,
    minRange: 1024,
    series: inAndOut("bytesIn", "bytesOut"),
  },
  {
    title: "Memory",
    format: formatBytes,
    isBytes: true,
    limit: () => node.overview.memory_limit,
    series: sampleSeries("memory_bytes"),
  },
  {
    title: "NATS round-trip time",
    format: formatLatency,
    minRange: 1e-4,
    missingText: "no response",
    series: sampleSeries("nats_seconds"),
    isOutage: (point) => point.sample.nats_seconds === null,
  },
];

// ratePoints returns the points of the chart of message rates. Only an embedded cluster has a history of all nodes.
const ratePoints = () => (node.overview.quorum ? node.clusterPoints : node.points);

// backlogPoints returns the history of the backlog. It ends with the latest list of queues, like the headline numbers.
function backlogPoints(queueList) {
  if (!queueList || queueList.offline_streams.length > 0) return node.backlog;
  const time = node.points.at(-1).time,
    total = (isDead) =>
      queueList.queues.reduce((sum, q) => (isDeadLetterQueue(q) === isDead ? sum + q.messages : sum), 0);
  return [
    ...node.backlog.filter((point) => point.time < time),
    { time, messages: total(false), dead_letters: total(true) },
  ];
}

// renderStorageBanners omits the servers that a warning already reports as down.
function renderStorageBanners(queueList, { warnings }) {
  const isReported = (name) => warnings.some((warning) => warning.kind === "missing_node" && warning.key === name);
  return storageBanners({ ...queueList, absent_servers: queueList.absent_servers.filter((name) => !isReported(name)) });
}

function renderWarnings(overview) {
  // It has its own banner above the view.
  const warnings = overview.warnings.filter((warning) => warning.kind !== "no_quorum");
  const moreCount = warnings.length - maxWarnings;
  return (
    warnings.length > 0 &&
    banner(
      "warning",
      "",
      h(
        "ul",
        {},
        warnings.slice(0, maxWarnings).map((warning) => h("li", {}, withCode(toSentence(warning.text)))),
        moreCount > 0 && h("li", {}, `And ${formatCount(moreCount)} more.`),
      ),
    )
  );
}

// renderStats shows the headline numbers. Each list is undefined while it is not available.
function renderStats(point, { queues: queueList, nodes: nodeList }) {
  const all = queueList?.queues ?? [],
    queues = all.filter((q) => !isDeadLetterQueue(q)),
    deadLetterQueues = all.filter((q) => isDeadLetterQueue(q) && q.messages > 0);
  const total = (list, name) => (queueList ? formatCount(list.reduce((sum, q) => sum + q[name], 0)) : "–");
  // The rates are the latest point of their chart, unless that chart omits the other nodes on an external NATS server.
  const rate = (name) => {
    const value = nodeList?.nodes.length > 1 && !nodeList.quorum ? nodeTotal(nodeList, (n) => n[name]) : point?.[name];
    return nodeList && Number.isFinite(value) ? formatMessageRate(value) : "–";
  };
  const scope = nodeList?.nodes.length > 1 ? "on all nodes" : "on this node";
  return stats([
    {
      label: "Queued messages",
      value: total(queues, "messages"),
      detail: queueList && `${total(queues, "unacked")} unacked`,
      href: "#/queues?sort=messages",
    },
    {
      label: "Dead letters",
      value: total(deadLetterQueues, "messages"),
      tone: deadLetterQueues.length > 0 && "warning",
      href: "#/queues?sort=dead",
      detail: queueList && `in ${pluralize(deadLetterQueues.length, "queue")}`,
    },
    { label: "Incoming", value: rate("in_per_second"), detail: scope },
    { label: "Outgoing", value: rate("out_per_second"), detail: scope },
    {
      label: "Connections",
      value: nodeList ? formatCount(nodeTotal(nodeList, (n) => n.connections)) : "–",
      detail: scope,
      href: "#/connections",
    },
    { label: "Nodes up", value: "–", ...(nodeList && nodeCountStat(nodeList)), href: "#/nodes" },
  ]);
}

function renderDetails(overview, point) {
  const { nats } = overview,
    transports = Object.entries(overview.transports).sort(([a], [b]) => a.localeCompare(b));
  return [
    card(
      { title: "Node" },
      definitionList([
        ["Name", overview.node],
        ["Version", overview.version],
        ["Uptime", formatAge(overview.started_at)],
        ["Authentication", overview.auth_mode === "none" ? "disabled" : overview.auth_mode],
        ["Subscriptions", formatCount(point.sample.subscriptions)],
        ["Unacked messages", formatCount(point.sample.unacked)],
        ...transports.map(([name, n]) => [`Connections (${name})`, formatCount(n)]),
      ]),
    ),
    card(
      { title: "NATS" },
      definitionList([
        ["Mode", nats.mode],
        ["Version", nats.version || "not connected"],
        ["Server name", nats.server],
        ["Cluster", nats.cluster],
        ["Address", nats.address ? nats.address.split(",").map((url) => h("div", {}, url)) : ""],
        ["Data directory", nats.store],
        ["Durability", nats.durability],
      ]),
    ),
    card(
      { title: "Listeners" },
      definitionList([
        ...overview.listeners.map(({ name, address }) => [name, address]),
        ...overview.warnings
          .filter(({ kind }) => kind === "failed_listener")
          .map(({ key }) => [key, badge("warning", "Failed to start")]),
      ]),
    ),
  ];
}

// overviewView shows the state of the broker, with the most urgent information first.
export function overviewView() {
  const charts = new Charts(mainCharts, 190),
    smallCharts = new Charts(nodeCharts, 130),
    clientErrors = clientErrorsPanel(),
    compatibility = compatibilityPanel();
  const summary = slot(),
    attention = slot(),
    details = h("div", { class: "columns" });
  const lists = {},
    errors = {}; // The latest response or error of each polled API path.
  const draw = () => {
    const { overview, points } = node;
    if (!overview) return;
    // During an outage, the banner above the view already explains why the queues are missing.
    const queueError = !nodeHealth().explanation && errors.queues;
    updateChildren(
      summary,
      renderWarnings(overview),
      lists.queues && renderStorageBanners(lists.queues, overview),
      queueError && errorBanner("Queue statistics are not available.", queueError),
      renderStats(ratePoints().at(-1), lists),
    );
    updateChildren(attention, attentionCard(lists.queues?.queues, lists.subscriptions));
    updateChildren(details, renderDetails(overview, points.at(-1)));
    charts.update(backlogPoints(lists.queues), ratePoints());
    smallCharts.update(points);
  };
  const pollList = (path, intervalMs, query) => {
    const store = (list, err) => {
      [lists[path], errors[path]] = [list, err];
      draw();
    };
    return startPolling(
      intervalMs,
      async (signal) => store(await fetchJSON(path, { query, signal })),
      (err) => store(undefined, err),
    ).stop;
  };
  const element = page(
    { title: "Overview", actions: [timeSpanButtons(draw), publishButton()] },
    summary,
    charts.element,
    h("div", { class: "columns wide problems" }, attention, clientErrors.element),
    compatibility.element,
    h("h2", { class: "section-title" }, "This node"),
    smallCharts.element,
    details,
  );
  const disposers = [
    pollList("queues", 5e3),
    pollList("nodes", 5e3),
    pollList("subscriptions", 15e3, { state: "warning", host: selectedHost, sort: "messages", limit: 10 }),
    onNodeUpdate(draw),
    clientErrors.stop,
    compatibility.stop,
  ];
  const dispose = () => {
    for (const stop of disposers) stop();
  };
  return { element, dispose };
}
