// The remarks that the API attaches to queues that need attention.

// urgency ranks a queue by its remark. A larger number is more urgent.
export const urgency = (q) => ({ "nearly full": 3, "not acknowledged": 2, "": 0 })[q.remark] ?? 1;

// advice maps each remark to an explanation for the operator.
export const advice = {
  "nearly full": "It is nearly full. What does not fit any more is refused.",
  "dead letters": "No client could handle these messages. Redrive sends them back when the cause is mended.",
  "nobody reads it": "Nobody reads this queue: its consumer is not running, or is subscribed to something else.",
  "not acknowledged": "Clients hold messages and acknowledge none. Ending the session of who holds most gives them to others at once.",
};
