// The dialog that publishes a message.
import { fetchJSON } from "./api.js";
import { button, checkbox, field, textInput } from "./controls.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { formatBytes } from "./format.js";

// parseHeaders parses lines of the form "name: value".
function parseHeaders(text) {
  const headers = new Map();
  for (const line of text.split("\n").filter((candidate) => candidate.trim())) {
    const colon = line.indexOf(":"),
      name = line.slice(0, Math.max(colon, 0)).trim();
    if (!name) throw new Error(`Write each header as name: value. The line "${line}" has no name.`);
    if (headers.has(name)) throw new Error(`The header ${name} appears twice.`);
    headers.set(name, line.slice(colon + 1).trim());
  }
  return Object.fromEntries(headers);
}

function openPublishDialog(initialDestination, onPublished) {
  const destination = textInput({
    required: true,
    value: initialDestination,
    placeholder: "/queue/orders or /topic/prices",
  });
  const body = h("textarea", { rows: 7, spellcheck: "false", autofocus: Boolean(initialDestination) });
  const headers = h("textarea", { rows: 3, spellcheck: "false", placeholder: "content-type: application/json" });
  let isBase64 = false;
  openDialog({
    title: "Publish a message",
    action: "Publish",
    fields: [
      field("Destination", destination),
      field("Body", body),
      checkbox("The body is binary data in Base64", false, (isChecked) => {
        isBase64 = isChecked;
      }),
      field(
        "Headers (optional)",
        headers,
        "One header per line, as in a SEND frame. For example, priority: 5 or x-delay: 60000.",
      ),
    ],
    run: async () => {
      const message = {
        destination: destination.value.trim(),
        headers: parseHeaders(headers.value),
        [isBase64 ? "body_base64" : "body"]: body.value,
      };
      const response = await fetchJSON("messages", { method: "POST", body: message });
      onPublished?.();
      return `Published ${formatBytes(response.bytes)} to ${response.destination}.`;
    },
  });
}

// publishButton opens the dialog. Both of its arguments are optional.
export const publishButton = (destination, onPublished) =>
  button("Publish", {
    icon: "send",
    class: "primary needs-write",
    onclick: () => openPublishDialog(destination, onPublished),
  });
