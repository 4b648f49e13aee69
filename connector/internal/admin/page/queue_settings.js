// The settings of a queue: the card that shows them, and the dialogs that create a queue and change its limits.
import { fetchJSON } from "./api.js";
import { badge, card, definitionList } from "./components.js";
import { button, checkbox, field, textInput } from "./controls.js";
import { openDialog } from "./dialog.js";
import { h, setChildren, slot } from "./dom.js";
import { queuePath, queueURL } from "./queue_status.js";

const labels = {
  max_length: "Maximum length",
  max_length_bytes: "Maximum length in bytes",
  overflow: "Overflow",
  max_age: "Message TTL",
  max_bytes: "Storage limit",
  expires: "Expires when unused",
  auto_delete: "Auto-delete",
  max_priority: "Highest priority",
  exclusive: "Exclusive consumer",
  prioritized: "Consumer priorities",
  ack_timeout: "Ack timeout",
  max_deliveries: "Maximum deliveries",
  dead_letter_queue: "Dead-letter queue",
};

// limitHints describes the settings that an operator can choose.
const limitHints = {
  max_length: "A number of messages, such as 10000.",
  max_length_bytes: "The total size of all bodies, such as 64MiB.",
  overflow: "What happens at one of the two maximums.",
  max_age: "The lifetime of new messages, such as 12h or 14d.",
  max_bytes: "The size in storage at which the queue rejects messages, such as 2GiB.",
  expires: "Deletes the queue after this time without a consumer, such as 30m.",
};

const overflowOptions = [
  ["drop-head", "Drop the oldest messages"],
  ["reject-publish", "Reject new messages"],
];

// sources maps the source of a value to its label and tooltip. Default values have neither.
const sources = {
  configuration: ["config", "Set in the configuration"],
  creator: ["client", "Set by the client that created the queue"],
  operator: ["operator", "Set by an operator"],
};

// formatValue spells sizes and durations like the other views do: "1GiB" as "1 GiB", and "1h30m" as "1 h 30 min".
function formatValue(name, value) {
  if (name === "dead_letter_queue") return value;
  return (
    { true: "yes", false: "no" }[value] ??
    value.replace(/(?<=\d)[a-z]+/gi, (unit) => ` ${unit === "m" ? "min" : unit} `).trim()
  );
}

function renderValue({ name, value, source }) {
  const text = formatValue(name, value),
    [label, tooltip] = sources[source] ?? [];
  return label ? [h("span", { title: tooltip }, badge("info", label)), " ", h("b", {}, text)] : text;
}

// settingsCard shows the settings in effect, and marks those that are not defaults.
export function settingsCard(queue, onChange) {
  const canChange = queue.settings.some((setting) => setting.changeable);
  return (
    queue.settings.length > 0 &&
    card(
      {
        title: "Settings",
        class: "queue-settings",
        actions:
          canChange &&
          button("Change limits", {
            icon: "edit",
            class: "small needs-write needs-admin",
            onclick: () => changeLimits(queue, onChange),
          }),
      },
      definitionList(
        queue.settings.map((setting) => [
          h("span", { title: setting.name }, labels[setting.name] ?? setting.name),
          renderValue(setting),
        ]),
      ),
    )
  );
}

// limitFields returns the form fields for settings. A field shows the operator's value, and is empty if the inherited
// value applies. changes returns the edited values in the API's format.
function limitFields(settings) {
  const inputs = settings.map(({ name, value, source, inherited }) => {
    const input =
      name !== "overflow"
        ? textInput({ placeholder: inherited ?? "default" })
        : h(
            "select",
            {},
            [["", inherited ? `Inherited (${inherited})` : "Default"], ...overflowOptions].map(([option, text]) =>
              h("option", { value: option }, text),
            ),
          );
    input.value = source === "operator" ? value : "";
    return { name, input, initialValue: input.value };
  });
  return {
    element: h(
      "div",
      { class: "field-grid" },
      inputs.map(({ name, input }) => field(labels[name], input, limitHints[name])),
    ),
    changes: () =>
      Object.fromEntries(
        inputs
          .filter(({ input, initialValue }) => input.value.trim() !== initialValue)
          .map(({ name, input }) => [name, input.value.trim() || null]),
      ),
  };
}

// describeChange returns the toast for the response to a created or changed queue.
function describeChange(text, { notes, silent_nodes: silentNodes }) {
  const remarks = [
    ...notes,
    silentNodes.length > 0 &&
      `These nodes did not respond, and will apply the change within a minute: ${silentNodes.join(", ")}.`,
  ].filter(Boolean);
  return [[text, ...remarks].join(" "), remarks.length > 0 ? "warning" : "ok"];
}

function changeLimits(queue, onChange) {
  const limits = limitFields(queue.settings.filter((setting) => setting.changeable)),
    confirmation = slot();
  let allowsDrop = false;
  limits.element.oninput = () => {
    // A confirmation is valid only for the values that the node has warned about.
    allowsDrop = false;
    setChildren(confirmation);
  };
  openDialog({
    title: `Change the limits of ${queue.name}`,
    action: "Save",
    fields: [limits.element, confirmation],
    text: "Changes apply at once on all nodes. An empty field uses the inherited value shown in grey. Enter none for no limit.",
    run: async () => {
      const body = limits.changes();
      if (Object.keys(body).length === 0) return ["No limits were changed.", "info"];
      try {
        const response = await fetchJSON(queuePath(queue.name), {
          method: "PATCH",
          query: { allow_drop: allowsDrop },
          body,
        });
        onChange();
        return describeChange("The limits were changed.", response);
      } catch (err) {
        if (err.status === 428)
          setChildren(
            confirmation,
            checkbox("Permanently delete the oldest messages", false, (isChecked) => {
              allowsDrop = isChecked;
            }),
          );
        throw err;
      }
    },
  });
}

// createQueue opens the dialog that creates a queue, and then shows the new queue.
export function createQueue() {
  const name = textInput({ required: true, placeholder: "orders.eu" }),
    limits = limitFields(Object.keys(limitHints).map((setting) => ({ name: setting })));
  openDialog({
    title: "Create a queue",
    action: "Create",
    text: "Only the name is required. You can change the limits later.",
    fields: [
      field("Name", name, "A name such as orders.eu, or a destination such as /queue/orders/eu."),
      limits.element,
    ],
    run: async () => {
      const response = await fetchJSON(queuePath(name.value.trim()), { method: "PUT", body: limits.changes() });
      location.hash = queueURL(response.name);
      return describeChange(`The queue ${response.name} was created.`, response);
    },
  });
}
