// The status of a queue that needs attention. The admin API reports it in the queue's "remark" field.
import { encodeName } from "./api.js";
import { badge, banner } from "./components.js";
import { capitalize } from "./format.js";

// queueURL returns the link to a queue's view.
export const queueURL = (name) => `#/queues/${encodeName(name)}`;

// queuePath returns the API path of a queue.
export const queuePath = (name) => `queues/${encodeName(name)}`;

// urgency ranks a queue by its status. A larger number is more urgent.
const urgency = (q) => ({ "nearly full": 3, "not acknowledged": 2, "": 0 })[q.remark] ?? 1;

// byUrgency sorts the queues that need attention most to the front.
export const byUrgency = (a, b) => urgency(b) - urgency(a) || b.messages - a.messages;

// queueTone returns "warning" for a queue that needs attention, and "failure" if it is about to reject messages.
export const queueTone = (q) => q.remark && (q.remark === "nearly full" ? "failure" : "warning");

// queueBadge renders the status of a queue.
export const queueBadge = (q) => q.remark ? badge(queueTone(q), capitalize(q.remark))
  : q.consumers > 0 ? badge("ok", "Active") : badge("neutral", "Idle");

const adviceByStatus = {
  "nearly full": "When this queue reaches its size limit, new messages are rejected.",
  "no consumers": "Messages are waiting. Check that the consumer is running and subscribes to the correct destination.",
  "not acknowledged": "Consumers have received messages but are not acknowledging them. To requeue a consumer's messages now, close its connection.",
};

// queueAdvice explains a queue's status to the operator. The queue's view has its own banner for dead letters.
export const queueAdvice = (q) => q.remark in adviceByStatus && banner(queueTone(q), `${capitalize(q.remark)}.`, adviceByStatus[q.remark]);

// storageBanners returns the problems in a response that lists the queues.
export function storageBanners({ absent_servers: absentServers, offline_streams: offlineStreams, session_queues: sessionQueues }) {
  return [
    offlineStreams.length > 0 && banner("failure", "Some queues are offline.", `No server responds for these streams, so their queues are not listed: ${offlineStreams.join(", ")}.`),
    absentServers.length > 0 && banner("warning", "Some queue replicas are offline.", `These servers are unavailable: ${absentServers.join(", ")}.`),
    sessionQueues?.remark === "nearly full" && banner("failure", "The session queues are nearly full.", "When they reach queues.session_max_bytes, new messages are rejected."),
  ];
}
