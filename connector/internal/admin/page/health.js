// The state of this node and its cluster, as the header shows it.
import { withCode } from "./components.js";
import { formatTime, pluralize, toSentence } from "./format.js";
import { node } from "./node.js";

const problem = (tone, label, title, text, href = "#/nodes") => ({
  tone,
  label,
  title,
  explanation: withCode(toSentence(text)),
  href,
});

// nodeHealth returns a tone, a short label and a link to the details. If clients are affected, it also returns a title
// and an explanation. The label is "Ready" only if the node can serve clients and store messages.
export function nodeHealth() {
  const { overview, pollError, polledAt, points } = node;
  if (pollError?.status === 0) {
    const time = formatTime(points.at(-1)?.time ?? polledAt);
    return problem(
      "failure",
      "No response",
      "The node is not responding.",
      `This page shows the state at ${time}, and updates when the node is back`,
    );
  }
  if (pollError) return problem("failure", "Unknown", "The node's state is not available.", pollError.message);
  const { quorum, not_ready: notReadyReason, warnings } = overview,
    failedCheck = overview.checks.find((check) => !check.ok);
  if (quorum?.state === "lost") {
    return problem(
      "failure",
      "No quorum",
      "The cluster cannot store or deliver queued messages.",
      `This node reaches ${quorum.nodes_up} of ${quorum.nodes} nodes, and the cluster needs ${quorum.needed}. Start the other nodes or repair the network, and it recovers by itself`,
    );
  }
  if (quorum?.state === "electing")
    return problem(
      "warning",
      "Electing",
      "The cluster is electing a leader.",
      "This normally takes a few seconds. Clients may have to wait",
    );
  if (quorum?.stopped?.length > 0)
    return { tone: "failure", label: `${pluralize(quorum.stopped.length, "stream")} stopped`, href: "#/nodes" };
  if (notReadyReason) return problem("failure", "Not ready", "This node cannot serve clients.", notReadyReason);
  if (failedCheck)
    return problem("failure", "Failing", `The ${failedCheck.name} check has failed.`, failedCheck.reason);
  if (quorum && quorum.nodes_up < quorum.nodes)
    return { tone: "warning", label: `${quorum.nodes_up} of ${quorum.nodes} nodes`, href: "#/nodes" };
  if (warnings.length > 0) return { tone: "warning", label: pluralize(warnings.length, "warning"), href: "#/" };
  return { tone: "ok", label: "Ready", href: "#/nodes" };
}
