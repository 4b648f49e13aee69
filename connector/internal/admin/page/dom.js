// DOM helpers. All elements are created here, and strings always become text nodes, so client input is never parsed as
// HTML.

const svgNamespace = "http://www.w3.org/2000/svg";

// flatten returns the children as a flat list, without the values that stand for "nothing".
const flatten = (children) =>
  children.flat(Infinity).filter((child) => child !== undefined && child !== null && child !== false && child !== "");

function populate(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (name.startsWith("on")) element[name] = value;
    else if (value === true) element.setAttribute(name, "");
    else if (value !== undefined && value !== null && value !== false) element.setAttribute(name, value);
  }
  setChildren(element, children);
  return element;
}

// h creates an HTML element. Attributes that start with "on" become event handlers.
export const h = (tag, attributes, ...children) => populate(document.createElement(tag), attributes, children);

// svg creates an SVG element.
export const svg = (tag, attributes, ...children) =>
  populate(document.createElementNS(svgNamespace, tag), attributes, children);

// slot returns a container for content that is drawn later. It does not affect the layout.
export const slot = () => h("div", { class: "slot" });

// breakable returns a name that wraps after its dots and slashes, rather than in the middle of a word.
export const breakable = (name) => name.split(/(?<=[./])/).map((part, i) => [i > 0 && h("wbr"), part]);

// classes joins class names, and skips the empty ones.
export const classes = (...names) => names.filter(Boolean).join(" ") || undefined;

// setChildren replaces the children of an element.
export const setChildren = (element, ...children) => element.replaceChildren(...flatten(children));

// updateChildren is like setChildren, for content that is redrawn periodically. It changes the existing nodes to match
// the new ones, which preserves the focus and the text selection. The content's only event handler may be onclick.
export function updateChildren(element, ...children) {
  const nodes = flatten(children).map((child) => (child instanceof Node ? child : new Text(child)));
  while (element.childNodes.length > nodes.length) element.lastChild.remove();
  for (const [i, node] of nodes.entries()) {
    if (i < element.childNodes.length) updateNode(element.childNodes[i], node);
    else element.append(node);
  }
}

function updateNode(current, wanted) {
  if (current.nodeName !== wanted.nodeName) return current.replaceWith(wanted);
  if (current instanceof Text) return setText(current, wanted.data);
  for (const name of current.getAttributeNames()) if (!wanted.hasAttribute(name)) current.removeAttribute(name);
  for (const { name, value } of wanted.attributes)
    if (current.getAttribute(name) !== value) current.setAttribute(name, value);
  current.onclick = wanted.onclick;
  updateChildren(current, [...wanted.childNodes]);
}

// setText sets the text of a node if it differs from the current text.
export function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}
