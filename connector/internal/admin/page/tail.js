// The live tail, which shows the messages of a topic as they arrive.
import { streamJSONLines } from "./api.js";
import { card, emptyState, errorBanner, page } from "./components.js";
import { field, saveStateInURL, textInput } from "./controls.js";
import { h, setChildren, setText, slot } from "./dom.js";
import { formatTime, formatCount, pluralize } from "./format.js";
import { renderMessage } from "./message.js";
import { publishButton } from "./publish.js";

const maxMessages = 500;

// tailView shows the form and the latest messages. Its URL query has destination and selector.
export function tailView(query) {
  const destination = textInput({ required: true, value: query.get("destination") ?? "", placeholder: "/topic/orders/*" });
  const selector = textInput({ value: query.get("selector") ?? "", placeholder: "amount > 100" });
  const button = h("button", { class: "primary" }, "Start"), totalLabel = h("span", { class: "total", role: "status" }), error = slot();
  const list = h("ol", { class: "tail", "aria-label": "Messages, newest first" });
  const placeholder = emptyState("tail", "No messages yet", "Messages appear here while the tail is running.");
  let controller = null, receivedCount = 0, pendingMessages = [];

  const draw = () => {
    if (pendingMessages.length === 0) return;
    const newestFirst = pendingMessages.slice(-maxMessages).reverse();
    pendingMessages = [];
    placeholder.hidden = true;
    list.prepend(...newestFirst.map((m) => renderMessage(m, { title: m.destination, time: formatTime(m.at), size: m.size })));
    while (list.childElementCount > maxMessages) list.lastChild.remove();
    setText(totalLabel, `${pluralize(receivedCount, "message")} received${receivedCount > maxMessages ? `, showing the latest ${formatCount(maxMessages)}` : ""}`);
  };
  const stop = () => {
    controller?.abort();
    controller = null;
    setText(button, "Start");
    if (receivedCount === 0) setText(totalLabel, "");
  };
  const follow = async () => {
    const currentController = controller = new AbortController();
    const params = { destination: destination.value.trim(), selector: selector.value.trim() };
    saveStateInURL("tail", params);
    receivedCount = 0;
    placeholder.hidden = false;
    for (const element of [list, error, totalLabel]) setChildren(element);
    setText(button, "Stop");
    let endReason = "The node closed the stream.";
    try {
      await streamJSONLines("tail", { query: params, signal: currentController.signal }, () => setText(totalLabel, "Waiting for messages"), (m) => {
        if (m.error) return void (endReason = m.error);
        receivedCount += 1 + m.skipped;
        if (pendingMessages.push(m) === 1) requestAnimationFrame(draw);
        if (pendingMessages.length > 2 * maxMessages) pendingMessages = pendingMessages.slice(-maxMessages);
      });
    } catch (err) {
      endReason = err.name === "TypeError" ? "The connection to the node was lost." : err.message;
    }
    if (controller !== currentController) return;
    draw();
    stop();
    setChildren(error, errorBanner("The live tail stopped.", new Error(endReason)));
  };
  const element = page({ title: "Live tail", subtitle: "Watch the messages of a topic as they arrive. Wildcards are allowed.", actions: publishButton() },
    h("form", { class: "card card-body inline-form", onsubmit: (event) => { event.preventDefault(); if (controller) stop(); else follow(); } },
      field("Topic", destination), field("Selector (optional)", selector), button),
    error, card({ title: "Messages", note: totalLabel }, placeholder, list));
  if (destination.value) follow();
  return { element, dispose: stop };
}
