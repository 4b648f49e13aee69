// The dialogs that purge, delete and redrive a queue. Each calls onChange after it has changed the queue.
import { encodeName, fetchJSON } from "./api.js";
import { openDialog } from "./dialog.js";
import { pluralize } from "./format.js";

// queuePath returns the API path of a queue.
export const queuePath = (name) => `queues/${encodeName(name)}`;

export const purgeQueue = (queue, onChange) => openDialog({
  title: `Purge ${queue.name}?`, action: "Purge", isDestructive: true,
  text: `${pluralize(queue.messages, "message")} will be permanently deleted.${queue.unacked ? ` This includes ${pluralize(queue.unacked, "unacknowledged message")}.` : ""}`,
  run: async () => {
    const { messages } = await fetchJSON(`${queuePath(queue.name)}/purge`, { method: "POST" });
    onChange();
    return `${pluralize(messages, "message")} purged.`;
  },
});

export const deleteQueue = (queue) => openDialog({
  title: `Delete ${queue.name}?`, action: "Delete", isDestructive: true,
  text: `The queue and its ${pluralize(queue.messages, "message")} will be permanently deleted.`,
  run: async () => {
    const { messages } = await fetchJSON(queuePath(queue.name), { method: "DELETE" });
    location.hash = "#/queues";
    return `The queue and its ${pluralize(messages, "message")} were deleted.`;
  },
});

// deadLetterCount returns the number of messages that a redrive of the queue would move.
export const deadLetterCount = (queue) => queue.session_queue ? 0 : queue.dead_letter_queue ? queue.dead_letters : queue.messages;

export const redriveQueue = (queue, onChange) => openDialog({
  title: `Redrive ${queue.name}?`, action: "Redrive",
  text: `${pluralize(deadLetterCount(queue), "dead letter")} will be moved back to the original queue and redelivered.`,
  run: async (showProgress) => {
    let response, moved = 0;
    do {
      response = await fetchJSON(`${queuePath(queue.name)}/redrive`, { method: "POST" });
      moved += response.messages;
      showProgress(`${pluralize(moved, "message")} moved so far.`);
    } while (response.more && response.messages > 0);
    onChange();
    const skipped = response.stayed ? ` Skipped ${pluralize(response.stayed, "message")} that came from a topic, a bound queue or a session queue, or directly from a client.` : "";
    const unfinished = response.more ? " The redrive ran out of time before it had examined all messages." : "";
    return [`${pluralize(moved, "message")} moved back to the original queue.${skipped}${unfinished}`, skipped || unfinished ? "warning" : "ok"];
  },
});
