// The frame around the views: the menu, and the header with the node's status, the user and the theme switch.
import { credentials } from "./api.js";
import { badge, banner, brand } from "./components.js";
import { button, buttonGroup } from "./controls.js";
import { h, setChildren, setText, slot, updateChildren } from "./dom.js";
import { nodeHealth } from "./health.js";
import { hostSelector } from "./host.js";
import { icon } from "./icons.js";
import { canWrite, isTeamMember, node, onNodeUpdate } from "./node.js";
import { savedTheme, setTheme } from "./theme.js";

const themes = [
  ["light", "Light theme", "light"],
  ["dark", "Dark theme", "dark"],
  ["system", "System theme", "system"],
];

function signOut() {
  credentials.forget();
  location.reload();
}

// A local caller without credentials is named by its address.
const isAddress = (name) => /:\d+$/.test(name);

function renderAccount(caller) {
  return [
    !isAddress(caller.name) && h("span", { class: "wide-screen-only" }, caller.name),
    caller.reads_only && h("span", { class: "wide-screen-only" }, badge("neutral", "read-only")),
    caller.team &&
      h(
        "span",
        { class: "wide-screen-only", title: "You see only what the policy allows you." },
        badge("neutral", "team"),
      ),
    credentials.authorization() &&
      button("", { icon: "signOut", class: "quiet", "aria-label": "Sign out", title: "Sign out", onclick: signOut }),
  ];
}

// createShell returns { element, show }. show(route, content) displays a view and marks its route in the menu.
// onHostChange is called when the user selects another virtual host.
export function createShell(routes, onHostChange) {
  const classOf = (route) => (route.forTeams ? null : "needs-admin");
  const links = routes.map((route) =>
    h(
      "a",
      { href: `#/${route.path}`, class: classOf(route), onclick: () => setMenuOpen(false) },
      icon(route.icon),
      route.title,
    ),
  );
  const version = h("footer"),
    nodeName = h("span", { class: "node-name" }),
    status = h("div", { class: "node-status", role: "status" });
  const account = h("div", { class: "account" }),
    outage = slot(),
    content = slot();
  const sidebar = h(
    "div",
    { class: "sidebar" },
    h(
      "div",
      {},
      brand(),
      h(
        "nav",
        { "aria-label": "Main navigation" },
        routes.map((route, i) => [route.group && h("p", { class: classOf(route) }, route.group), links[i]]),
      ),
      version,
    ),
  );
  const setMenuOpen = (isOpen) => {
    const hadFocus = sidebar.contains(document.activeElement),
      wasOpen = sidebar.classList.contains("open");
    menuButton.ariaExpanded = sidebar.classList.toggle("open", isOpen);
    if (isOpen) sidebar.querySelector("[aria-current]").focus();
    else if (wasOpen && hadFocus) menuButton.focus();
  };
  const menuButton = button("", {
    icon: "menu",
    class: "menu-button",
    "aria-label": "Menu",
    "aria-expanded": "false",
    onclick: () => setMenuOpen(menuButton.ariaExpanded !== "true"),
  });
  const main = h("main", { tabindex: "-1", class: "stack", onpointerdown: () => setMenuOpen(false) }, outage, content);
  const element = h(
    "div",
    {
      class: "shell",
      onkeydown: (event) => {
        if (event.key === "Escape") setMenuOpen(false);
      },
    },
    h(
      "a",
      {
        class: "skip",
        href: "#main",
        onclick: (event) => {
          event.preventDefault();
          main.focus();
        },
      },
      "Skip to content",
    ),
    sidebar,
    h(
      "header",
      {},
      brand(),
      nodeName,
      status,
      hostSelector(onHostChange),
      buttonGroup("Theme", themes, savedTheme(), setTheme),
      account,
      menuButton,
    ),
    main,
  );

  onNodeUpdate(() => {
    if (credentials.refusal !== null) return;
    const { overview } = node,
      { tone, label, title, explanation, href } = nodeHealth();
    document.body.classList.toggle("can-write", canWrite());
    document.body.classList.toggle("is-admin", overview !== null && !isTeamMember());
    updateChildren(status, isTeamMember() ? badge(tone, label) : h("a", { href }, badge(tone, label)));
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
