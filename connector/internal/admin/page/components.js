// The building blocks of the views. A tone is "ok", "warning", "failure", "info" or "neutral".
import { breakable, classes, h, svg } from "./dom.js";
import { toSentence } from "./format.js";
import { icon } from "./icons.js";
import { node } from "./node.js";

// page returns the root element of a view. back is the [URL, text] of the list that a detail view belongs to.
export function page({ title, status, subtitle, back, actions }, ...content) {
  return h(
    "section",
    { class: "stack" },
    h(
      "div",
      { class: "page-header" },
      h(
        "div",
        {},
        back && h("a", { class: "back", href: back[0] }, icon("left"), back[1]),
        h("div", { class: "title" }, h("h1", {}, typeof title === "string" ? breakable(title) : title), status),
        subtitle && h("p", {}, subtitle),
      ),
      actions && h("div", { class: "actions" }, actions),
    ),
    content,
  );
}

// card returns a box with a title. note follows the title, and actions are at the right.
export function card({ title, note, actions, class: className }, ...content) {
  return h(
    "div",
    { class: classes("card", className) },
    h(
      "div",
      { class: "card-header" },
      title && h("h2", {}, title),
      note,
      actions && h("div", { class: "actions" }, actions),
    ),
    content,
  );
}

// stats renders a row of headline numbers. Each has a label and a value, and optionally a detail, a tone and a link.
export function stats(list) {
  return h(
    "div",
    { class: "stats" },
    list
      .filter(Boolean)
      .map(({ label, value, detail, tone, href }) =>
        h(
          href ? "a" : "div",
          { class: "card stat", href },
          h("span", { class: "label" }, label),
          h("span", { class: classes("value", tone), title: value }, value),
          h("span", { class: "detail" }, detail),
        ),
      ),
  );
}

// badge renders a short state.
export const badge = (tone, text) =>
  h("span", { class: `badge ${tone}` }, tone !== "neutral" && tone !== "info" && icon(tone), text);

// banner renders a message across the page. The title and the actions are optional.
export const banner = (tone, title, content, actions) =>
  h(
    "div",
    { class: `banner ${tone}`, role: tone === "failure" && "alert" },
    icon(tone),
    h("div", {}, title && [h("b", {}, title), " "], content),
    actions,
  );

// errorBanner explains a failed request. Without a quorum, the banner above the view already gives the cause.
export const errorBanner = (title, err) =>
  err.status === 503 && node.overview?.quorum?.state === "lost"
    ? banner("info", title, "This page updates when the cluster has a quorum again.")
    : banner("failure", title, withCode(toSentence(err.message)));

// loadingSlot returns a slot that shows a notice until its content is drawn for the first time.
export const loadingSlot = () => h("div", { class: "slot" }, h("p", { class: "loading" }, "Loading…"));

// silentNodesBanner warns that a list lacks the data of nodes that did not respond.
export const silentNodesBanner = (names) =>
  names.length > 0 && banner("warning", "Some data is missing.", `These nodes did not respond: ${names.join(", ")}.`);

// withCode renders the parts of a text that are in backquotes as code.
export const withCode = (text) => text.split("`").map((part, i) => (i % 2 ? h("code", {}, part) : part));

// emptyState takes the place of a list without items.
export const emptyState = (iconName, title, text) =>
  h("p", { class: "empty" }, icon(iconName), h("b", {}, title), text);

// meter renders a bar that is filled to a fraction between 0 and 1.
export const meter = (fraction, tone = "blue") =>
  svg(
    "svg",
    { class: `meter ${tone}`, role: "img", "aria-label": `${Math.round(fraction * 100)}%` },
    svg("rect", {
      width: `${fraction > 0 ? Math.min(Math.max(fraction * 100, 1.5), 100) : 0}%`,
      height: "100%",
      rx: 3,
    }),
  );

// definitionList renders [name, value] pairs. Pairs with an undefined or empty value are omitted.
export function definitionList(list) {
  return h(
    "dl",
    { class: "definitions" },
    list
      .filter(([, value]) => value !== undefined && value !== "")
      .map(([name, value]) =>
        h("div", {}, h("dt", {}, name), h("dd", {}, typeof value === "string" ? breakable(value) : value)),
      ),
  );
}

// brand renders the logo and the name as a link to the overview.
export const brand = () =>
  h(
    "a",
    { class: "brand", href: "#/", "aria-label": "natstomp" },
    h("img", { src: new URL("icon.svg", import.meta.url), width: 28, height: 28, alt: "" }),
    h("span", {}, "natstomp"),
  );
