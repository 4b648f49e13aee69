// The view of one durable subscription or virtual-topic queue.
import { encodeName, fetchJSON } from "./api.js";
import {
  banner,
  card,
  definitionList,
  emptyState,
  errorBanner,
  loadingSlot,
  page,
  silentNodesBanner,
  stats,
} from "./components.js";
import { consumersCard } from "./consumers.js";
import { button } from "./controls.js";
import { openDialog } from "./dialog.js";
import { breakable, classes, h, slot, updateChildren } from "./dom.js";
import { formatAge, formatCount, formatDuration, formatTime, pluralize } from "./format.js";
import { MessageBrowser } from "./message_browser.js";
import { startPolling } from "./poll.js";
import { pauseButton } from "./queue_actions.js";
import { pausedBanner } from "./queue_status.js";
import { lastActive, ownerName, subscriptionBadge } from "./subscriptions.js";

const subscriptionPath = (id) => `subscriptions/${encodeName(id)}`;

const purgeSubscription = (s, onChange) =>
  openDialog({
    title: `Purge ${s.name}?`,
    action: "Purge",
    isDestructive: true,
    text: `The backlog of ${pluralize(s.messages, "message")} will be permanently discarded. Other subscriptions keep their messages.`,
    run: async (showProgress) => {
      let response,
        count = 0;
      do {
        response = await fetchJSON(`${subscriptionPath(s.id)}/purge?last_seq=${response?.last_seq ?? 0}`, {
          method: "POST",
        });
        count += response.messages;
        showProgress(`${pluralize(count, "message")} purged so far.`);
      } while (response.more && response.messages > 0);
      onChange();
      return response.more
        ? [`The purge ran out of time after ${pluralize(count, "message")}.`, "warning"]
        : `${pluralize(count, "message")} purged.`;
    },
  });

const deleteSubscription = (s) =>
  openDialog({
    title: `Delete ${s.name}?`,
    action: "Delete",
    isDestructive: true,
    text: `The subscription and its backlog of ${pluralize(s.messages, "message")} will be permanently deleted. If its client subscribes again, it starts with new messages.`,
    run: async () => {
      const { messages } = await fetchJSON(subscriptionPath(s.id), { method: "DELETE" });
      location.hash = "#/subscriptions";
      return `The subscription and its ${pluralize(messages, "message")} were deleted.`;
    },
  });

const renderSummary = (s) => [
  pausedBanner(s),
  s.remark === "no consumers" &&
    banner(
      "warning",
      "No client is attached.",
      "The subscription keeps collecting messages. If its client will not come back, delete it.",
    ),
  stats([
    {
      label: "Backlog",
      value: formatCount(s.messages),
      tone: s.remark && "warning",
      detail: s.selector ? "before the selector is applied" : "messages",
    },
    { label: "Unacked", value: formatCount(s.unacked), detail: pluralize(s.readers.length, "consumer") },
    {
      label: "Oldest message",
      value: s.oldest_at ? formatAge(s.oldest_at) : "–",
      detail: s.oldest_at && "in the backlog",
    },
    {
      label: "Last active",
      value: lastActive(s),
      detail: s.attached ? `on ${s.nodes.join(", ")}` : formatTime(s.last_attached_at, "date"),
    },
  ]),
];

const renderDetails = (s) =>
  card(
    { title: "Details" },
    definitionList([
      ["Type", s.kind === "durable" ? "durable subscription" : "virtual-topic queue"],
      ["Destination", s.destination],
      ["Selector", s.selector && h("code", {}, s.selector)],
      ["Owner", ownerName(s)],
      ["Client ID", s.client_id],
      ["Created", formatTime(s.created_at, "date")],
      ["Expires when unused", s.expires_seconds ? `after ${formatDuration(s.expires_seconds)}` : "never"],
      ["ID", s.id],
      ["NATS stream", s.stream],
      ["NATS consumer", s.consumer],
    ]),
  );

// subscriptionView shows a subscription with its clients and its oldest messages.
export function subscriptionView(id, query) {
  const title = h("span", {}, "Subscription"),
    status = slot(),
    actions = h("div", { class: "slot needs-write" });
  const error = loadingSlot(),
    summary = slot(),
    consumers = slot(),
    details = h("div", { class: "stack" }),
    messages = new MessageBrowser(`${subscriptionPath(id)}/messages`, { query });
  const content = h(
    "div",
    { class: "slot", hidden: true },
    summary,
    h("div", { class: "with-side-column" }, h("div", { class: "stack" }, consumers, messages.element), details),
  );
  const onChange = () => {
    polling.pollNow();
    messages.reload();
  };
  const polling = startPolling(
    3000,
    async (signal) => {
      const s = await fetchJSON(subscriptionPath(id), { signal });
      content.hidden = false;
      updateChildren(title, breakable(s.name));
      updateChildren(error, silentNodesBanner(s.silent_nodes));
      updateChildren(status, subscriptionBadge(s));
      updateChildren(
        actions,
        s.kind !== "durable" && pauseButton(s, onChange),
        button("Purge", {
          icon: "purge",
          class: classes("danger", s.paused && "needs-admin"),
          onclick: () => purgeSubscription(s, onChange),
        }),
        button("Delete", {
          icon: "delete",
          class: classes("danger", s.kind !== "durable" && "needs-admin"),
          onclick: () => deleteSubscription(s),
        }),
      );
      updateChildren(summary, renderSummary(s));
      updateChildren(consumers, s.readers.length > 0 && consumersCard(s.readers));
      updateChildren(details, renderDetails(s));
    },
    (err) => {
      updateChildren(status);
      if (err.status !== 404) return updateChildren(error, errorBanner("The subscription could not be loaded.", err));
      content.hidden = true;
      updateChildren(actions);
      updateChildren(
        error,
        h(
          "div",
          { class: "card" },
          emptyState("subscription", "Subscription not found", "It may have been deleted, or have expired."),
        ),
      );
    },
  );
  return {
    element: page({ title, status, actions, back: ["#/subscriptions", "Subscriptions"] }, error, content),
    dispose: () => {
      polling.stop();
      messages.stop();
    },
  };
}
