// The dialogs that remove or move the messages of a queue. Each calls onChange after it has changed the queue. Where a
// function takes ids, they choose the messages; without them, it applies to the whole queue.
import { fetchJSON } from "./api.js";
import { button, field, textInput } from "./controls.js";
import { openDialog } from "./dialog.js";
import { h, setChildren } from "./dom.js";
import { formatCount, pluralize } from "./format.js";
import { queuePath } from "./queue_status.js";

const post = (queue, action, body) => fetchJSON(`${queuePath(queue.name)}/${action}`, { method: "POST", body });

// withRemarks returns the toast for a result. It is a warning if any remark applies.
const withRemarks = (text, ...remarks) => [
  [text, ...remarks.filter(Boolean)].join(" "),
  remarks.some(Boolean) ? "warning" : "ok",
];

const describeMissing = (count) =>
  count > 0 && `${pluralize(count, "message was", "messages were")} no longer in the queue.`;

export const purgeQueue = (queue, onChange) =>
  openDialog({
    title: `Purge ${queue.name}?`,
    action: "Purge",
    isDestructive: true,
    text: `${pluralize(queue.messages, "message")} will be permanently deleted.${queue.unacked ? ` This includes ${pluralize(queue.unacked, "unacknowledged message")}.` : ""}`,
    run: async () => {
      const { messages } = await post(queue, "purge");
      onChange();
      return `${pluralize(messages, "message")} purged.`;
    },
  });

// pauseButton pauses or resumes a queue or a virtual-topic queue.
export function pauseButton(queue, onChange) {
  const [action, text] = queue.paused
    ? ["Resume", "The waiting messages will be delivered to the consumers."]
    : [
        "Pause",
        "Consumers on all nodes will receive no more messages until you resume the queue. Producers can still send.",
      ];
  const run = async () => {
    const { silent_nodes: silentNodes } = await post(queue, action.toLowerCase());
    onChange();
    return withRemarks(
      `The queue was ${action.toLowerCase()}d.`,
      silentNodes.length > 0 && `These nodes apply the change when they return: ${silentNodes.join(", ")}.`,
    );
  };
  return button(action, {
    icon: action.toLowerCase(),
    class: "needs-admin",
    onclick: () => openDialog({ title: `${action} ${queue.name}?`, action, text, run }),
  });
}

export const deleteQueue = (queue) =>
  openDialog({
    title: `Delete ${queue.name}?`,
    action: "Delete",
    isDestructive: true,
    text: `The queue and its ${pluralize(queue.messages, "message")} will be permanently deleted.`,
    run: async () => {
      const { messages } = await fetchJSON(queuePath(queue.name), { method: "DELETE" });
      location.hash = "#/queues";
      return `The queue and its ${pluralize(messages, "message")} were deleted.`;
    },
  });

export const deleteMessages = (queue, onChange, ids) =>
  openDialog({
    title: `Delete ${pluralize(ids.length, "message")}?`,
    action: "Delete",
    isDestructive: true,
    text: `The selected messages will be permanently deleted from ${queue.name}.`,
    run: async () => {
      const { messages, missing } = await post(queue, "messages/delete", { ids });
      onChange();
      return withRemarks(`${pluralize(messages, "message")} deleted.`, describeMissing(missing));
    },
  });

// moveAll repeats a move or redrive request until it is complete. It returns the last response, with the total number
// of moved messages and the number of messages that were missing at the start.
async function moveAll(queue, action, body, showProgress, onChange) {
  let response,
    missing,
    moved = 0;
  try {
    do {
      response = await post(queue, action, {
        ...body,
        limit: body.limit && body.limit - moved,
        until: response?.until,
      });
      missing ??= response.missing;
      moved += response.messages;
      showProgress(`${pluralize(moved, "message")} moved so far.`);
    } while (response.more && response.messages > 0 && moved !== body.limit);
  } catch (err) {
    throw moved === 0 ? err : new Error(`Stopped after ${pluralize(moved, "message")}: ${err.message}`);
  } finally {
    onChange();
  }
  return { ...response, messages: moved, missing, more: response.more && moved !== body.limit };
}

const describeUnfinished = (hasMore) => hasMore && "The request ran out of time before it had examined all messages.";

// queueSuggestions returns a datalist with the names of the other queues.
function queueSuggestions(queue) {
  const list = h("datalist", { id: "queue-names" });
  fetchJSON("queues").then(
    ({ queues }) =>
      setChildren(
        list,
        queues.filter((q) => q.name !== queue.name && !q.bound).map((q) => h("option", { value: q.name })),
      ),
    () => {},
  ); // The user can still type a name.
  return list;
}

export function moveMessages(queue, onChange, ids) {
  const target = textInput({ required: true, list: "queue-names" }),
    limit = textInput({ type: "number", min: 1, placeholder: `All (${formatCount(queue.waiting)})` });
  openDialog({
    title: `Move ${ids ? pluralize(ids.length, "message") : "messages"} from ${queue.name}`,
    action: "Move",
    text: "The messages keep their order and headers, and go to the end of the other queue. Unacknowledged messages stay.",
    fields: [
      field("Target queue", target, "The queue is created if it does not exist."),
      queueSuggestions(queue),
      !ids && field("Number of messages", limit, "The oldest messages move first."),
    ],
    run: async (showProgress) => {
      const to = target.value.trim();
      const { messages, stayed, missing, more } = await moveAll(
        queue,
        "move",
        { to, ids, limit: limit.valueAsNumber || undefined },
        showProgress,
        onChange,
      );
      return withRemarks(
        `${pluralize(messages, "message")} moved to ${to}.`,
        stayed > 0 && `Skipped ${pluralize(stayed, "message")} that a consumer holds or that will be redelivered.`,
        describeMissing(missing),
        describeUnfinished(more),
      );
    },
  });
}

// isDeadLetterQueue reports whether a queue holds the dead letters of other queues.
export const isDeadLetterQueue = (queue) => !queue.session_queue && !queue.dead_letter_kind;

// deadLetterCount returns the number of messages that a redrive of the queue would move.
export const deadLetterCount = (queue) => (isDeadLetterQueue(queue) ? queue.messages : queue.dead_letters);

export const redriveMessages = (queue, onChange, ids) =>
  openDialog({
    title: `Redrive ${ids ? pluralize(ids.length, "message") : queue.name}?`,
    action: "Redrive",
    text: `${pluralize(ids?.length ?? deadLetterCount(queue), "dead letter")} will be moved back to the original queue or subscription and redelivered.`,
    run: async (showProgress) => {
      const { messages, stayed, missing, more } = await moveAll(queue, "redrive", { ids }, showProgress, onChange);
      return withRemarks(
        `${pluralize(messages, "message")} moved back to the original queue or subscription.`,
        stayed > 0 &&
          `Skipped ${pluralize(stayed, "message")} that a consumer holds, or that came from a deleted or changed subscription, a bound stream, a session queue, a destination that you may not write to, or directly from a client.`,
        describeMissing(missing),
        describeUnfinished(more),
      );
    },
  });
