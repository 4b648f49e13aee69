// The view of all nodes, with their disks and replicas.
import { encodeName, fetchJSON } from "./api.js";
import {
  badge,
  banner,
  card,
  definitionList,
  errorBanner,
  loadingSlot,
  meter,
  page,
  stats,
  withCode,
} from "./components.js";
import { button } from "./controls.js";
import { openDialog } from "./dialog.js";
import { h, slot, updateChildren } from "./dom.js";
import { formatAge, formatBytes, formatCount, formatMessageRate, formatTime, pluralize, toSentence } from "./format.js";
import { startPolling } from "./poll.js";

const modeDescriptions = {
  single: "This node runs on its own, with an embedded NATS server.",
  cluster: "The nodes form a cluster and replicate each other's messages.",
  external: "The nodes store their messages on an external NATS server.",
};

const stateBadges = {
  up: ["ok", "Up"],
  catching_up: ["warning", "Catching up"],
  draining: ["warning", "Draining"],
  not_member: ["warning", "Not a member"],
  down: ["failure", "Down"],
};

const quorumStates = { ok: ["ok", "Yes"], electing: ["warning", "Electing"], lost: ["failure", "Lost"] };

const isUp = (n) => n.state !== "down";

// nodeTotal sums a value over the nodes.
export const nodeTotal = ({ nodes }, value) => nodes.reduce((sum, n) => sum + (value(n) ?? 0), 0);

// nodeCountStat returns the headline number for the nodes that are up.
export function nodeCountStat({ nodes, quorum }) {
  const upCount = nodes.filter(isUp).length,
    downCount = nodes.length - upCount;
  const tone = quorum?.state === "lost" ? "failure" : downCount > 0 && "warning";
  return {
    label: "Nodes up",
    value: `${upCount} of ${nodes.length}`,
    tone,
    detail: tone === "failure" ? "no quorum" : downCount > 0 ? `${downCount} down` : "none down",
  };
}

// resilienceStat says how many streams have stopped, or else how many failures they all survive.
function resilienceStat({ stopped, failures_survived: spareCount }) {
  if (stopped?.length > 0)
    return {
      label: "Stopped",
      value: pluralize(stopped.length, "stream"),
      tone: "failure",
      detail: "without a leader",
    };
  return {
    label: "Every queue survives",
    value: pluralize(spareCount, "failure"),
    tone: spareCount === 0 && "warning",
    detail: "of any nodes",
  };
}

function renderStats(list) {
  const { quorum } = list,
    [tone, value] = quorumStates[quorum?.state] ?? [];
  return stats([
    nodeCountStat(list),
    quorum && { label: "Quorum", value, tone, detail: `needs ${pluralize(quorum.needed, "node")}` },
    quorum && resilienceStat(quorum),
    { label: "Connections", value: formatCount(nodeTotal(list, (n) => n.connections)), detail: "on all nodes" },
    list.mode !== "external" && {
      label: "Stored data",
      value: formatBytes(nodeTotal(list, (n) => n.disk?.used_bytes)),
      detail: quorum ? "including replicas" : "in all streams",
    },
  ]);
}

function renderDisk({ free_bytes: free, total_bytes: total }) {
  const usedFraction = 1 - free / total;
  return h(
    "div",
    { class: "gauge" },
    h(
      "p",
      {},
      h("span", { class: "muted" }, "Disk"),
      h("span", {}, h("b", {}, formatBytes(free)), " free", total > 0 && ` of ${formatBytes(total)}`),
    ),
    total > 0 && meter(usedFraction, usedFraction > 0.9 ? "warning" : "blue"),
  );
}

function renderReplicas({ streams, not_current: behindCount }, quorum) {
  if (quorum.state === "lost") {
    return h(
      "div",
      { class: "gauge" },
      h(
        "p",
        {},
        h("span", { class: "muted" }, "Replicas"),
        h("span", {}, h("b", {}, formatCount(streams)), " without a quorum"),
      ),
      meter(1, "failure"),
    );
  }
  return h(
    "div",
    { class: "gauge" },
    h(
      "p",
      {},
      h("span", { class: "muted" }, "Replicas"),
      h(
        "span",
        {},
        h("b", {}, formatCount(Math.max(0, streams - behindCount))),
        ` of ${formatCount(streams)} up to date`,
      ),
    ),
    meter(streams > 0 ? 1 - behindCount / streams : 1, behindCount > 0 ? "warning" : "ok"),
  );
}

const removeNode = (name, onChange) =>
  openDialog({
    title: `Remove ${name} from the cluster?`,
    action: "Remove",
    isDestructive: true,
    text: "Remove a node only if it will not come back. The other nodes take over its replicas. At least three must be left, so you may have to start its replacement first.",
    run: async () => {
      await fetchJSON(`nodes/${encodeName(name)}?down=true`, { method: "DELETE" });
      onChange();
      return `The node ${name} was removed.`;
    },
  });

const renderDownNode = (n, { mode, quorum }, onChange) =>
  h(
    "div",
    { class: "card-body stack" },
    h(
      "p",
      {},
      n.down_since
        ? `This node has not responded for ${formatAge(n.down_since)}, since ${formatTime(n.down_since, "date")}.`
        : "This node does not respond.",
    ),
    quorum && (quorum.state !== "ok" || quorum.stopped?.length > 0)
      ? h("p", { class: "muted" }, "Start it again. A node cannot be removed without a quorum for every stream.")
      : mode === "cluster" && [
          h(
            "p",
            { class: "muted" },
            "Start it again, and it catches up by itself. If its machine is lost, start a new node and then remove this one.",
          ),
          h(
            "div",
            { class: "needs-write" },
            button("Remove node", { icon: "delete", class: "danger", onclick: () => removeNode(n.name, onChange) }),
          ),
        ],
  );

const renderRunningNode = (n, { mode, quorum }) => [
  n.disk &&
    h(
      "div",
      { class: "card-body stack gauges" },
      renderDisk(n.disk),
      mode === "cluster" && n.replicas && renderReplicas(n.replicas, quorum),
    ),
  definitionList([
    ["Stored data", n.disk ? formatBytes(n.disk.used_bytes) : ""],
    mode === "cluster"
      ? ["Leader of", n.replicas ? pluralize(n.replicas.leading, "stream") : ""]
      : ["Streams", n.replicas ? formatCount(n.replicas.streams) : ""],
    ["Memory", n.memory_bytes ? formatBytes(n.memory_bytes) : ""],
    ["Connections", formatCount(n.connections)],
    ["Messages", `${formatMessageRate(n.in_per_second)} in, ${formatMessageRate(n.out_per_second)} out`],
    ["Uptime", n.started_at ? formatAge(n.started_at) : ""],
    ["Version", n.version],
    ["NATS server", mode === "external" ? n.nats_server : ""],
  ]),
];

function renderNode(n, list, onChange) {
  const [tone, state] = n.state === "up" && n.problem ? ["failure", "Not ready"] : stateBadges[n.state];
  return card(
    {
      title: n.name,
      class: "node",
      note: [n.self && badge("neutral", "this node"), n.leader && badge("info", "leader")],
      actions: badge(tone, state),
    },
    isUp(n) ? renderRunningNode(n, list) : renderDownNode(n, list, onChange),
  );
}

// nodeListView shows one card for each node.
export function nodeListView() {
  const subtitle = h("span"),
    banners = loadingSlot(),
    content = slot();
  const polling = startPolling(
    3000,
    async (signal) => {
      const list = await fetchJSON("nodes", { signal });
      updateChildren(subtitle, modeDescriptions[list.mode]);
      // It has its own banner above the view.
      const problems = [...list.problems, ...list.warnings].filter((text) => !text.includes("has no quorum"));
      if (list.uneven) problems.push('the load is uneven; run "natstomp cluster rebalance"');
      updateChildren(
        banners,
        problems.length > 0 &&
          banner(
            "warning",
            "",
            h(
              "ul",
              {},
              problems.map((text) => h("li", {}, withCode(toSentence(text)))),
            ),
          ),
      );
      updateChildren(
        content,
        renderStats(list),
        h(
          "div",
          { class: "columns" },
          list.nodes.map((n) => renderNode(n, list, polling.pollNow)),
        ),
      );
    },
    (err) => updateChildren(banners, errorBanner("The nodes could not be loaded.", err)),
  );
  return { element: page({ title: "Nodes", subtitle }, banners, content), dispose: polling.stop };
}
