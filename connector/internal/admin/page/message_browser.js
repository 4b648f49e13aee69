// The card that shows and searches stored messages, and lets the user select some of them.
import { fetchJSON } from "./api.js";
import { badge, banner, card, errorBanner, silentNodesBanner } from "./components.js";
import { button, field, textInput } from "./controls.js";
import { h, setChildren, setText, slot, updateChildren } from "./dom.js";
import { formatCount, formatTime, pluralize } from "./format.js";
import { selectedHost } from "./host.js";
import { describeConsumer, renderMessage } from "./message.js";
import { queueURL } from "./queue_status.js";

const maxMessages = 1000;

// filterFields returns the inputs for a text and a selector, with their initial values from a URL query.
export function filterFields(query) {
  const contains = textInput({ value: query?.get("contains") ?? "", placeholder: "In the body or a header" });
  const selector = textInput({ value: query?.get("selector") ?? "", placeholder: "amount > 100" });
  return {
    fields: [field("Text", contains), field("Selector", selector)],
    read: () => ({ contains: contains.value.trim(), selector: selector.value.trim() }),
  };
}

// MessageBrowser loads the messages from path, page by page. All options are optional. query is the URL query with the
// initial filter. If renderActions is set, messages can be selected, and it returns the buttons for a list of selected
// message IDs. If onSearch is set, messages are loaded only with a filter, and it is called with each new filter.
export class MessageBrowser {
  #limit = 10;
  #isExpanded = false;
  #selectedIDs = new Set();
  #ids = [];
  #filter;
  #controller;
  // The result so far. It starts at startCursor, and continues at next.
  #messages = [];
  #examinedCount = 0;
  #startCursor;
  #next;

  constructor(path, { query, renderActions, onSearch } = {}) {
    Object.assign(this, {
      path,
      renderActions,
      onSearch,
      content: h("div"),
      footer: h("div", { class: "card-footer actions" }),
      selectionLabel: h("span"),
      selectionActions: slot(),
    });
    const { fields, read } = filterFields(query);
    const search = (event) => {
      event.preventDefault();
      this.#filter = read();
      this.#startCursor = undefined;
      onSearch?.(this.#filter);
      this.reload();
    };
    this.expandButton = button("Expand all", {
      class: "small",
      hidden: true,
      onclick: () => this.#setExpanded(!this.#isExpanded),
    });
    this.selectAllBox = h("input", {
      type: "checkbox",
      "aria-label": "Select all shown messages",
      onchange: (event) => this.#select(this.#ids, event.target.checked),
    });
    this.selectionBar = h(
      "div",
      { class: "selection-bar needs-write", hidden: true },
      h("label", { class: "check" }, this.selectAllBox, this.selectionLabel),
      h("div", { class: "actions" }, this.selectionActions),
    );
    this.element = card(
      {
        title: "Messages",
        class: "messages",
        note: h("span", { class: "muted wide-screen-only" }, "Viewing does not consume them."),
        actions: [
          this.expandButton,
          button("Refresh", { icon: "refresh", class: "small", onclick: () => this.#restartAt(undefined) }),
        ],
      },
      h(
        "form",
        { class: "message-filter inline-form", role: "search", onsubmit: search },
        fields,
        h("button", {}, "Search"),
      ),
      this.selectionBar,
      this.content,
      this.footer,
    );
    this.#filter = read();
    this.reload();
  }

  get #isFiltered() {
    return Boolean(this.#filter.contains || this.#filter.selector);
  }

  // stop cancels a running search.
  stop() {
    this.#controller?.abort();
  }

  // reload fetches the messages again. Messages that are still listed stay selected.
  reload() {
    this.#messages = [];
    this.#examinedCount = 0;
    this.#next = this.#startCursor;
    return this.#load();
  }

  #restartAt(cursor) {
    this.#startCursor = cursor;
    this.reload();
  }

  // load fetches pages until it has enough messages, or has examined all.
  async #load() {
    this.stop();
    const controller = new AbortController();
    this.#controller = controller;
    let notice,
      hasMore = this.#isFiltered || !this.onSearch;
    this.isEmpty = false;
    try {
      while (hasMore && this.#messages.length < this.#limit) {
        if (this.#isFiltered) this.#drawProgress();
        const query = {
          ...this.#filter,
          host: selectedHost,
          limit: this.#limit - this.#messages.length,
          cursor: this.#next,
        };
        const page = await fetchJSON(this.path, { query, signal: controller.signal });
        this.#messages.push(...page.messages);
        this.#examinedCount += page.examined;
        ({ next: this.#next, more: hasMore } = page);
        if (page.offline_streams)
          notice = banner(
            "warning",
            "Some queues were not searched.",
            `These streams are offline: ${page.offline_streams.join(", ")}.`,
          );
        if (page.silent_nodes) notice = silentNodesBanner(page.silent_nodes);
        if (hasMore && page.messages.length > 0) this.#drawMessages();
      }
    } catch (err) {
      if (controller !== this.#controller) return;
      if (err.name !== "AbortError") notice = errorBanner("The messages could not be loaded.", err);
      hasMore = err.name === "AbortError";
      if (!hasMore && this.#messages.length === 0) return this.#drawResult(notice, "");
    }
    this.#drawResult(notice, this.#describeResult(hasMore), hasMore && this.#moreButton());
  }

  #describeResult(hasMore) {
    const count = this.#messages.length,
      examined = pluralize(this.#examinedCount, "message");
    if (this.#isFiltered)
      return `${pluralize(count, "match", "matches")} among ${examined}${hasMore ? " so far" : ""}.`;
    if (this.onSearch) return "Enter a text or a selector.";
    if (count === 0) return "There are no messages.";
    if (this.#startCursor)
      return `Showing messages ${formatCount(this.#messages[0].position)} to ${formatCount(this.#messages.at(-1).position)}.`;
    return hasMore ? `Showing the oldest ${pluralize(count, "message")}.` : "";
  }

  #moreButton() {
    if (this.#messages.length >= maxMessages)
      return button(`Next ${formatCount(maxMessages)}`, { class: "small", onclick: () => this.#restartAt(this.#next) });
    return button(this.#isFiltered ? "Search further" : "Show more", {
      class: "small",
      onclick: () => this.#showMore(),
    });
  }

  #drawProgress() {
    if (this.#messages.length === 0) this.#drawMessages();
    this.footer.hidden = false;
    updateChildren(
      this.footer,
      button("Stop", { class: "small", onclick: () => this.stop() }),
      `Searching… ${this.#describeResult(true)}`,
    );
  }

  #drawResult(notice, text, moreButton) {
    const isPlaceholder = this.#messages.length === 0 && !moreButton;
    this.#drawMessages();
    if (isPlaceholder && text) this.content.append(h("p", { class: "empty", role: "status" }, text));
    if (notice) this.content.prepend(h("div", { class: "card-body" }, notice));
    this.footer.hidden = isPlaceholder || !text;
    updateChildren(this.footer, moreButton, !isPlaceholder && text);
    this.isEmpty = this.#messages.length === 0 && !this.#isFiltered;
    this.#selectedIDs = new Set(this.#ids.filter((id) => this.#selectedIDs.has(id)));
  }

  #drawMessages() {
    const messages = this.#messages;
    setChildren(
      this.content,
      messages.length > 0 &&
        h(
          "ol",
          {},
          messages.map((message, i) => this.#renderMessage(message, i)),
        ),
    );
    this.expandButton.hidden = messages.length < 2;
    this.#ids = this.renderActions ? messages.map((message) => message.id).filter(Boolean) : [];
    this.#drawSelection();
  }

  // renderMessage moves some standard headers into the summary. x-seq is left out because it also counts internal
  // records.
  #renderMessage(
    { headers: { "x-seq": sequence, timestamp, "content-length": length, ...headers }, ...message },
    index,
  ) {
    const { id, position, queue, unacked_by: holder } = message;
    const checkbox =
      this.renderActions &&
      id &&
      h("input", {
        type: "checkbox",
        class: "needs-write",
        value: id,
        "aria-label": `Select message ${position}`,
        onchange: (event) => this.#select([id], event.target.checked),
      });
    const queueLink =
      queue &&
      h(
        "a",
        {
          href: `${message.subscription ? `#/subscriptions/${message.subscription}` : queueURL(queue)}?${new URLSearchParams(this.#filter)}`,
        },
        queue,
      );
    return renderMessage(
      { ...message, headers },
      {
        title: `${queue ?? ""} #${position}`.trim(),
        time: timestamp && formatTime(Number(timestamp), "date"),
        size: Number(length ?? new Blob([message.body ?? ""]).size),
        checkbox,
        badge: [
          holder && badge("info", "unacked"),
          headers["x-due"] && badge("neutral", "delayed"),
          headers.redelivered === "true" && badge("neutral", "redelivered"),
          headers.expires > 0 && headers.expires < Date.now() && badge("warning", "expired"),
        ],
        facts: [
          ["Queue", queueLink],
          ["ID", id],
          ["Unacked by", holder && describeConsumer(holder)],
        ],
        isOpen: this.#isExpanded || index === 0,
      },
    );
  }

  #select(ids, isSelected) {
    for (const id of ids) this.#selectedIDs[isSelected ? "add" : "delete"](id);
    this.#drawSelection();
  }

  #drawSelection() {
    const ids = this.#ids.filter((id) => this.#selectedIDs.has(id));
    for (const checkbox of this.content.querySelectorAll("input"))
      checkbox.checked = this.#selectedIDs.has(checkbox.value);
    this.selectionBar.hidden = this.#ids.length === 0;
    this.selectAllBox.checked = ids.length > 0;
    this.selectAllBox.indeterminate = ids.length > 0 && ids.length < this.#ids.length;
    setText(
      this.selectionLabel,
      ids.length > 0 ? `${formatCount(ids.length)} selected` : "Select messages to move or delete them",
    );
    updateChildren(this.selectionActions, ids.length > 0 && this.renderActions(ids));
  }

  #setExpanded(isExpanded) {
    this.#isExpanded = isExpanded;
    setText(this.expandButton, isExpanded ? "Collapse all" : "Expand all");
    for (const details of this.content.querySelectorAll("details")) details.open = isExpanded;
  }

  async #showMore() {
    const shownCount = this.#messages.length;
    this.#limit = Math.min(Math.max(shownCount * 3, this.#limit), maxMessages);
    await this.#load();
    this.content.querySelectorAll("summary")[shownCount]?.focus({ preventScroll: true });
  }
}
