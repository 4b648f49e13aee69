// The view of the effective configuration.
import { fetchJSON } from "./api.js";
import { card, emptyState, errorBanner, page } from "./components.js";
import { checkbox, searchInput } from "./controls.js";
import { h, setChildren, setText, slot } from "./dom.js";
import { pluralize } from "./format.js";

const renderSettings = (settings) =>
  h(
    "table",
    { class: "settings", "aria-label": "Configuration" },
    h(
      "thead",
      {},
      h(
        "tr",
        {},
        ["Setting", "Value", "Source"].map((title) => h("th", { scope: "col" }, title)),
      ),
    ),
    h(
      "tbody",
      {},
      settings.map((s) =>
        h(
          "tr",
          {},
          h("th", { scope: "row" }, s.key),
          h("td", {}, h("code", {}, s.value)),
          h("td", { class: "muted" }, s.source),
        ),
      ),
    ),
  );

// configurationView lists the settings, with a search field and an option to include the defaults.
export function configurationView() {
  let settings = [],
    search = "",
    showDefaults = false;
  const content = slot(),
    totalLabel = h("span", { class: "total", role: "status" });
  const draw = () => {
    const rows = settings.filter(
      (s) =>
        (showDefaults || s.source !== "default") &&
        `${s.key} ${s.value} ${s.source}`.toLowerCase().includes(search.toLowerCase()),
    );
    const emptyText =
      settings.length === 0
        ? "The settings are not available because natstomp is embedded in a host application."
        : showDefaults
          ? "No settings match your search."
          : "Select Show defaults to include the settings that have their default values.";
    setText(totalLabel, pluralize(rows.length, "setting"));
    setChildren(
      content,
      rows.length > 0 ? renderSettings(rows) : emptyState("settings", "No settings found", emptyText),
    );
  };
  fetchJSON("config").then(
    (response) => {
      settings = response.settings;
      draw();
    },
    (err) =>
      setChildren(
        content,
        h("div", { class: "card-body" }, errorBanner("The configuration could not be loaded.", err)),
      ),
  );
  const element = page(
    { title: "Configuration", subtitle: "The settings of this node. Secrets are hidden." },
    card(
      {
        note: [
          searchInput("Search by setting, value or source", "", (text) => {
            search = text;
            draw();
          }),
          totalLabel,
        ],
        actions: checkbox("Show defaults", false, (isChecked) => {
          showDefaults = isChecked;
          draw();
        }),
      },
      content,
    ),
  );
  return { element };
}
