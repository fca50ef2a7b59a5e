// Lists with heads. On a narrow screen each cell has its head beside it: nothing is left out.

import { h } from "./dom.js";
import { count } from "./format.js";
import { pageOf } from "./names.js";

/** How many rows a list has at first: a browser is slow with many thousands. */
const ROWS = 500;

/**
 * Make a list that keeps its order while its items change.
 *
 * A column has a `head`, and `cell(item)`. With `by(item)` a click on its head sorts the items; with
 * a `key` that is up to `onsort(key)`. Its `kind` is a class. `show(items)` replaces the rows, of
 * which the first `rows` are to be seen at first.
 */
export function table(columns, { sorted, onsort, className = "", rows = ROWS } = {}) {
  const body = h("tbody");
  const more = h("button", { onclick: showMore });
  const foot = h("tfoot", {}, h("tr", {}, h("td", { colspan: columns.length }, more)));
  const heads = columns.map((column) =>
    h(
      "th",
      { class: column.kind, scope: "col" },
      column.by || column.key
        ? h("button", { onclick: () => sort(column) }, column.head)
        : column.head,
    ),
  );
  let shown = [];
  let order = inOrderOf(columns.find(({ key }) => key && key === sorted));

  /** Numbers begin with the largest. */
  function inOrderOf(column) {
    const isNumber = shown.length > 0 && typeof column?.by?.(shown[0]) === "number";
    return { column, isDown: column?.key ? column !== columns[0] : isNumber };
  }

  function sort(column) {
    const isReversed = column.by && column === order.column;
    order = isReversed ? { column, isDown: !order.isDown } : inOrderOf(column);
    if (column.key) onsort(column.key);
    else draw();
  }

  function draw() {
    const { column, isDown } = order;
    heads.forEach((head, place) => {
      if (columns[place] !== column) head.removeAttribute("aria-sort");
      else head.setAttribute("aria-sort", isDown ? "descending" : "ascending");
    });
    const items = column?.by ? sortedBy(shown, column.by, isDown) : shown;
    keepingFocus(body, () =>
      body.replaceChildren(...items.slice(0, rows).map((item) => row(columns, item))),
    );
    foot.hidden = items.length <= rows;
    more.textContent = `Show more of ${count(items.length)}`;
  }

  function showMore() {
    rows += ROWS;
    draw();
  }

  return {
    element: h(
      "table",
      { class: `list ${className}` },
      h("thead", {}, h("tr", {}, heads)),
      body,
      foot,
    ),
    body,
    show(items) {
      shown = items;
      draw();
    },
  };
}

/** Redraw rows, and move the focus to the same control in the row with the same heading. */
function keepingFocus(body, redraw) {
  const controlsOf = (line) => [...(line?.querySelectorAll("a, button") ?? [])];
  const old = body.contains(document.activeElement) && document.activeElement.closest("tr");
  const [place, line] = old
    ? [controlsOf(old).indexOf(document.activeElement), old.sectionRowIndex]
    : [];
  redraw();
  if (!old) return;
  const isSame = (each) => each?.cells[0].textContent === old.cells[0].textContent;
  controlsOf([body.rows[line], ...body.rows].find(isSame))[place]?.focus({ preventScroll: true });
}

/** A list that does not change. */
export function fixedTable(columns, items, options) {
  const list = table(columns, options);
  list.show(items);
  return list.element;
}

/** What has no value comes last, in both directions. */
function sortedBy(items, by, isDown) {
  const sign = isDown ? -1 : 1;
  return [...items].sort((one, other) => {
    const [left, right] = [by(one), by(other)];
    if (left === right) return 0;
    if (left === null || right === null) return left === null ? 1 : -1;
    return left < right ? -sign : sign;
  });
}

function row(columns, item) {
  const cells = columns.map((column, place) => {
    const content = column.cell(item);
    if (place === 0) {
      return h("th", { scope: "row", class: column.kind, "data-head": column.head }, content);
    }
    // A narrow screen leaves out cells that say nothing.
    const kind = [column.kind, (content === "–" || content === "") && "none"]
      .filter(Boolean)
      .join(" ");
    return h("td", { class: kind, "data-head": column.head }, content);
  });
  return h("tr", { class: item.rowClass }, cells);
}

export const link = (path, name, text = name) => h("a", { href: pageOf(path, name) }, text);
