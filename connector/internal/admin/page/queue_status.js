// The status of a queue that needs attention. The admin API reports it in the queue's "remark" field.

// urgency ranks a queue by its status. A larger number is more urgent.
export const urgency = (q) => ({ "nearly full": 3, "not acknowledged": 2, "": 0 })[q.remark] ?? 1;

// adviceByStatus maps each status to an explanation for the operator.
export const adviceByStatus = {
  "nearly full": "It is nearly full. What does not fit any more is refused.",
  "dead letters": "No client could handle these messages. Redrive sends them back when the cause is mended.",
  "nobody reads it": "Nobody reads this queue: its consumer is not running, or is subscribed to something else.",
  "not acknowledged": "Clients hold messages and acknowledge none. Ending the session of who holds most gives them to others at once.",
};
