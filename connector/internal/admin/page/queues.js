// The queue list and the detail view of one queue.
import { fetchJSON, encodeName } from "./api.js";
import { confirmDialog, definitionList, h, updateChildren, setText, setChildren } from "./dom.js";
import { formatTime, formatCount, pluralize, formatBytes, formatMessageRate, formatAge } from "./format.js";
import { Grid, staticTable } from "./grid.js";
import { canWrite } from "./node.js";
import { adviceByStatus, sessionQueuesAlarm, urgency } from "./queue_status.js";
import { renderBody, searchInput, renderHeaders, saveStateInURL, showWarnings } from "./components.js";
import { startPolling } from "./poll.js";

const descendingBy = (name) => (a, b) => b[name] - a[name];
const oldestTime = (q) => q.oldest_at ? Date.parse(q.oldest_at) : Infinity;

const comparators = {
  name: (a, b) => a.name < b.name ? -1 : 1, messages: descendingBy("messages"), unacked: descendingBy("unacked"), consumers: descendingBy("consumers"), bytes: descendingBy("bytes"),
  in: descendingBy("in_per_second"), out: descendingBy("out_per_second"), dead: descendingBy("dead_letters"), oldest: (a, b) => oldestTime(a) - oldestTime(b) || 0,
  remark: (a, b) => urgency(b) - urgency(a) || b.messages - a.messages,
};

const columns = [
  { title: "Name", key: "name", ascending: true, cell: (q) => q.name },
  { title: "Warning", key: "remark", width: "9.5rem", wideScreenOnly: true, isWarning: (q) => q.remark !== "", cell: (q) => q.remark },
  { title: "Messages", key: "messages", width: "5.75rem", number: true, tooltip: "Total messages, including unacked messages", isWarning: (q) => urgency(q) > 1, cell: (q) => formatCount(q.messages) },
  { title: "Unacked", key: "unacked", width: "5.25rem", number: true, tooltip: "Messages that were delivered but not yet acknowledged", cell: (q) => formatCount(q.unacked) },
  { title: "Consumers", key: "consumers", width: "6.5rem", number: true, tooltip: "Subscriptions on all nodes", cell: (q) => formatCount(q.consumers) },
  { title: "Oldest", key: "oldest", ascending: true, width: "5.5rem", number: true, wideScreenOnly: true, tooltip: "Age of the oldest message", cell: (q) => q.oldest_at ? formatAge(q.oldest_at) : "" },
  { title: "Incoming", key: "in", width: "5.75rem", number: true, wideScreenOnly: true, tooltip: "Messages added to the queue per second", cell: (q) => formatMessageRate(q.in_per_second) },
  { title: "Outgoing", key: "out", width: "5.75rem", number: true, wideScreenOnly: true, tooltip: "Messages removed from the queue per second", cell: (q) => formatMessageRate(q.out_per_second) },
  { title: "Size", key: "bytes", width: "5.5rem", number: true, wideScreenOnly: true, cell: (q) => q.bound ? "" : formatBytes(q.bytes) },
  { title: "Dead letters", key: "dead", width: "7rem", number: true, wideScreenOnly: true, tooltip: "Messages in this queue's dead-letter queue", isWarning: (q) => q.dead_letters > 0, cell: (q) => formatCount(q.dead_letters) },
];

const sessionQueueColumns = [
  { title: "With a subscriber", number: true, cell: (s) => formatCount(s.consumers) },
  { title: "With messages", number: true, cell: (s) => formatCount(s.queues) },
  { title: "Messages", number: true, cell: (s) => formatCount(s.messages) },
  { title: "Unacked", number: true, wideScreenOnly: true, cell: (s) => formatCount(s.unacked) },
  { title: "Incoming", number: true, wideScreenOnly: true, cell: (s) => formatMessageRate(s.in_per_second) },
  { title: "Outgoing", number: true, wideScreenOnly: true, cell: (s) => formatMessageRate(s.out_per_second) },
  { title: "Size", number: true, wideScreenOnly: true, cell: (s) => `${formatBytes(s.bytes)} of ${formatBytes(s.max_bytes)}` },
];

// sessionQueuesPanel shows the totals over all session queues, and a form that opens one of them. Its update function
// takes the totals, or null to hide the panel.
function sessionQueuesPanel() {
  const label = "Session queue name";
  const name = h("input", { type: "text", required: true, placeholder: label, "aria-label": label, spellcheck: "false", autocomplete: "off" });
  const open = (event) => {
    event.preventDefault();
    location.hash = `#/queues/${encodeName(name.value.trim())}`;
  };
  const totals = h("div");
  const element = h("div", { class: "session-queues", hidden: true },
    h("div", { class: "bar" }, h("h2", {}, "Session queues"), h("span", { class: "scope" }, "on all nodes"),
      h("form", { class: "input-row", onsubmit: open }, name, h("button", {}, "Look up"))),
    totals);
  const update = (summary) => {
    element.hidden = !summary;
    if (summary) updateChildren(totals, sessionQueuesAlarm(summary), staticTable("Session queues", sessionQueueColumns, [summary]));
  };
  return { element, update };
}

// queueListView lists the queues. Its URL query has search and sort.
export function queueListView(query) {
  const state = { search: query.get("search") ?? "", sort: comparators[query.get("sort")] ? query.get("sort") : "name" };
  let allQueues = [], matchingQueues = [], loaded = false;
  const totalLabel = h("span", { class: "total", role: "status" }), warning = h("div"), sessionQueues = sessionQueuesPanel();
  const filterAndSort = () => {
    const search = state.search.toLowerCase();
    matchingQueues = allQueues.filter((q) => q.name.toLowerCase().includes(search) || q.destination.toLowerCase().includes(search))
      .sort((a, b) => comparators[state.sort](a, b) || comparators.name(a, b));
    const messages = matchingQueues.reduce((sum, q) => sum + q.messages, 0);
    if (loaded) setText(totalLabel, `${pluralize(matchingQueues.length, "queue")}, ${pluralize(messages, "message")}`);
    grid.update(matchingQueues.length, loaded);
  };
  const grid = new Grid({
    label: "Queues", columns, sortKey: state.sort, emptyText: "No queues found. A queue is created when a client first sends or subscribes to it.",
    get: (i) => matchingQueues[i], href: (q) => `#/queues/${encodeName(q.name)}`,
    sort: (key) => { state.sort = key; onQueryChange(); },
  });
  const onQueryChange = () => {
    saveStateInURL("queues", state);
    grid.scrollToTop();
    filterAndSort();
  };
  const polling = startPolling(3000, async (signal) => {
    try {
      const response = await fetchJSON("queues", { signal });
      [allQueues, loaded] = [response.queues, true];
      showWarnings(warning, response.silent_nodes);
      sessionQueues.update(response.session_queues);
      filterAndSort();
    } catch (err) {
      if (err.name === "AbortError") throw err;
      showWarnings(warning, [], err.message);
    }
  });
  const element = h("section", { class: "full" },
    h("div", { class: "bar" }, h("h1", {}, "Queues"), totalLabel, searchInput("Search by name", state.search, (text) => { state.search = text; onQueryChange(); })),
    warning, h("div", { class: "fill" }, grid.element), sessionQueues.element);
  return { element, dispose: polling.stop };
}

const consumerColumns = [
  { title: "User", class: "name", cell: (r) => h("a", { href: `#/connections/${encodeName(r.connection)}` }, r.username || "(anonymous)") },
  { title: "Client address", wideScreenOnly: true, cell: (r) => r.remote_addr },
  { title: "Node", wideScreenOnly: true, cell: (r) => r.node },
  { title: "Ack mode", wideScreenOnly: true, cell: (r) => r.ack },
  { title: "Selector", class: "selector", cell: (r) => r.selector && h("code", {}, r.selector), isUsed: (r) => r.selector },
  { title: "Exclusive", cell: (r) => r.exclusive ? "requested" : "", isUsed: (r) => r.exclusive },
  { title: "Priority", number: true, cell: (r) => String(r.priority), isUsed: (r) => r.priority },
  { title: "Unacked", number: true, cell: (r) => formatCount(r.unacked) },
];

// renderDispatcher shows the state of a dispatched queue's dispatcher.
function renderDispatcher(dispatch) {
  return h("div", {}, h("h2", {}, "Dispatcher"), h("div", { class: "columns" },
    definitionList([["In the window", formatCount(dispatch.in_window)], ["Set aside", formatCount(dispatch.set_aside)]]),
    definitionList([["Message groups", formatCount(dispatch.groups)], ["Message priorities", dispatch.max_priority ? `0 to ${dispatch.max_priority}` : "ignored"]]),
    definitionList([["Node", dispatch.node], ["Exclusive", dispatch.exclusive ? "yes" : "no"]])));
}

// renderMessage renders a queued message. The standard headers are summarized in its first line.
function renderMessage({ headers: { "x-seq": sequence, timestamp, redelivered, "content-length": length, ...headers }, ...message }) {
  return h("li", {},
    h("div", {}, h("p", { class: "head" }, h("b", {}, `Message ${sequence ?? ""}`), " ", timestamp && formatTime(Number(timestamp), "date"),
      length && `, ${formatBytes(Number(length))}`, redelivered === "true" && ", redelivered"), renderHeaders({ headers })),
    renderBody(message));
}

// queueView shows one queue with its consumers and first messages, and offers redrive, purge and delete.
export function queueView(name) {
  const path = `queues/${encodeName(name)}`;
  const notice = h("p", { class: "notice", role: "status" }), body = h("div"), messages = h("div");
  const messagesSection = h("div", {}, h("div", { class: "bar" }, h("h2", {}, "Oldest messages"), h("button", { type: "button", onclick: () => loadMessages() }, "Refresh")), messages);
  let detail = null, limit = 10;

  const loadMessages = async () => {
    try {
      const response = await fetchJSON(`${path}/messages`, { query: { limit } });
      setChildren(messages,
        response.messages.length ? h("ol", { class: "messages" }, response.messages.map(renderMessage)) : h("p", { class: "empty" }, "The queue is empty."),
        response.more && limit < 1000 && h("button", { type: "button", onclick: () => { limit = Math.min(limit * 3, 1000); loadMessages(); } }, "Show more"));
    } catch (err) {
      setChildren(messages, h("p", { class: "error", role: "alert" }, err.message));
    }
  };
  // runAction asks for confirmation, sends the request and shows the result.
  const runAction = async (dialogOptions, request, describeResult, deletesQueue) => {
    if (!await confirmDialog(dialogOptions)) return;
    setText(notice, "");
    try {
      setText(notice, await describeResult(await fetchJSON(...request)));
      if (deletesQueue) return showDeleted();
    } catch (err) {
      setText(notice, err.message);
    }
    polling.pollNow();
    loadMessages();
  };
  // showDeleted stops polling and clears the view after the queue was deleted.
  const showDeleted = () => {
    polling.stop();
    actions.remove();
    messagesSection.remove();
    setChildren(body);
  };
  const unackedWarning = () => detail?.unacked ? ` This includes ${pluralize(detail.unacked, "unacknowledged message")}.` : "";
  const purgeButton = h("button", {
    type: "button", class: "danger", onclick: () => runAction({
      title: `Purge ${name}?`, text: `${pluralize(detail?.messages ?? 0, "message")} will be permanently deleted.${unackedWarning()}`, action: "Purge",
    }, [`${path}/purge`, { method: "POST" }], (response) => `${pluralize(response.messages, "message")} purged.`),
  }, "Purge");
  const deleteButton = h("button", {
    type: "button", class: "danger", onclick: () => runAction({
      title: `Delete ${name}?`, text: `The queue and its ${pluralize(detail?.messages ?? 0, "message")} will be permanently deleted.`, action: "Delete",
    }, [path, { method: "DELETE" }], (response) => `The queue and its ${pluralize(response.messages, "message")} were deleted.`, true),
  }, "Delete");
  const deadLetterCount = () => detail.dead_letter_queue ? detail.dead_letters : detail.messages;
  const describeDeadLetters = ({ name, dead_letter_queue: target, dead_letters: count }) => {
    const link = (text) => h("a", { href: `#/queues/${encodeName(target)}` }, text);
    if (count) return link(formatCount(count));
    return target === `dlq.${name}` ? "0" : target && link(`see ${target}`);
  };
  const redriveRequest = [`${path}/redrive`, { method: "POST" }];
  const redriveButton = h("button", {
    type: "button", onclick: () => runAction({
      title: `Redrive ${name}?`, text: `${pluralize(deadLetterCount(), "dead letter")} will be moved back to the original queue and redelivered.`, action: "Redrive",
    }, redriveRequest, async (response) => {
      let moved = response.messages;
      while (response.more && response.messages > 0) {
        setText(notice, `${pluralize(moved, "message")} moved so far.`);
        response = await fetchJSON(...redriveRequest);
        moved += response.messages;
      }
      const skipped = response.stayed ? ` Skipped ${pluralize(response.stayed, "message")} that came from a topic, a bound queue or a session queue, or directly from a client.` : "";
      const unfinished = response.more ? " The redrive ran out of time before it had examined all messages." : "";
      return `${pluralize(moved, "message")} moved back to the original queue.${skipped}${unfinished}`;
    }),
  }, "Redrive");
  const actions = h("div", { class: "actions", hidden: true }, redriveButton, purgeButton, deleteButton);

  const draw = async (signal) => {
    try {
      detail = await fetchJSON(path, { signal });
      actions.hidden = !canWrite() || detail.bound;
      redriveButton.hidden = detail.session_queue || deadLetterCount() === 0;
      deleteButton.hidden = detail.session_queue;
      updateChildren(body, detail.remark && h("p", { class: "alarm" }, adviceByStatus[detail.remark]),
        h("div", { class: "columns" },
          definitionList([["Messages", formatCount(detail.messages)], ["Waiting", formatCount(detail.waiting)], ["Unacked", formatCount(detail.unacked)], ["Oldest message", detail.oldest_at ? formatAge(detail.oldest_at) : "–"]]),
          definitionList(detail.session_queue ? [["Type", "session queue"]] : [["Incoming", formatMessageRate(detail.in_per_second)], ["Outgoing", formatMessageRate(detail.out_per_second)],
            ["Size", detail.bound ? "" : formatBytes(detail.bytes) + (detail.max_bytes ? ` of ${formatBytes(detail.max_bytes)}` : "")], ["Mode", detail.dispatch.mode]]),
          definitionList([["Destination", detail.destination], ["JetStream stream", detail.stream], ["JetStream consumer", detail.consumer],
            ["Dead letters", describeDeadLetters(detail)]])),
        detail.dispatch.mode === "dispatched" && renderDispatcher(detail.dispatch),
        Object.keys(detail.arguments).length > 0 && h("div", {}, h("h2", {}, "Arguments"), definitionList(Object.entries(detail.arguments))),
        h("h2", {}, "Consumers"), staticTable("Consumers", consumerColumns, detail.readers, "This queue has no consumers."));
    } catch (err) {
      if (err.name === "AbortError") throw err;
      if (err.status === 404) actions.hidden = true;
      setChildren(body, h("p", { class: "empty" }, err.message));
    }
  };
  const polling = startPolling(3000, draw);
  loadMessages();
  return {
    element: h("section", {}, h("p", { class: "back" }, h("a", { href: "#/queues" }, "Queues")),
      h("div", { class: "bar" }, h("h1", {}, name), actions), notice, body, messagesSection),
    dispose: polling.stop,
  };
}
