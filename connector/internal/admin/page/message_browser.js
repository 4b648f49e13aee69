// The card that shows the oldest messages of a queue or a subscription.
import { fetchJSON } from "./api.js";
import { badge, card, errorBanner } from "./components.js";
import { button } from "./controls.js";
import { h, setChildren, setText } from "./dom.js";
import { formatTime, pluralize } from "./format.js";
import { renderMessage } from "./message.js";

const maxMessages = 1000;

// renderStoredMessage moves the standard headers into the summary.
function renderStoredMessage({ headers: { "x-seq": number, timestamp, "content-length": length, ...headers }, ...message }, options) {
  return renderMessage({ ...message, headers }, {
    title: `#${number}`, time: timestamp && formatTime(Number(timestamp), "date"), size: Number(length ?? 0),
    badge: headers.redelivered === "true" && badge("neutral", "redelivered"), ...options,
  });
}

// messageBrowser loads the messages from path. It returns { element, reload }.
export function messageBrowser(path) {
  const content = h("div"), expandButton = button("Expand all", { class: "small", onclick: () => setExpanded(!isExpanded) });
  let limit = 10, isExpanded = false;
  const setExpanded = (value) => {
    isExpanded = value;
    setText(expandButton, value ? "Collapse all" : "Expand all");
    for (const details of content.querySelectorAll("details")) details.open = value;
  };
  const showMore = async () => {
    const shownCount = limit;
    limit = Math.min(limit * 3, maxMessages);
    await reload();
    content.querySelectorAll("summary")[shownCount]?.focus({ preventScroll: true });
  };
  const reload = async () => {
    try {
      const { messages, more } = await fetchJSON(path, { query: { limit } });
      expandButton.hidden = messages.length < 2;
      setChildren(content, messages.length === 0 ? h("p", { class: "empty" }, "There are no messages.")
        : h("ol", {}, messages.map((message, i) => renderStoredMessage(message, { isOpen: isExpanded || i === 0 }))),
      more && h("div", { class: "card-footer actions" }, limit < maxMessages && button("Show more", { class: "small", onclick: showMore }),
        `Showing the oldest ${pluralize(messages.length, "message")}.`));
    } catch (err) {
      setChildren(content, h("div", { class: "card-body" }, errorBanner("The messages could not be loaded.", err)));
    }
  };
  reload();
  const element = card({
    title: "Messages", note: h("span", { class: "muted wide-screen-only" }, "Viewing does not consume them."),
    actions: [expandButton, button("Refresh", { icon: "refresh", class: "small", onclick: reload })],
  }, content);
  return { element, reload };
}
