// Short tables that have all of their rows in the DOM. See grid.js for long ones.
import { classes, h } from "./dom.js";
import { icon } from "./icons.js";

// columnClasses returns the CSS classes of a column's cells.
export const columnClasses = (column) =>
  classes(column.number && "number", column.wideScreenOnly && "wide-screen-only", column.class);

// chevronHeader and chevronCell make up the last column of a table whose rows are links.
export const chevronHeader = () => h("th", { class: "chevron", "aria-hidden": "true" });
export const chevronCell = () => h("td", { class: "chevron", "aria-hidden": "true" }, icon("right"));

// followRowLink opens the first link of a clicked row, unless the user clicked a control or selected text.
export function followRowLink(event) {
  if (!event.target.closest("a, button") && !String(getSelection())) event.currentTarget.querySelector("a")?.click();
}

// table renders rows. A column has a title and a cell function, and optionally number, wideScreenOnly and class. A
// column with the function isUsed is shown only if that function accepts at least one row. If href is set, it returns
// the link of a row.
export function table({ label, columns: allColumns, rows, href, emptyText }) {
  if (rows.length === 0) return h("p", { class: "empty" }, emptyText);
  const columns = allColumns.filter((column) => !column.isUsed || rows.some(column.isUsed));
  const renderRow = (row) =>
    h(
      "tr",
      href && { class: "link", onclick: followRowLink },
      columns.map((column, i) =>
        h(
          "td",
          { class: columnClasses(column) },
          href && i === 0 ? h("a", { href: href(row) }, column.cell(row)) : column.cell(row),
        ),
      ),
      href && chevronCell(),
    );
  return h(
    "div",
    { class: "scroll" },
    h(
      "table",
      { "aria-label": label },
      h(
        "thead",
        {},
        h(
          "tr",
          {},
          columns.map((column) => h("th", { scope: "col", class: columnClasses(column) }, column.title)),
          href && chevronHeader(),
        ),
      ),
      h("tbody", {}, rows.map(renderRow)),
    ),
  );
}
