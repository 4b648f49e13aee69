// The state of this node, as the header shows it.
import { withCode } from "./components.js";
import { formatTime, pluralize, toSentence } from "./format.js";
import { node } from "./node.js";

// nodeHealth returns a tone and a short label. For a failure, it also returns a title and an explanation.
export function nodeHealth() {
  const { overview, pollError, polledAt, points } = node;
  const failure = (label, title, text) => ({ tone: "failure", label, title, explanation: withCode(toSentence(text)) });
  if (pollError?.status === 0) {
    return failure("No response", "The node is not responding.", `This page shows the state at ${formatTime(points.at(-1)?.time ?? polledAt)}, and updates when the node is back`);
  }
  if (pollError) return failure("Unknown", "The node's state is not available.", pollError.message);
  if (overview.not_ready) return failure("Not ready", "This node cannot serve clients.", overview.not_ready);
  if (overview.warnings.length > 0) return { tone: "warning", label: pluralize(overview.warnings.length, "warning") };
  return { tone: "ok", label: "Ready" };
}
