// The card that shows the oldest messages of a queue or a subscription, and lets the user select some of them.
import { fetchJSON } from "./api.js";
import { badge, card, errorBanner } from "./components.js";
import { button } from "./controls.js";
import { h, setChildren, setText, slot, updateChildren } from "./dom.js";
import { formatCount, formatTime, pluralize } from "./format.js";
import { renderMessage } from "./message.js";

const maxMessages = 1000;

// MessageBrowser loads the messages from path. If renderActions is set, messages can be selected, and renderActions
// returns the buttons for a list of selected message IDs.
export class MessageBrowser {
  #limit = 10;
  #isExpanded = false;
  #selectedIDs = new Set();
  #ids = [];

  constructor(path, renderActions) {
    Object.assign(this, { path, renderActions, content: h("div"), selectionLabel: h("span"), selectionActions: slot() });
    this.expandButton = button("Expand all", { class: "small", hidden: true, onclick: () => this.#setExpanded(!this.#isExpanded) });
    this.selectAllBox = h("input", { type: "checkbox", "aria-label": "Select all shown messages", onchange: (event) => this.#select(this.#ids, event.target.checked) });
    this.selectionBar = h("div", { class: "selection-bar needs-write", hidden: true },
      h("label", { class: "check" }, this.selectAllBox, this.selectionLabel), h("div", { class: "actions" }, this.selectionActions));
    this.element = card({
      title: "Messages", class: "messages", note: h("span", { class: "muted wide-screen-only" }, "Viewing does not consume them."),
      actions: [this.expandButton, button("Refresh", { icon: "refresh", class: "small", onclick: () => this.reload() })],
    }, this.selectionBar, this.content);
    this.reload();
  }

  // reload fetches the messages again. Messages that are still listed stay selected.
  async reload() {
    let messages = [];
    try {
      const response = await fetchJSON(this.path, { query: { limit: this.#limit } });
      messages = response.messages;
      setChildren(this.content, messages.length > 0 ? h("ol", {}, messages.map((message, i) => this.#renderMessage(message, i))) : h("p", { class: "empty" }, "There are no messages."),
        response.more && h("div", { class: "card-footer actions" }, this.#limit < maxMessages && button("Show more", { class: "small", onclick: () => this.#showMore() }),
          `Showing the oldest ${pluralize(messages.length, "message")}.`));
    } catch (err) {
      setChildren(this.content, h("div", { class: "card-body" }, errorBanner("The messages could not be loaded.", err)));
    }
    this.isEmpty = messages.length === 0;
    this.expandButton.hidden = messages.length < 2;
    this.#ids = this.renderActions ? messages.map((message) => message.id).filter(Boolean) : [];
    this.#selectedIDs = new Set(this.#ids.filter((id) => this.#selectedIDs.has(id)));
    this.#drawSelection();
  }

  // renderMessage moves some standard headers into the summary. x-seq is left out because it also counts internal records.
  #renderMessage({ headers: { "x-seq": sequence, timestamp, "content-length": length, ...headers }, ...message }, index) {
    const checkbox = this.renderActions && message.id && h("input", {
      type: "checkbox", class: "needs-write", value: message.id, "aria-label": `Select message ${index + 1}`, onchange: (event) => this.#select([message.id], event.target.checked),
    });
    return renderMessage({ ...message, headers }, {
      title: `#${index + 1}`, time: timestamp && formatTime(Number(timestamp), "date"), size: Number(length ?? 0), checkbox,
      badge: headers.redelivered === "true" && badge("neutral", "redelivered"), isOpen: this.#isExpanded || index === 0,
    });
  }

  #select(ids, isSelected) {
    for (const id of ids) this.#selectedIDs[isSelected ? "add" : "delete"](id);
    this.#drawSelection();
  }

  #drawSelection() {
    const ids = this.#ids.filter((id) => this.#selectedIDs.has(id));
    for (const checkbox of this.content.querySelectorAll("input")) checkbox.checked = this.#selectedIDs.has(checkbox.value);
    this.selectionBar.hidden = this.#ids.length === 0;
    this.selectAllBox.checked = ids.length > 0;
    this.selectAllBox.indeterminate = ids.length > 0 && ids.length < this.#ids.length;
    setText(this.selectionLabel, ids.length > 0 ? `${formatCount(ids.length)} selected` : "Select messages to move or delete them");
    updateChildren(this.selectionActions, ids.length > 0 && this.renderActions(ids));
  }

  #setExpanded(isExpanded) {
    this.#isExpanded = isExpanded;
    setText(this.expandButton, isExpanded ? "Collapse all" : "Expand all");
    for (const details of this.content.querySelectorAll("details")) details.open = isExpanded;
  }

  async #showMore() {
    const shownCount = this.#limit;
    this.#limit = Math.min(shownCount * 3, maxMessages);
    await this.reload();
    this.content.querySelectorAll("summary")[shownCount]?.focus({ preventScroll: true });
  }
}
