// The list of queues.
import { fetchJSON } from "./api.js";
import { card, emptyState, errorBanner, page, silentNodesBanner } from "./components.js";
import { button, saveStateInURL, searchInput, textInput } from "./controls.js";
import { h, setText, slot, updateChildren } from "./dom.js";
import { formatAge, formatBytes, formatCount, formatMessageRate, pluralize } from "./format.js";
import { Grid, listState } from "./grid.js";
import { selectedHost } from "./host.js";
import { startPolling } from "./poll.js";
import { publishButton } from "./publish.js";
import { createQueue } from "./queue_settings.js";
import { byUrgency, queueBadge, queueTone, queueURL, storageBanners } from "./queue_status.js";
import { table } from "./table.js";

const descendingBy = (name) => (a, b) => b[name] - a[name];
const oldestTime = (q) => (q.oldest_at ? Date.parse(q.oldest_at) : Infinity);

const comparators = {
  name: (a, b) => (a.name < b.name ? -1 : 1),
  messages: descendingBy("messages"),
  unacked: descendingBy("unacked"),
  consumers: descendingBy("consumers"),
  bytes: descendingBy("bytes"),
  in: descendingBy("in_per_second"),
  out: descendingBy("out_per_second"),
  dead: descendingBy("dead_letters"),
  oldest: (a, b) => oldestTime(a) - oldestTime(b) || 0,
  remark: byUrgency,
};

const columns = [
  { title: "Name", key: "name", ascending: true, isName: true, cell: (q) => q.name },
  { title: "Status", key: "remark", width: "11.25rem", wideScreenOnly: true, cell: queueBadge },
  {
    title: "Messages",
    key: "messages",
    width: "5.5rem",
    number: true,
    tooltip: "Total messages, including unacked messages",
    tone: queueTone,
    cell: (q) => formatCount(q.messages),
  },
  {
    title: "Unacked",
    key: "unacked",
    width: "5.25rem",
    number: true,
    wideScreenOnly: true,
    tooltip: "Messages that were delivered but not yet acknowledged",
    cell: (q) => formatCount(q.unacked),
  },
  {
    title: "Consumers",
    key: "consumers",
    width: "6rem",
    number: true,
    tooltip: "Subscriptions on all nodes",
    cell: (q) => formatCount(q.consumers),
  },
  {
    title: "Oldest",
    key: "oldest",
    width: "5.5rem",
    number: true,
    wideScreenOnly: true,
    tooltip: "Age of the oldest message",
    cell: (q) => (q.oldest_at ? formatAge(q.oldest_at) : ""),
  },
  {
    title: "In",
    key: "in",
    width: "4.5rem",
    number: true,
    wideScreenOnly: true,
    tooltip: "Messages added to the queue per second",
    cell: (q) => formatMessageRate(q.in_per_second),
  },
  {
    title: "Out",
    key: "out",
    width: "4.5rem",
    number: true,
    wideScreenOnly: true,
    tooltip: "Messages removed from the queue per second",
    cell: (q) => formatMessageRate(q.out_per_second),
  },
  {
    title: "Size",
    key: "bytes",
    width: "5.25rem",
    number: true,
    wideScreenOnly: true,
    cell: (q) => (q.bound ? "" : formatBytes(q.bytes)),
  },
  {
    title: "Dead",
    key: "dead",
    width: "4.5rem",
    number: true,
    wideScreenOnly: true,
    tooltip: "Dead letters: messages in this queue's dead-letter queue, unless that is shared with other queues",
    tone: (q) => q.dead_letters > 0 && "warning",
    cell: (q) =>
      q.dead_letter_kind === "hidden"
        ? "–"
        : q.dead_letter_kind !== "shared"
          ? formatCount(q.dead_letters)
          : q.dead_letters
            ? `${formatCount(q.dead_letters)}+`
            : "shared",
  },
];

const sessionQueueColumns = [
  { title: "With a subscriber", number: true, cell: (s) => formatCount(s.consumers) },
  { title: "With messages", number: true, cell: (s) => formatCount(s.queues) },
  { title: "Messages", number: true, cell: (s) => formatCount(s.messages) },
  { title: "Unacked", number: true, wideScreenOnly: true, cell: (s) => formatCount(s.unacked) },
  { title: "In", number: true, wideScreenOnly: true, cell: (s) => formatMessageRate(s.in_per_second) },
  { title: "Out", number: true, wideScreenOnly: true, cell: (s) => formatMessageRate(s.out_per_second) },
  {
    title: "Size",
    number: true,
    wideScreenOnly: true,
    cell: (s) => `${formatBytes(s.bytes)} of ${formatBytes(s.max_bytes)}`,
  },
];

// sessionQueuesPanel shows the totals over all session queues, and a form that opens one of them. Its update function
// takes the totals, or null to hide the panel.
function sessionQueuesPanel() {
  const label = "Session queue name",
    name = textInput({ required: true, placeholder: label, "aria-label": label }),
    totals = slot();
  const open = (event) => {
    event.preventDefault();
    location.hash = queueURL(name.value.trim());
  };
  const element = card(
    {
      title: "Session queues",
      class: "session-queues",
      note: h("span", { class: "muted" }, "on all nodes"),
      actions: h(
        "form",
        { class: "inline-form", onsubmit: open },
        h("div", { class: "field" }, name),
        h("button", {}, "Look up"),
      ),
    },
    totals,
  );
  const update = (summary) => {
    element.hidden = !summary;
    if (summary)
      updateChildren(totals, table({ label: "Session queues", columns: sessionQueueColumns, rows: [summary] }));
  };
  update(null);
  return { element, update };
}

// queueListView lists the queues. Its URL query has search, sort and reverse.
export function queueListView(query) {
  const state = listState(query, columns, "name");
  const totalLabel = h("span", { class: "total", role: "status" }),
    banners = slot(),
    sessionQueues = sessionQueuesPanel();
  let allQueues = null,
    rows = [];
  const draw = () => {
    if (!allQueues) return;
    const search = state.search.toLowerCase();
    rows = allQueues
      .filter((q) => q.name.toLowerCase().includes(search) || q.destination.toLowerCase().includes(search))
      .sort((a, b) => comparators[state.sort](a, b) || comparators.name(a, b));
    setText(
      totalLabel,
      `${pluralize(rows.length, "queue")}, ${pluralize(
        rows.reduce((sum, q) => sum + q.messages, 0),
        "message",
      )}`,
    );
    grid.update(rows.length);
  };
  const onQueryChange = () => {
    saveStateInURL("queues", state);
    grid.scrollToTop();
    draw();
  };
  const grid = new Grid({
    label: "Queues",
    columns,
    state,
    onSort: onQueryChange,
    get: (i) => rows[i],
    href: (q) => queueURL(q.name),
    empty: emptyState("queue", "No queues found", "A queue is created when a client first sends or subscribes to it."),
  });
  const polling = startPolling(
    3000,
    async (signal) => {
      const response = await fetchJSON("queues", { query: { host: selectedHost }, signal });
      allQueues = response.queues;
      updateChildren(banners, storageBanners(response), silentNodesBanner(response.silent_nodes));
      sessionQueues.update(response.session_queues);
      draw();
    },
    (err) => updateChildren(banners, errorBanner("The queues could not be loaded.", err)),
  );
  const actions = [
    button("Create queue", { icon: "add", class: "needs-write needs-admin", onclick: createQueue }),
    publishButton("", polling.pollNow),
  ];
  const subtitle = [
    "A queue keeps each message until it is acknowledged. Virtual-topic queues are under ",
    h("a", { href: "#/subscriptions" }, "Subscriptions"),
    ".",
  ];
  const element = page(
    { title: "Queues", subtitle, actions },
    banners,
    card(
      {
        note: [
          searchInput("Search by name", state.search, (text) => {
            state.search = text;
            onQueryChange();
          }),
          totalLabel,
        ],
      },
      grid.element,
    ),
    sessionQueues.element,
  );
  return { element, dispose: polling.stop };
}
