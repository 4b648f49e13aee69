// The status of a queue that needs attention. The admin API reports it in the queue's "remark" field.
import { encodeName } from "./api.js";
import { badge, banner } from "./components.js";
import { capitalize } from "./format.js";

// queueURL returns the link to a queue's view.
export const queueURL = (name) => `#/queues/${encodeName(name)}`;

// queuePath returns the API path of a queue.
export const queuePath = (name) => `queues/${encodeName(name)}`;

// urgency ranks a queue by its status. A larger number is more urgent.
const urgency = (q) =>
  ({ full: 6, "nearly full": 5, "drops oldest": 4, paused: 3, "not acknowledged": 2, "": 0 })[q.remark] ?? 1;

// byUrgency sorts the queues that need attention most to the front.
export const byUrgency = (a, b) => urgency(b) - urgency(a) || b.messages - a.messages;

// isFilling reports whether a queue rejects messages, or is about to.
export const isFilling = (q) => q.remark === "full" || q.remark === "nearly full";

// queueTone returns the tone of a queue that needs attention.
export const queueTone = (q) => q.remark && (isFilling(q) ? "failure" : "warning");

// queueBadge renders the status of a queue.
export const queueBadge = (q) =>
  q.remark
    ? badge(queueTone(q), capitalize(q.remark) + (q.paused && q.remark !== "paused" ? ", paused" : ""))
    : q.consumers > 0
      ? badge("ok", "Active")
      : badge("neutral", q.retry_queue ? "Retry queue" : "Idle");

// pausedBanner explains the pause of a queue or a virtual-topic queue.
export const pausedBanner = (q) =>
  q.paused &&
  banner(
    "warning",
    "Paused.",
    "Consumers receive no messages until the queue is resumed. The audit log says who paused it.",
  );

const adviceByStatus = {
  full: (q) =>
    `This queue has reached ${q.fill_limit}, and rejects new messages. ${q.paused ? "Resume it" : "Add consumers"}, remove messages or raise the limit.`,
  "nearly full": (q) => `When this queue reaches ${q.fill_limit}, new messages are rejected.`,
  "drops oldest": (q) =>
    `At ${q.limits
      .filter((l) => l.drops)
      .map((l) => l.name)
      .join(" or ")}, this queue drops its oldest messages to make room for new ones. ` +
    "They are deleted, not dead-lettered. Add consumers, raise the limit, or make the queue reject new messages instead.",
  "no selector matches": () =>
    "Messages are waiting, but no consumer's selector matches them. Compare their headers with the selectors below.",
  "no consumers": () =>
    "Messages are waiting. Check that the consumer is running and subscribes to the correct destination.",
  "not acknowledged": () =>
    "A consumer has received messages but is not acknowledging them. To requeue its messages now, close its connection.",
};

// queueAdvice explains a queue's status to the operator. The queue's view has its own banner for dead letters.
export const queueAdvice = (q) =>
  q.remark in adviceByStatus && banner(queueTone(q), `${capitalize(q.remark)}.`, adviceByStatus[q.remark](q));

// storageBanners returns the problems in a response that lists the queues.
export function storageBanners({
  absent_servers: absentServers,
  offline_streams: offlineStreams,
  session_queues: sessionQueues,
}) {
  return [
    offlineStreams.length > 0 &&
      banner(
        "failure",
        "Some queues are offline.",
        `No server responds for these streams, so their queues are not listed: ${offlineStreams.join(", ")}.`,
      ),
    absentServers.length > 0 &&
      banner(
        "warning",
        "Some queue replicas are offline.",
        `These servers are unavailable: ${absentServers.join(", ")}.`,
      ),
    sessionQueues?.remark &&
      banner(
        "failure",
        `The session queues are ${sessionQueues.remark}.`,
        `At ${sessionQueues.fill_limit}, new messages are rejected.`,
      ),
  ];
}
