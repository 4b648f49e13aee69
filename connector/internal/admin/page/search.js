// The view that searches the messages of all queues.
import { page } from "./components.js";
import { saveStateInURL } from "./controls.js";
import { h } from "./dom.js";
import { MessageBrowser } from "./message_browser.js";

// searchView shows the form and the matches. Its URL query has contains and selector.
export function searchView(query) {
  const messages = new MessageBrowser("messages", { query, onSearch: (filter) => saveStateInURL("search", filter) });
  const element = page(
    {
      title: "Find a message",
      subtitle: "Search all queues, including dead-letter queues and the queues of virtual topics.",
    },
    messages.element,
    h(
      "p",
      { class: "muted" },
      "A message that is in no queue has been consumed, has expired, or was dropped by a length limit. The page of its queue counts the last two. ",
      "To see what happens to the next one, watch the queue in the ",
      h("a", { href: "#/tail" }, "live tail"),
      ".",
    ),
  );
  return { element, dispose: () => messages.stop() };
}
