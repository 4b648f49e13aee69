// The view of one queue.
import { fetchJSON } from "./api.js";
import { Charts, inAndOut, timeSpanButtons } from "./chart.js";
import {
  badge,
  banner,
  card,
  definitionList,
  emptyState,
  errorBanner,
  loadingSlot,
  meter,
  page,
  silentNodesBanner,
  stats,
} from "./components.js";
import { consumersCard } from "./consumers.js";
import { button } from "./controls.js";
import { h, slot, updateChildren } from "./dom.js";
import { formatAge, formatBytes, formatCompact, formatCount, formatMessageRate, pluralize } from "./format.js";
import { MessageBrowser } from "./message_browser.js";
import { startPolling } from "./poll.js";
import { publishButton } from "./publish.js";
import {
  deadLetterCount,
  deleteMessages,
  deleteQueue,
  isDeadLetterQueue,
  moveMessages,
  pauseButton,
  purgeQueue,
  redriveMessages,
} from "./queue_actions.js";
import { settingsCard } from "./queue_settings.js";
import { pausedBanner, queueAdvice, queueBadge, queuePath, queueTone, queueURL } from "./queue_status.js";
import { watchLink } from "./tail.js";

function renderStats(q) {
  return stats([
    {
      label: "Messages",
      value: formatCount(q.messages),
      tone: queueTone(q),
      detail: `${formatCount(q.waiting)} waiting`,
    },
    { label: "Unacked", value: formatCount(q.unacked), detail: pluralize(q.consumers, "consumer") },
    {
      label: "Oldest message",
      value: q.oldest_at ? formatAge(q.oldest_at) : "–",
      detail: q.oldest_at && "in the queue",
    },
    !q.session_queue && { label: "Incoming", value: formatMessageRate(q.in_per_second), detail: "messages added" },
    !q.session_queue && { label: "Outgoing", value: formatMessageRate(q.out_per_second), detail: "messages removed" },
    !q.session_queue &&
      !q.bound && {
        label: "Size",
        value: formatBytes(q.bytes),
        detail: q.fill_limit ? `${Math.round(100 * q.fill_ratio)}% of ${q.fill_limit}` : "no limit",
      },
  ]);
}

// countedDeadLetterQueue returns the name of the queue that holds the messages in dead_letters.
const countedDeadLetterQueue = (q) =>
  q.dead_letter_kind === "own" ? q.dead_letter_queue : q.name.replace(/^(@[^.]+\.)?/, "$1dlq.");

function describeDeadLetters(q) {
  const link = (name, text) => h("div", {}, h("a", { href: queueURL(name) }, text)),
    counted = countedDeadLetterQueue(q);
  const elsewhere = { shared: "in the shared queue", retry: "retried through" }[q.dead_letter_kind];
  return (
    q.dead_letter_queue && [
      q.dead_letters > 0 ? link(counted, `${formatCount(q.dead_letters)} in ${counted}`) : !elsewhere && "0",
      elsewhere && link(q.dead_letter_queue, `${elsewhere} ${q.dead_letter_queue}`),
    ]
  );
}

function describeLimit({ name, used, max, reached, drops }) {
  const format = name === "max_length" ? formatCount : formatBytes;
  return [
    name,
    h(
      "div",
      {},
      `${format(used)} of ${format(max)}`,
      meter(reached ? 1 : used / max, reached ? (drops ? "warning" : "failure") : "blue"),
      h("div", { class: "muted" }, `${reached ? "now" : "then"} ${drops ? "drops the oldest" : "rejects messages"}`),
    ),
  ];
}

const limitsCard = ({ limits }) =>
  limits.length > 0 && card({ title: "Limits", class: "limits" }, definitionList(limits.map(describeLimit)));

const lossesCard = ({ estimated_losses: { expired, dropped }, bound, session_queue: isSessionQueue }) =>
  !bound &&
  !isSessionQueue &&
  card(
    {
      title: "Lost messages",
      class: "losses",
      note: h("span", { class: "muted", title: "Since this node started" }, "estimated"),
    },
    definitionList([
      ["Expired", formatCount(expired)],
      ["Dropped at a length limit", formatCount(dropped)],
    ]),
  );

const replicaBadge = (r) =>
  r.leader ? badge("info", "leader") : r.online ? badge("neutral", "follower") : badge("warning", "offline");

const replicasCard = ({ replicas }) =>
  replicas &&
  card({ title: "Replicas", class: "replicas" }, definitionList(replicas.map((r) => [r.server, replicaBadge(r)])));

function replicasBanner({ replicas = [] }) {
  const offline = replicas.filter((r) => !r.online).map((r) => r.server);
  return (
    offline.length > 0 &&
    banner(
      "warning",
      `${replicas.length - offline.length} of ${replicas.length} replicas are online.`,
      `The queue's leader cannot reach ${offline.join(", ")}.`,
    )
  );
}

function renderDetails(q) {
  const { dispatch } = q,
    type = q.session_queue
      ? "session queue"
      : q.bound
        ? "bound to an existing stream"
        : isDeadLetterQueue(q)
          ? "dead-letter queue"
          : "queue";
  return [
    card(
      { title: "Details" },
      definitionList([
        ["Destination", q.destination],
        ["Type", type],
        ["Mode", q.session_queue ? "" : dispatch.mode],
        ["Dead letters", describeDeadLetters(q)],
        ["NATS stream", q.stream],
        ["NATS consumer", q.consumer],
      ]),
    ),
    dispatch.mode === "dispatched" &&
      card(
        { title: "Dispatcher", note: h("span", { class: "muted" }, "chooses the consumers") },
        definitionList([
          ["Node", dispatch.node],
          ["Waiting in memory", formatCount(dispatch.in_window)],
          ["Set aside, unmatched", formatCount(dispatch.set_aside)],
          ["Message groups", formatCount(dispatch.groups)],
          ["Message priorities", dispatch.max_priority ? `0 to ${dispatch.max_priority}` : "ignored"],
          ["Exclusive", dispatch.exclusive ? "yes" : "no"],
        ]),
      ),
  ];
}

// isAllowed reports whether the policy lets the user "publish", "remove" or "redrive" messages.
const isAllowed = (q, action) => !q.denied_actions?.includes(action);

const renderActions = (q, onChange) => [
  isAllowed(q, "publish") && publishButton(q.destination, onChange),
  !q.bound &&
    isAllowed(q, "remove") && [
      !q.session_queue && pauseButton(q, onChange),
      !q.session_queue && button("Move messages", { icon: "move", onclick: () => moveMessages(q, onChange) }),
      button("Purge", { icon: "purge", class: "danger", onclick: () => purgeQueue(q, onChange) }),
      !q.session_queue &&
        button("Delete queue", { icon: "delete", class: "danger needs-admin", onclick: () => deleteQueue(q) }),
    ],
];

const renderSelectionActions = (q, onChange, ids) => [
  isDeadLetterQueue(q) &&
    isAllowed(q, "redrive") &&
    button("Redrive", {
      icon: "redrive",
      class: "small",
      "aria-label": "Redrive selected",
      onclick: () => redriveMessages(q, onChange, ids),
    }),
  !q.session_queue &&
    button("Move", {
      icon: "move",
      class: "small",
      "aria-label": "Move selected",
      onclick: () => moveMessages(q, onChange, ids),
    }),
  button("Delete", {
    icon: "delete",
    class: "small danger",
    "aria-label": "Delete selected",
    onclick: () => deleteMessages(q, onChange, ids),
  }),
];

// deadLettersBanner offers to redrive the dead letters of a queue, or the messages of a dead-letter queue.
function deadLettersBanner(q, onChange) {
  const count = deadLetterCount(q),
    isElsewhere = !isDeadLetterQueue(q);
  return (
    count > 0 &&
    !q.bound &&
    banner(
      "warning",
      `${pluralize(count, "dead letter")}.`,
      "These messages could not be processed or have expired. Fix the cause, then redrive them to their original queue or subscription.",
      h(
        "div",
        { class: "actions" },
        isElsewhere && h("a", { class: "button small", href: queueURL(countedDeadLetterQueue(q)) }, "View"),
        isAllowed(q, "redrive") &&
          button("Redrive", {
            icon: "redrive",
            class: "small needs-write",
            onclick: () => redriveMessages(q, onChange),
          }),
      ),
    )
  );
}

// queueView shows a queue with its backlog, its consumers, its oldest messages and its settings. Its URL query
// has the filter for the messages.
export function queueView(name, query) {
  let queue = null;
  const status = slot(),
    actions = h("div", { class: "slot needs-write" }),
    error = loadingSlot(),
    summary = slot(),
    consumers = slot(),
    sideCards = h("div", { class: "stack" });
  const drawCharts = () => {
    const points = queue.backlog.map((sample) => ({ ...sample, time: Date.parse(sample.at) }));
    charts.update(points, points.length > 1 ? points.slice(1) : points); // The node's first sample has no rates.
  };
  const charts = new Charts([
    {
      title: "Backlog",
      format: formatCount,
      formatAxis: formatCompact,
      series: [{ name: "messages", color: "blue", value: (point) => point.messages }],
      actions: timeSpanButtons(drawCharts),
    },
    {
      title: "Message rates",
      format: formatMessageRate,
      formatAxis: formatCompact,
      series: inAndOut("in_per_second", "out_per_second"),
    },
  ]);
  const onChange = () => {
    polling.pollNow();
    messages.reload();
  };
  const messages = new MessageBrowser(`${queuePath(name)}/messages`, {
    query,
    renderActions: (ids) => renderSelectionActions(queue, onChange, ids),
  });
  const content = h(
    "div",
    { class: "slot", hidden: true },
    summary,
    charts.element,
    h("div", { class: "with-side-column" }, h("div", { class: "stack" }, consumers, messages.element), sideCards),
  );
  const polling = startPolling(
    3000,
    async (signal) => {
      queue = await fetchJSON(queuePath(name), { signal });
      if (messages.isEmpty && queue.waiting > 0) messages.reload();
      content.hidden = false;
      content.classList.toggle("cannot-remove", !isAllowed(queue, "remove"));
      charts.element.hidden = queue.session_queue;
      updateChildren(error, silentNodesBanner(queue.silent_nodes));
      updateChildren(status, queueBadge(queue));
      updateChildren(actions, renderActions(queue, onChange));
      updateChildren(
        summary,
        queueAdvice(queue),
        pausedBanner(queue),
        replicasBanner(queue),
        deadLettersBanner(queue, onChange),
        renderStats(queue),
      );
      updateChildren(
        consumers,
        (queue.readers.length > 0 || !isDeadLetterQueue(queue)) && consumersCard(queue.readers),
      );
      updateChildren(
        sideCards,
        limitsCard(queue),
        lossesCard(queue),
        replicasCard(queue),
        settingsCard(queue, onChange),
        renderDetails(queue),
      );
      drawCharts();
    },
    (err) => {
      updateChildren(status);
      if (err.status !== 404) return updateChildren(error, errorBanner("The queue could not be loaded.", err));
      content.hidden = true;
      updateChildren(actions);
      updateChildren(
        error,
        h(
          "div",
          { class: "card" },
          emptyState("queue", "Queue not found", "It may have been deleted, or have expired."),
        ),
      );
    },
  );
  return {
    element: page(
      { title: name, status, actions: [watchLink(name), actions], back: ["#/queues", "Queues"] },
      error,
      content,
    ),
    dispose: () => {
      polling.stop();
      messages.stop();
    },
  };
}
