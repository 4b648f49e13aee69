// DOM helpers. All elements are created here, and strings always become text nodes, so client input is never parsed as
// HTML.

const svgNamespace = "http://www.w3.org/2000/svg";

function populate(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (value === true) element.setAttribute(name, "");
    else if (value !== undefined && value !== null && value !== false) element.setAttribute(name, value);
  }
  element.append(...children.flat(Infinity).filter((child) => child !== undefined && child !== null && child !== false));
  return element;
}

// h creates an HTML element. Attributes that start with "on" become event listeners.
export const h = (tag, attributes, ...children) => populate(document.createElement(tag), attributes, children);

// svg creates an SVG element.
export const svg = (tag, attributes, ...children) => populate(document.createElementNS(svgNamespace, tag), attributes, children);

// setChildren replaces the children of an element.
export const setChildren = (element, ...children) => element.replaceChildren(...children.flat(Infinity).filter((child) => child !== undefined && child !== null && child !== false));

// updateChildren is like setChildren, for content that is redrawn periodically. It keeps the focus on the focused link,
// and leaves the DOM untouched if the content is unchanged.
export function updateChildren(element, ...children) {
  const updated = populate(element.cloneNode(), {}, children);
  if (updated.isEqualNode(element)) return;
  const focusedHref = element.contains(document.activeElement) && document.activeElement.href;
  setChildren(element, [...updated.childNodes]);
  [...element.querySelectorAll("a")].find((link) => link.href === focusedHref)?.focus({ preventScroll: true });
}

// setText sets the text of an element if it differs from the current text.
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// definitionList renders [name, value] pairs. Pairs with an undefined or empty value are omitted.
export function definitionList(list) {
  return h("dl", { class: "definitions" }, list.filter(([, value]) => value !== undefined && value !== "")
    .map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))));
}

// buttonGroup renders a row of toggle buttons of which exactly one is selected.
export function buttonGroup(label, options, selected, onSelect) {
  const buttons = options.map(([value, text]) => h("button", {
    type: "button", "aria-pressed": String(value === selected),
    onclick: () => {
      for (const [i, button] of buttons.entries()) button.setAttribute("aria-pressed", String(options[i][0] === value));
      onSelect(value);
    },
  }, text));
  return h("div", { class: "button-group", role: "group", "aria-label": label }, buttons);
}

// confirmDialog asks the user to confirm an irreversible action. The promise resolves to true if they confirm.
export function confirmDialog({ title, text, action }) {
  return new Promise((resolve) => {
    let confirmed = false;
    const dialog = h("dialog", { "aria-labelledby": "question", onclose: () => { dialog.remove(); resolve(confirmed); } },
      h("h2", { id: "question" }, title),
      h("p", {}, text),
      h("div", { class: "actions" },
        h("button", { type: "button", autofocus: true, onclick: () => dialog.close() }, "Cancel"),
        h("button", { type: "button", class: "danger", onclick: () => { confirmed = true; dialog.close(); } }, action)));
    document.body.append(dialog);
    dialog.showModal();
  });
}
