// The view of one queue.
import { fetchJSON } from "./api.js";
import { card, definitionList, emptyState, errorBanner, meter, page, stats } from "./components.js";
import { connectionURL, loginName } from "./connections.js";
import { button } from "./controls.js";
import { h, slot, updateChildren } from "./dom.js";
import { formatAge, formatBytes, formatCount, formatMessageRate, toSentence } from "./format.js";
import { messageBrowser } from "./message_browser.js";
import { startPolling } from "./poll.js";
import { deadLetterCount, deleteQueue, purgeQueue, queuePath, redriveQueue } from "./queue_actions.js";
import { queueAdvice, queueBadge, queueTone, queueURL } from "./queue_status.js";
import { table } from "./table.js";

const consumerColumns = [
  { title: "User", class: "name", cell: loginName },
  { title: "Client address", wideScreenOnly: true, cell: (r) => r.remote_addr },
  { title: "Node", wideScreenOnly: true, cell: (r) => r.node },
  { title: "Ack mode", wideScreenOnly: true, cell: (r) => r.ack },
  { title: "Selector", class: "selector", cell: (r) => r.selector && h("code", {}, r.selector), isUsed: (r) => r.selector },
  { title: "Exclusive", cell: (r) => r.exclusive ? "requested" : "", isUsed: (r) => r.exclusive },
  { title: "Priority", number: true, cell: (r) => String(r.priority), isUsed: (r) => r.priority },
  { title: "Unacked", number: true, cell: (r) => formatCount(r.unacked) },
];

function renderStats(q) {
  const hasSize = !q.session_queue && !q.bound;
  return stats([
    { label: "Messages", value: formatCount(q.messages), tone: queueTone(q), detail: `${formatCount(q.waiting)} waiting` },
    { label: "Unacked", value: formatCount(q.unacked), detail: `at ${formatCount(q.consumers)} ${q.consumers === 1 ? "consumer" : "consumers"}` },
    { label: "Oldest message", value: q.oldest_at ? formatAge(q.oldest_at) : "–" },
    !q.session_queue && { label: "Incoming", value: formatMessageRate(q.in_per_second) },
    !q.session_queue && { label: "Outgoing", value: formatMessageRate(q.out_per_second) },
    hasSize && { label: "Size", value: formatBytes(q.bytes), detail: q.max_bytes > 0 && `of ${formatBytes(q.max_bytes)}` },
  ]);
}

function describeDeadLetters({ name, dead_letter_queue: target, dead_letters: count }) {
  if (count) return h("a", { href: queueURL(target) }, `${formatCount(count)} in ${target}`);
  return target === `dlq.${name}` ? "0" : target && h("a", { href: queueURL(target) }, `see ${target}`);
}

function renderDetails(q) {
  const { dispatch } = q;
  return [
    card({ title: "Details" }, definitionList([
      ["Destination", q.destination], ["Type", q.session_queue ? "session queue" : q.bound ? "bound to an existing stream" : "queue"], ["Mode", q.session_queue ? "" : dispatch.mode],
      ["Dead letters", describeDeadLetters(q)], ["JetStream stream", q.stream], ["JetStream consumer", q.consumer],
    ])),
    dispatch.mode === "dispatched" && card({ title: "Dispatcher" }, definitionList([
      ["Node", dispatch.node], ["In the window", formatCount(dispatch.in_window)], ["Set aside", formatCount(dispatch.set_aside)], ["Message groups", formatCount(dispatch.groups)],
      ["Message priorities", dispatch.max_priority ? `0 to ${dispatch.max_priority}` : "ignored"], ["Exclusive", dispatch.exclusive ? "yes" : "no"],
    ])),
    Object.keys(q.arguments).length > 0 && card({ title: "Arguments" }, definitionList(Object.entries(q.arguments))),
  ];
}

function renderActions(q, onChange) {
  return !q.bound && [
    deadLetterCount(q) > 0 && button("Redrive", { icon: "redrive", onclick: () => redriveQueue(q, onChange) }),
    button("Purge", { icon: "purge", class: "danger", onclick: () => purgeQueue(q, onChange) }),
    !q.session_queue && button("Delete", { icon: "delete", class: "danger", onclick: () => deleteQueue(q) }),
  ];
}

// queueView shows a queue with its consumers, its oldest messages and its settings.
export function queueView(name) {
  const status = slot(), actions = h("div", { class: "slot needs-write" }), error = slot(), summary = slot(), consumers = slot(), details = h("div", { class: "columns" });
  const messages = messageBrowser(`${queuePath(name)}/messages`);
  const content = h("div", { class: "slot", hidden: true }, summary, consumers, messages.element, details);
  const onChange = () => {
    polling.pollNow();
    messages.reload();
  };
  const polling = startPolling(3000, async (signal) => {
    const q = await fetchJSON(queuePath(name), { signal });
    content.hidden = false;
    updateChildren(error);
    updateChildren(status, queueBadge(q));
    updateChildren(actions, renderActions(q, onChange));
    updateChildren(summary, queueAdvice(q), renderStats(q));
    updateChildren(consumers, card({ title: "Consumers" },
      table({ label: "Consumers", columns: consumerColumns, rows: q.readers, href: (r) => connectionURL(r.connection), emptyText: "This queue has no consumers." })));
    updateChildren(details, renderDetails(q));
  }, (err) => {
    updateChildren(status);
    if (err.status !== 404) return updateChildren(error, errorBanner("The queue could not be loaded.", err));
    content.hidden = true;
    updateChildren(actions);
    updateChildren(error, h("div", { class: "card" }, emptyState("queue", "Queue not found", toSentence(err.message))));
  });
  return { element: page({ title: name, status, actions, back: ["#/queues", "Queues"] }, error, content), dispose: polling.stop };
}
