// The queue list and the detail view of one queue.
import { fetchJSON, encodeName } from "./api.js";
import { confirmDialog, definitionList, h, updateChildren, setText, setChildren } from "./dom.js";
import { formatTime, formatCount, pluralize, formatBytes, formatRate, formatAge } from "./format.js";
import { Grid, staticTable } from "./grid.js";
import { canWrite } from "./node.js";
import { adviceByStatus, urgency } from "./queue_status.js";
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
  { title: "Queue", key: "name", ascending: true, cell: (q) => q.name },
  { title: "Remark", key: "remark", width: "11rem", wideScreenOnly: true, isWarning: (q) => q.remark !== "", cell: (q) => q.remark },
  { title: "Messages", key: "messages", width: "5.75rem", number: true, tooltip: "With those that clients hold", isWarning: (q) => urgency(q) > 1, cell: (q) => formatCount(q.messages) },
  { title: "Held", key: "unacked", width: "4rem", number: true, tooltip: "Messages that clients have not acknowledged", cell: (q) => formatCount(q.unacked) },
  { title: "Consumers", key: "consumers", width: "6.5rem", number: true, tooltip: "Subscriptions on all nodes", cell: (q) => formatCount(q.consumers) },
  { title: "Oldest", key: "oldest", ascending: true, width: "5.5rem", number: true, wideScreenOnly: true, tooltip: "Age of the first message", cell: (q) => q.oldest_at ? formatAge(q.oldest_at) : "" },
  { title: "In/s", key: "in", width: "4.5rem", number: true, wideScreenOnly: true, tooltip: "Messages stored each second", cell: (q) => formatRate(q.in_per_second) },
  { title: "Out/s", key: "out", width: "4.5rem", number: true, wideScreenOnly: true, tooltip: "Messages gone each second", cell: (q) => formatRate(q.out_per_second) },
  { title: "Size", key: "bytes", width: "5.5rem", number: true, wideScreenOnly: true, cell: (q) => q.bound ? "" : formatBytes(q.bytes) },
  { title: "Dead", key: "dead", width: "4rem", number: true, wideScreenOnly: true, tooltip: "Messages that nobody could handle, in dlq. and its name", isWarning: (q) => q.dead_letters > 0, cell: (q) => formatCount(q.dead_letters) },
];

// queueListView lists the queues. Its URL query has search and sort.
export function queueListView(query) {
  const state = { search: query.get("search") ?? "", sort: comparators[query.get("sort")] ? query.get("sort") : "name" };
  let allQueues = [], matchingQueues = [], loaded = false;
  const totalLabel = h("span", { class: "total", role: "status" }), warning = h("div");
  const filterAndSort = () => {
    const search = state.search.toLowerCase();
    matchingQueues = allQueues.filter((q) => q.name.toLowerCase().includes(search) || q.destination.toLowerCase().includes(search))
      .sort((a, b) => comparators[state.sort](a, b) || comparators.name(a, b));
    const messages = matchingQueues.reduce((sum, q) => sum + q.messages, 0);
    if (loaded) setText(totalLabel, `${pluralize(matchingQueues.length, "queue")}, ${pluralize(messages, "message")}`);
    grid.update(matchingQueues.length, loaded);
  };
  const grid = new Grid({
    label: "Queues", columns, sortKey: state.sort, emptyText: "There is no such queue. The first SEND or SUBSCRIBE makes one.",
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
      filterAndSort();
    } catch (err) {
      if (err.name === "AbortError") throw err;
      showWarnings(warning, [], err.message);
    }
  });
  const element = h("section", { class: "full" },
    h("div", { class: "bar" }, h("h1", {}, "Queues"), totalLabel, searchInput("Name", state.search, (text) => { state.search = text; onQueryChange(); })),
    warning, h("div", { class: "fill" }, grid.element));
  return { element, dispose: polling.stop };
}

const consumerColumns = [
  { title: "Login", class: "name", cell: (r) => h("a", { href: `#/connections/${encodeName(r.connection)}` }, r.username || "no login") },
  { title: "Address", wideScreenOnly: true, cell: (r) => r.remote_addr },
  { title: "Node", wideScreenOnly: true, cell: (r) => r.node },
  { title: "Ack", wideScreenOnly: true, cell: (r) => r.ack },
  { title: "Holds", number: true, cell: (r) => formatCount(r.unacked) },
];

// renderMessage renders a queued message. The standard headers are summarized in its first line.
function renderMessage({ headers: { "x-seq": sequence, timestamp, redelivered, "content-length": length, ...headers }, ...message }) {
  return h("li", {},
    h("div", {}, h("p", { class: "head" }, h("b", {}, `№ ${sequence ?? ""}`), " ", timestamp && formatTime(Number(timestamp), "date"),
      length && `, ${formatBytes(Number(length))}`, redelivered === "true" && ", delivered before"), renderHeaders({ headers })),
    renderBody(message));
}

// queueView shows one queue with its consumers and first messages, and offers redrive, purge and delete.
export function queueView(name) {
  const path = `queues/${encodeName(name)}`;
  const notice = h("p", { class: "notice", role: "status" }), body = h("div"), messages = h("div");
  const messagesSection = h("div", {}, h("div", { class: "bar" }, h("h2", {}, "First messages"), h("button", { type: "button", onclick: () => loadMessages() }, "Look again")), messages);
  let detail = null, limit = 10;

  const loadMessages = async () => {
    try {
      const response = await fetchJSON(`${path}/messages`, { query: { limit } });
      setChildren(messages,
        response.messages.length ? h("ol", { class: "messages" }, response.messages.map(renderMessage)) : h("p", { class: "empty" }, "There is none."),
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
  const unackedWarning = () => detail?.unacked ? ` ${pluralize(detail.unacked, "of them is", "of them are")} held by clients, whose ACKs will change nothing.` : "";
  const purgeButton = h("button", {
    type: "button", class: "danger", onclick: () => runAction({
      title: `Purge ${name}?`, text: `${pluralize(detail?.messages ?? 0, "message")} will be gone for good.${unackedWarning()}`, action: "Purge",
    }, [`${path}/purge`, { method: "POST" }], (response) => `${pluralize(response.messages, "message")} went.`),
  }, "Purge");
  const deleteButton = h("button", {
    type: "button", class: "danger", onclick: () => runAction({
      title: `Delete ${name}?`, text: `The queue and ${pluralize(detail?.messages ?? 0, "message")} will be gone for good.`, action: "Delete",
    }, [path, { method: "DELETE" }], (response) => `The queue was deleted, and ${pluralize(response.messages, "message")} with it.`, true),
  }, "Delete");
  const deadLetterCount = () => detail.name.startsWith("dlq.") ? detail.messages : detail.dead_letters;
  const redriveRequest = [`${path}/redrive`, { method: "POST" }];
  const redriveButton = h("button", {
    type: "button", onclick: () => runAction({
      title: `Redrive ${name}?`, text: `${pluralize(deadLetterCount(), "dead letter")} will go back to be delivered again.`, action: "Redrive",
    }, redriveRequest, async (response) => {
      let moved = response.messages;
      while (response.more) {
        setText(notice, `${pluralize(moved, "message")} so far.`);
        response = await fetchJSON(...redriveRequest);
        moved += response.messages;
      }
      return `${pluralize(moved, "message")} went back.${response.stayed ? ` ${formatCount(response.stayed)} stayed, since other subscribers of their topics would get them again.` : ""}`;
    }),
  }, "Redrive");
  const actions = h("div", { class: "actions", hidden: true }, redriveButton, purgeButton, deleteButton);

  const draw = async (signal) => {
    try {
      detail = await fetchJSON(path, { signal });
      actions.hidden = !canWrite() || detail.bound;
      redriveButton.hidden = deadLetterCount() === 0;
      updateChildren(body, detail.remark && h("p", { class: "alarm" }, adviceByStatus[detail.remark]),
        h("div", { class: "columns" },
          definitionList([["Messages", formatCount(detail.messages)], ["Held by clients", formatCount(detail.unacked)], ["Oldest", detail.oldest_at ? formatAge(detail.oldest_at) : "–"]]),
          definitionList([["In", `${formatRate(detail.in_per_second)} /s`], ["Out", `${formatRate(detail.out_per_second)} /s`],
            ["Size", detail.bound ? "" : formatBytes(detail.bytes) + (detail.max_bytes ? ` of ${formatBytes(detail.max_bytes)}` : "")]]),
          definitionList([["Destination", detail.destination], ["NATS stream", detail.stream], ["NATS consumer", detail.consumer],
            ["Dead letters", detail.dead_letters ? h("a", { href: `#/queues/${encodeName(`dlq.${detail.name}`)}` }, formatCount(detail.dead_letters)) : detail.name.startsWith("dlq.") ? "" : "none"]])),
        h("h2", {}, "Consumers"), staticTable("Consumers", consumerColumns, detail.readers, "Nobody reads this queue."));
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
