// A long, sortable table. It can have any number of rows, because only the visible ones are in the DOM.
import { loadingSlot } from "./components.js";
import { breakable, classes, h, updateChildren } from "./dom.js";
import { icon } from "./icons.js";
import { chevronCell, chevronHeader, columnClasses, followRowLink } from "./table.js";

const rowHeight = 40,
  overscanRows = 12;

let gridCount = 0;

// nameWidth estimates the width of a column in which a name of this length fits on two lines.
const nameWidth = (length) => `clamp(7rem, ${length / 4 + 1.25}rem, 26rem)`;

// Grid is a scrollable, sortable table. A column has a title, a width, and a cell function that returns a string or an
// element for a row. Optional fields of a column: number (numeric alignment), wideScreenOnly, key (its sort key),
// ascending (the key sorts in ascending order), tooltip, tone (returns the tone of a row's cell), isName (the cell is a
// string that may take two lines) and detail (returns a second, smaller line).
//
// get returns the row at an index, or undefined if it is not loaded yet. onRange is called with the range of rendered
// rows. href returns the link of a row. empty is shown when the table has no rows.
//
// The grid stores the user's choice in state.sort and state.reverse, and then calls onSort. The caller sorts the rows
// by state.sort, and the grid reverses them if needed.
export class Grid {
  constructor({ label, columns, get, onRange, href, state, onSort, empty }) {
    Object.assign(this, {
      columns,
      get,
      onRange,
      href,
      state,
      onSort,
      total: 0,
      maxNameLength: 0,
      activeIndex: -1,
      id: `grid${++gridCount}`,
    });
    this.headerCells = columns.map((column) => {
      const headerCell = h("th", { scope: "col", class: columnClasses(column), title: column.tooltip });
      if (column.width) headerCell.style.width = column.width;
      return headerCell;
    });
    this.topSpacer = h("tr", { "aria-hidden": "true" }, h("td"));
    this.bottomSpacer = h("tr", { "aria-hidden": "true" }, h("td"));
    this.body = h("tbody", {}, this.topSpacer, this.bottomSpacer);
    this.table = h(
      "table",
      { role: "grid", "aria-label": label },
      h("thead", {}, h("tr", {}, this.headerCells, chevronHeader())),
      this.body,
    );
    // In a narrow window or with long names, the table scrolls sideways instead of squeezing the columns without a
    // width.
    this.table.style.setProperty(
      "--min-width",
      `calc(${columns.map((column) => column.width ?? "var(--name-width)").join(" + ")} + var(--chevron-width))`,
    );
    this.emptyNotice = h("div", { hidden: true }, empty);
    this.loadingNotice = loadingSlot();
    this.viewport = h(
      "div",
      {
        class: "grid",
        tabindex: "0",
        role: "group",
        "aria-label": `${label}. Use the arrow keys to select a row. Press Enter to open it.`,
        onscroll: () => this.#scheduleDraw(),
        onkeydown: (event) => this.#onKeyDown(event),
        onfocus: () => this.#selectRow(Math.max(this.activeIndex, 0), false),
      },
      this.table,
      this.loadingNotice,
      this.emptyNotice,
    );
    this.element = this.viewport;
    this.renderedRows = new Map();
    this.#drawHeader();
    new ResizeObserver(() => this.#scheduleDraw()).observe(this.viewport);
  }

  #drawHeader() {
    for (const [i, { title, key, ascending }] of this.columns.entries()) {
      const direction =
        key === this.state.sort && (Boolean(ascending) === !this.state.reverse ? "ascending" : "descending");
      this.headerCells[i].ariaSort = direction || null;
      updateChildren(
        this.headerCells[i],
        key
          ? h("button", { type: "button", onclick: () => this.#sortBy(key) }, title, icon(direction || "sortable"))
          : title,
      );
    }
  }

  #sortBy(key) {
    Object.assign(this.state, { sort: key, reverse: key === this.state.sort && !this.state.reverse });
    this.#drawHeader();
    this.onSort();
  }

  #rowAt(index) {
    return this.get(this.state.reverse ? this.total - 1 - index : index);
  }

  // update redraws the visible rows after the data has changed.
  update(total) {
    this.total = total;
    this.loadingNotice.remove();
    this.emptyNotice.hidden = total > 0;
    this.table.setAttribute("aria-rowcount", total + 1);
    this.#draw();
  }

  scrollToTop() {
    this.viewport.scrollTop = 0;
    this.activeIndex = -1;
  }

  #scheduleDraw() {
    this.pendingFrame ??= requestAnimationFrame(() => {
      this.pendingFrame = undefined;
      this.#draw();
    });
  }

  #draw() {
    const first = Math.max(0, Math.floor(this.viewport.scrollTop / rowHeight) - overscanRows);
    // The viewport grows with its rows, so its current height may be too small. The window's height is an upper bound.
    const last = Math.min(this.total, Math.ceil((this.viewport.scrollTop + innerHeight) / rowHeight) + overscanRows);
    this.topSpacer.firstChild.style.height = `${first * rowHeight}px`;
    this.bottomSpacer.firstChild.style.height = `${Math.max(0, this.total - last) * rowHeight}px`;
    for (const [index, row] of this.renderedRows) {
      if (index >= first && index < last) continue;
      row.remove();
      this.renderedRows.delete(index);
    }
    let nextRow = this.topSpacer.nextSibling;
    for (let index = first; index < last; index++) {
      let row = this.renderedRows.get(index);
      if (!row) {
        row = h("tr", { id: `${this.id}-${index}`, class: "link", "aria-rowindex": index + 2, onclick: followRowLink });
        this.renderedRows.set(index, row);
        this.body.insertBefore(row, nextRow);
      }
      nextRow = row.nextSibling;
      this.#fillRow(row, this.#rowAt(index), index);
    }
    this.table.style.setProperty("--name-width", nameWidth(this.maxNameLength));
    if (this.state.reverse) this.onRange?.(this.total - last, Math.max(0, this.total - first));
    else this.onRange?.(first, last);
  }

  #fillRow(row, value, index) {
    row.classList.toggle("active", index === this.activeIndex);
    updateChildren(
      row,
      this.columns.map((column, i) => {
        if (value === undefined) return h("td", { class: columnClasses(column) });
        const content = column.cell(value),
          isZero = column.number && /^0( |\/|$)/.test(content);
        if (column.isName && !column.width) this.maxNameLength = Math.max(this.maxNameLength, content.length);
        const text = column.isName ? h("span", { class: "two-lines", title: content }, breakable(content)) : content;
        return h(
          "td",
          { class: classes(columnClasses(column), isZero && "zero", column.tone?.(value)) },
          i === 0 ? h("a", { href: this.href(value), title: content, tabindex: "-1" }, text) : text,
          column.detail?.(value),
        );
      }),
      chevronCell(),
    );
  }

  #openRow(index) {
    const value = this.#rowAt(index);
    if (value !== undefined) location.hash = this.href(value);
  }

  #onKeyDown(event) {
    if (event.target !== this.viewport) return;
    const rowsPerPage = Math.max(1, Math.floor(this.viewport.clientHeight / rowHeight) - 2);
    const targetIndex = {
      ArrowDown: this.activeIndex + 1,
      ArrowUp: this.activeIndex - 1,
      PageDown: this.activeIndex + rowsPerPage,
      PageUp: this.activeIndex - rowsPerPage,
      Home: 0,
      End: this.total - 1,
    }[event.key];
    if (event.key === "Enter") return this.#openRow(this.activeIndex);
    if (targetIndex === undefined) return;
    event.preventDefault();
    this.#selectRow(targetIndex, true);
  }

  #selectRow(index, scroll) {
    this.activeIndex = Math.min(Math.max(index, 0), this.total - 1);
    if (this.activeIndex < 0) return;
    const rowTop = this.activeIndex * rowHeight,
      viewportHeight = this.viewport.clientHeight - 2 * rowHeight;
    if (scroll && rowTop < this.viewport.scrollTop) this.viewport.scrollTop = rowTop;
    if (scroll && rowTop > this.viewport.scrollTop + viewportHeight) this.viewport.scrollTop = rowTop - viewportHeight;
    this.viewport.setAttribute("aria-activedescendant", `${this.id}-${this.activeIndex}`);
    this.#draw();
  }
}

// listState returns the search text and the sort order in a URL query, for use as the state of a Grid.
export function listState(query, columns, defaultSort) {
  const sort = columns.some((column) => column.key === query.get("sort")) ? query.get("sort") : defaultSort;
  return { search: query.get("search") ?? "", sort, reverse: query.has("reverse") };
}
