// The status of a queue that needs attention. The admin API reports it in the queue's "remark" field.
import { h } from "./dom.js";

// urgency ranks a queue by its status. A larger number is more urgent.
export const urgency = (q) => ({ "nearly full": 3, "not acknowledged": 2, "": 0 })[q.remark] ?? 1;

// sessionQueuesAlarm returns an alarm if the session queues are nearly full. summary may be null.
export const sessionQueuesAlarm = (summary) => summary?.remark === "nearly full" &&
  h("p", { class: "alarm" }, "The session queues are nearly full. When they reach queues.session_max_bytes, new messages are rejected.");

// adviceByStatus maps each status to an explanation for the operator.
export const adviceByStatus = {
  "nearly full": "This queue is nearly full. When it reaches its size limit, new messages are rejected.",
  "dead letters": "These messages could not be processed. Fix the cause, then use Redrive to move them back to their original queue.",
  "no consumers": "This queue has messages but no consumers. Check that the consumer is running and subscribes to the correct destination.",
  "not acknowledged": "Consumers have received messages but are not acknowledging them. To requeue a consumer's messages now, close its connection.",
};
