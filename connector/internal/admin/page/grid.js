// Tables. Grid is virtualized: it can have any number of rows, and only the visible ones are in the DOM.
import { h, setText, setChildren } from "./dom.js";

const rowHeight = 28, overscanRows = 12;

let gridCount = 0;

// Grid is a scrollable, sortable table. A column has a title, a width, and a cell function that returns a string or an
// element for a row. Optional fields of a column: number (numeric alignment), wideScreenOnly, key (its sort key),
// ascending, tooltip, and isWarning (reports whether to highlight a row's cell).
//
// get returns the row at an index, or undefined if it is not loaded yet. onRange is called with the range of rendered
// rows. href returns the link of a row. sort is called with the chosen sort key, and sortKey is the initial sort key.
// emptyText is shown when the table has no rows.
export class Grid {
  constructor({ label, columns, get, onRange, href, sort, sortKey, emptyText }) {
    Object.assign(this, { columns, get, onRange, href, total: 0, activeIndex: -1, id: `grid${++gridCount}` });
    this.headerCells = columns.map((column) => {
      const headerCell = h("th", { scope: "col", class: this.#classes(column) },
        column.key ? h("button", { type: "button", title: column.tooltip, onclick: () => { this.markSorted(column.key); sort(column.key); } }, column.title)
          : h("span", { title: column.tooltip }, column.title));
      if (column.width) headerCell.style.width = column.width;
      return headerCell;
    });
    this.topSpacer = h("tr", { "aria-hidden": "true" }, h("td"));
    this.bottomSpacer = h("tr", { "aria-hidden": "true" }, h("td"));
    this.body = h("tbody", {}, this.topSpacer, this.bottomSpacer);
    this.table = h("table", { role: "grid", "aria-label": label }, h("thead", {}, h("tr", {}, this.headerCells)), this.body);
    // In a narrow window the table scrolls sideways. Otherwise the column without a width would shrink to nothing.
    this.table.style.setProperty("--min-width", `calc(${columns.map((column) => column.width ?? "10rem").join(" + ")})`);
    this.emptyNotice = h("p", { class: "empty", hidden: true }, emptyText);
    this.viewport = h("div", {
      class: "grid", tabindex: "0", role: "group", "aria-label": `${label}. Use the arrow keys to select a row. Press Enter to open it.`,
      onscroll: () => this.#scheduleDraw(), onkeydown: (event) => this.#onKeyDown(event), onfocus: () => this.#selectRow(Math.max(this.activeIndex, 0), false),
    }, this.table, this.emptyNotice);
    this.element = this.viewport;
    this.renderedRows = new Map();
    this.markSorted(sortKey);
    new ResizeObserver(() => this.#scheduleDraw()).observe(this.viewport);
  }

  #classes(column) {
    return [column.number && "number", column.wideScreenOnly && "wide-screen-only"].filter(Boolean).join(" ") || undefined;
  }

  // markSorted marks the header of the column with the given sort key.
  markSorted(key) {
    for (const [i, column] of this.columns.entries()) {
      if (column.key && column.key === key) this.headerCells[i].setAttribute("aria-sort", column.ascending ? "ascending" : "descending");
      else this.headerCells[i].removeAttribute("aria-sort");
    }
  }

  // update redraws the visible rows after the data has changed. isTotalKnown is false until the number of rows has
  // been loaded.
  update(total, isTotalKnown = true) {
    this.total = total;
    this.emptyNotice.hidden = total > 0 || !isTotalKnown;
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
    const last = Math.min(this.total, Math.ceil((this.viewport.scrollTop + this.viewport.clientHeight) / rowHeight) + overscanRows);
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
        row = h("tr", { id: `${this.id}-${index}`, "aria-rowindex": index + 2, onclick: (event) => this.#onClick(event, index) },
          this.columns.map((column) => h("td", { class: this.#classes(column) })));
        this.renderedRows.set(index, row);
        this.body.insertBefore(row, nextRow);
      }
      nextRow = row.nextSibling;
      this.#fillRow(row, this.get(index), index);
    }
    this.onRange?.(first, last);
  }

  #fillRow(row, value, index) {
    row.classList.toggle("active", index === this.activeIndex);
    for (const [i, column] of this.columns.entries()) {
      const cell = row.cells[i], text = value === undefined ? "" : column.cell(value);
      if (i === 0 && value !== undefined && this.href) {
        let link = cell.firstChild;
        if (!link) cell.append(link = h("a", { tabindex: "-1" }));
        link.setAttribute("href", this.href(value));
        setText(link, text);
        link.title = text;
      } else if (text instanceof Node) setChildren(cell, text);
      else setText(cell, text);
      cell.classList.toggle("zero", Boolean(column.number) && /^0( |\/|$)/.test(text));
      if (column.isWarning) cell.classList.toggle("error", value !== undefined && column.isWarning(value));
    }
  }

  #onClick(event, index) {
    if (event.target.closest("a") || String(getSelection())) return;
    this.#openRow(index);
  }

  #openRow(index) {
    const value = this.get(index);
    if (value !== undefined && this.href) location.hash = this.href(value);
  }

  #onKeyDown(event) {
    if (event.target !== this.viewport) return;
    const rowsPerPage = Math.max(1, Math.floor(this.viewport.clientHeight / rowHeight) - 2);
    const targetIndex = {
      ArrowDown: this.activeIndex + 1, ArrowUp: this.activeIndex - 1, PageDown: this.activeIndex + rowsPerPage, PageUp: this.activeIndex - rowsPerPage, Home: 0, End: this.total - 1,
    }[event.key];
    if (event.key === "Enter") return this.#openRow(this.activeIndex);
    if (targetIndex === undefined) return;
    event.preventDefault();
    this.#selectRow(targetIndex, true);
  }

  #selectRow(index, scroll) {
    this.activeIndex = Math.min(Math.max(index, 0), this.total - 1);
    if (this.activeIndex < 0) return;
    const rowTop = this.activeIndex * rowHeight, viewportHeight = this.viewport.clientHeight - 2 * rowHeight;
    if (scroll && rowTop < this.viewport.scrollTop) this.viewport.scrollTop = rowTop;
    if (scroll && rowTop > this.viewport.scrollTop + viewportHeight) this.viewport.scrollTop = rowTop - viewportHeight;
    this.viewport.setAttribute("aria-activedescendant", `${this.id}-${this.activeIndex}`);
    this.#draw();
  }
}

// staticTable renders a short table with all of its rows. A column with the function isUsed is shown only if that
// function accepts at least one row.
export function staticTable(label, allColumns, rows, emptyText) {
  if (rows.length === 0) return h("p", { class: "empty" }, emptyText);
  const columns = allColumns.filter((column) => !column.isUsed || rows.some(column.isUsed));
  const classes = (column) => [column.number && "number", column.wideScreenOnly && "wide-screen-only", column.class].filter(Boolean).join(" ") || undefined;
  return h("div", { class: "scroll" }, h("table", { "aria-label": label },
    h("thead", {}, h("tr", {}, columns.map((column) => h("th", { scope: "col", class: classes(column) }, column.title)))),
    h("tbody", {}, rows.map((row) => h("tr", {}, columns.map((column) => h("td", { class: classes(column) }, column.cell(row))))))));
}
