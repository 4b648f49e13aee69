// The live tail, which shows the messages of a topic as they arrive, or what happens to the messages of a queue.
import { streamJSONLines } from "./api.js";
import { badge, card, emptyState, errorBanner, page } from "./components.js";
import { field, saveStateInURL, textInput } from "./controls.js";
import { h, setChildren, setText, slot } from "./dom.js";
import { formatCount, formatTime, pluralize } from "./format.js";
import { icon } from "./icons.js";
import { consumerName, describeConsumer, previewBody, renderMessage } from "./message.js";
import { filterFields } from "./message_browser.js";
import { publishButton } from "./publish.js";
import { queuePath, queueURL } from "./queue_status.js";

const maxMessages = 500;

const eventTones = {
  delivered: "info",
  acked: "ok",
  nacked: "warning",
  requeued: "warning",
  "dead-lettered": "failure",
  discarded: "failure",
  lost: "warning",
};

const isQueue = (destination) => destination.startsWith("/queue/") || !destination.includes("/");

const renderTopicMessage = (m) => renderMessage(m, { title: m.destination, time: formatTime(m.at), size: m.size });

function renderQueueEvent({ event, at, id, sequence, consumer, reason, to, message = {}, size, lost }) {
  const name = id ?? (sequence && `#${sequence}`);
  const text =
    event === "lost"
      ? `${lost ? `At least ${pluralize(lost, "event was", "events were")} skipped` : "Events may be missing"}, because ${reason}.`
      : [
          name,
          consumer && `${event === "delivered" ? "to" : "by"} ${consumerName(consumer)}`,
          to && `to ${to}`,
          reason && `reason: ${reason}`,
          previewBody(message),
        ]
          .filter(Boolean)
          .join(" · ");
  return renderMessage(message, {
    title: h("span", { class: "event-kind" }, badge(eventTones[event] ?? "neutral", event)),
    text,
    time: formatTime(at),
    size: size ?? 0,
    facts: [
      ["ID", name],
      ["Consumer", consumer && describeConsumer(consumer)],
      ["Moved to", to && h("a", { href: queueURL(to) }, to)],
      ["Reason", reason],
    ],
  });
}

// watchLink returns the button that opens the live tail of a queue.
export const watchLink = (name) =>
  h("a", { class: "button", href: `#/tail?${new URLSearchParams({ destination: name })}` }, icon("tail"), "Watch");

// tailView shows the form and the latest messages. Its URL query has destination, contains and selector.
export function tailView(query) {
  const destination = textInput({
    required: true,
    value: query.get("destination") ?? "",
    placeholder: "/topic/orders/* or /queue/orders",
  });
  const filter = filterFields(query);
  const button = h("button", { class: "primary" }, "Start"),
    totalLabel = h("span", { class: "total", role: "status" }),
    error = slot();
  const list = h("ol", { class: "tail", "aria-label": "Messages, newest first" });
  const placeholder = emptyState("tail", "No messages yet", "Messages appear here while the tail is running.");
  let controller = null,
    receivedCount = 0,
    pendingMessages = [],
    isWatch = false;

  const draw = () => {
    if (pendingMessages.length === 0) return;
    const newestFirst = pendingMessages.slice(-maxMessages).reverse();
    pendingMessages = [];
    placeholder.hidden = true;
    list.prepend(...newestFirst.map(isWatch ? renderQueueEvent : renderTopicMessage));
    while (list.childElementCount > maxMessages) list.lastChild.remove();
    setText(
      totalLabel,
      `${pluralize(receivedCount, isWatch ? "event" : "message")} received${receivedCount > maxMessages ? `, showing the latest ${formatCount(maxMessages)}` : ""}`,
    );
  };
  const stop = () => {
    controller?.abort();
    controller = null;
    draw(); // The list must not change after this.
    setText(button, "Start");
    if (receivedCount === 0) setText(totalLabel, "");
  };
  const follow = async () => {
    controller = new AbortController();
    const currentController = controller;
    const params = { destination: destination.value.trim(), ...filter.read() };
    isWatch = isQueue(params.destination);
    pendingMessages = [];
    saveStateInURL("tail", params);
    receivedCount = 0;
    placeholder.hidden = false;
    for (const element of [list, error, totalLabel]) setChildren(element);
    setText(button, "Stop");
    let endReason = "The node closed the stream.";
    try {
      await streamJSONLines(
        isWatch ? `${queuePath(params.destination)}/events` : "tail",
        { query: params, signal: currentController.signal },
        () => setText(totalLabel, "Waiting for messages"),
        (m) => {
          if (m.error) {
            endReason = m.error;
            return;
          }
          receivedCount += 1 + (m.skipped ?? 0);
          if (pendingMessages.push(m) === 1) requestAnimationFrame(draw);
          if (pendingMessages.length > 2 * maxMessages) pendingMessages = pendingMessages.slice(-maxMessages);
        },
      );
    } catch (err) {
      endReason = err.name === "TypeError" ? "The connection to the node was lost." : err.message;
    }
    if (controller !== currentController) return;
    stop();
    setChildren(error, errorBanner("The live tail stopped.", new Error(endReason)));
  };
  const element = page(
    {
      title: "Live tail",
      subtitle:
        "Watch the messages of a topic as they arrive, or see what happens to the messages of a queue. Nothing is consumed.",
      actions: publishButton(),
    },
    h(
      "form",
      {
        class: "card card-body inline-form",
        onsubmit: (event) => {
          event.preventDefault();
          if (controller) stop();
          else follow();
        },
      },
      field("Topic or queue", destination),
      filter.fields,
      button,
    ),
    error,
    card({ title: "Messages", note: totalLabel }, placeholder, list),
  );
  if (destination.value) follow();
  return { element, dispose: stop };
}
