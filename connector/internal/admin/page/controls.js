// Buttons and form fields.
import { h } from "./dom.js";
import { icon } from "./icons.js";

// button returns a button with an optional icon.
export const button = (text, { icon: iconName, ...attributes }) =>
  h("button", { type: "button", ...attributes }, iconName && icon(iconName), text);

// buttonGroup renders a row of toggle buttons of which exactly one is selected. An option is [value, text], or
// [value, text, icon name] to show only an icon.
export function buttonGroup(label, options, selected, onSelect) {
  const buttons = options.map(([value, text, iconName]) =>
    button(!iconName && text, {
      icon: iconName,
      "aria-label": iconName && text,
      title: iconName && text,
      "aria-pressed": String(value === selected),
      onclick: () => {
        for (const [i, element] of buttons.entries())
          element.setAttribute("aria-pressed", String(options[i][0] === value));
        onSelect(value);
      },
    }),
  );
  return h("div", { class: "button-group", role: "group", "aria-label": label }, buttons);
}

// textInput returns a field for one line of text.
export const textInput = (attributes) =>
  h("input", { spellcheck: "false", autocomplete: "off", autocapitalize: "off", ...attributes });

let fieldCount = 0;

// field adds a label and an optional hint to an input element.
export function field(label, input, hint) {
  input.id = `field${++fieldCount}`;
  if (hint) input.setAttribute("aria-describedby", `${input.id}-hint`);
  return h(
    "div",
    { class: "field" },
    h("label", { for: input.id }, label),
    input,
    hint && h("p", { class: "hint", id: `${input.id}-hint` }, hint),
  );
}

// checkbox returns a labelled checkbox. It calls onChange with the new state.
export const checkbox = (label, checked, onChange) =>
  h(
    "label",
    { class: "check" },
    h("input", { type: "checkbox", checked, onchange: (event) => onChange(event.target.checked) }),
    label,
  );

// searchInput returns a search field. It calls onSearch 200 ms after the user stops typing.
export function searchInput(label, text, onSearch) {
  let timer = 0;
  return h(
    "div",
    { class: "search" },
    icon("search"),
    textInput({
      type: "search",
      value: text,
      placeholder: label,
      "aria-label": label,
      title: "Press / to search",
      oninput: (event) => {
        clearTimeout(timer);
        timer = setTimeout(() => event.target.isConnected && onSearch(event.target.value.trim()), 200);
      },
    }),
  );
}

// saveStateInURL stores the state of a view's controls in the URL, so that the browser's back button restores it.
export function saveStateInURL(path, state) {
  const query = new URLSearchParams(Object.entries(state).filter(([, value]) => value));
  history.replaceState(null, "", `#/${path}${query.size ? `?${query}` : ""}`);
}
