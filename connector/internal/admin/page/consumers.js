// The card that lists the clients of a queue or a subscription.
import { card } from "./components.js";
import { connectionURL, loginName } from "./connections.js";
import { h } from "./dom.js";
import { formatCount } from "./format.js";
import { isTeamMember } from "./node.js";
import { table } from "./table.js";

const columns = [
  { title: "User", class: "name", cell: loginName },
  { title: "Client ID", class: "wraps", cell: (r) => r.connect_client_id, isUsed: (r) => r.connect_client_id },
  { title: "Client address", cell: (r) => r.remote_addr },
  { title: "Node", wideScreenOnly: true, cell: (r) => r.node },
  { title: "Ack mode", wideScreenOnly: true, cell: (r) => r.ack },
  {
    title: "Selector",
    class: "selector",
    cell: (r) => r.selector && h("code", {}, r.selector),
    isUsed: (r) => r.selector,
  },
  { title: "Exclusive", cell: (r) => (r.exclusive ? "requested" : ""), isUsed: (r) => r.exclusive },
  { title: "Priority", number: true, cell: (r) => String(r.priority), isUsed: (r) => r.priority },
  { title: "Unacked", number: true, cell: (r) => formatCount(r.unacked) },
];

// consumersCard renders the "readers" of an API response.
export const consumersCard = (rows) =>
  card(
    { title: "Consumers", class: "consumers" },
    table({
      label: "Consumers",
      columns,
      rows,
      href: isTeamMember() ? undefined : (r) => connectionURL(r.connection),
      emptyText: "No consumer is connected.",
    }),
  );
