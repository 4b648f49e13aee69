// The frame around the views: the menu, and the header with the node's status, the user and the theme switch.
import { token } from "./api.js";
import { badge, banner, brand } from "./components.js";
import { button, buttonGroup } from "./controls.js";
import { h, setChildren, setText, slot, updateChildren } from "./dom.js";
import { nodeHealth } from "./health.js";
import { icon } from "./icons.js";
import { canWrite, node, onNodeUpdate } from "./node.js";
import { savedTheme, setTheme } from "./theme.js";

const themes = [["light", "Light theme", "light"], ["dark", "Dark theme", "dark"], ["system", "System theme", "system"]];

function signOut() {
  token.forget();
  location.reload();
}

function renderAccount(caller) {
  return [
    token.get() && h("span", { class: "wide-screen-only" }, caller.name),
    caller.reads_only && h("span", { class: "wide-screen-only" }, badge("neutral", "read-only")),
    token.get() && button("", { icon: "signOut", class: "quiet", "aria-label": "Sign out", title: "Sign out", onclick: signOut }),
  ];
}

// createShell returns { element, show }. show(route, content) displays a view and marks its route in the menu.
export function createShell(routes) {
  const links = routes.map((route) => h("a", { href: `#/${route.path}`, onclick: () => setMenuOpen(false) }, icon(route.icon), route.title));
  const version = h("footer"), nodeName = h("span", { class: "node-name" }), status = h("div", { class: "node-status", role: "status" });
  const account = h("div", { class: "account" }), outage = slot(), content = slot();
  const sidebar = h("div", { class: "sidebar" }, h("div", {}, brand(),
    h("nav", { "aria-label": "Main navigation" }, routes.map(({ group }, i) => [group && h("p", {}, group), links[i]])), version));
  const setMenuOpen = (isOpen) => {
    const hadFocus = sidebar.contains(document.activeElement), wasOpen = sidebar.classList.contains("open");
    menuButton.ariaExpanded = sidebar.classList.toggle("open", isOpen);
    if (isOpen) sidebar.querySelector("[aria-current]").focus();
    else if (wasOpen && hadFocus) menuButton.focus();
  };
  const menuButton = button("", {
    icon: "menu", class: "menu-button", "aria-label": "Menu", "aria-expanded": "false", onclick: () => setMenuOpen(menuButton.ariaExpanded !== "true"),
  });
  const main = h("main", { tabindex: "-1", class: "stack", onpointerdown: () => setMenuOpen(false) }, outage, content);
  const element = h("div", { class: "shell", onkeydown: (event) => { if (event.key === "Escape") setMenuOpen(false); } },
    h("a", { class: "skip", href: "#main", onclick: (event) => { event.preventDefault(); main.focus(); } }, "Skip to content"),
    sidebar, h("header", {}, brand(), nodeName, status, buttonGroup("Theme", themes, savedTheme(), setTheme), account, menuButton), main);

  onNodeUpdate(() => {
    const { overview } = node, { tone, label, title, explanation, href } = nodeHealth();
    document.body.classList.toggle("can-write", canWrite());
    updateChildren(status, h("a", { href }, badge(tone, label)));
    updateChildren(outage, explanation && banner(tone, title, explanation));
    if (!overview) return;
    updateChildren(nodeName, "Node ", h("b", {}, overview.node));
    updateChildren(account, renderAccount(overview.caller));
    setText(version, `Version ${overview.version}`);
  });
  const show = (route, view) => {
    for (const [i, link] of links.entries()) link.ariaCurrent = routes[i] === route ? "page" : null;
    setChildren(content, view);
  };
  return { element, show };
}
