// Pages with one long list: of topics, groups or schemas.

import { h } from "./dom.js";
import { count } from "./format.js";
import { keepFresh } from "./freshness.js";
import { go, remember, settled } from "./navigate.js";
import { limitedNote } from "./rights.js";
import { table } from "./table.js";

const REFRESH_S = 5;

/**
 * Show a list that can be searched, sorted and continued.
 *
 * `load({ find, sort, from })` returns `{ items, count }`. `nothing` is what to say if there are no
 * items at all, `action` a button, and `links` leads to the other parts of the page. `limitedBy`
 * has the kinds of resources that rights can hide.
 */
export async function showListing(main, signal, options) {
  const { title, thing, article = "a", columns, load, nothing, action, links, limitedBy } = options;
  const query = new URLSearchParams(location.search);
  const usual = columns[0].key;
  const findOne = `Find ${article} ${thing}`;
  const wanted = { find: query.get("find") ?? "", sort: query.get("sort") ?? usual };
  const total = h("small", {});
  const list = table(columns, {
    sorted: wanted.sort,
    onsort: (sort) => change({ sort }),
    rows: Infinity,
  });
  const more = h("button", { hidden: true, onclick: () => fill(true) }, `More ${thing}s`);
  const empty = h("div", { class: "empty" }, h("p", { class: "loading" }, "Loading…"));
  let shown = [];
  // Whether there is more than what is loaded at first: only a change loads that again.
  let isLong = false;
  const find = h("input", {
    type: "search",
    value: wanted.find,
    placeholder: findOne,
    "aria-label": findOne,
    autocomplete: "off",
    spellcheck: "false",
    oninput: settled(() => change({ find: find.value })),
    async onkeydown(event) {
      if (event.key !== "Enter") return;
      await change({ find: find.value });
      const first = list.body.querySelector("th a");
      if (first) go(first.href);
    },
  });

  async function change(changes) {
    Object.assign(wanted, changes);
    remember({ find: wanted.find, sort: wanted.sort === usual ? "" : wanted.sort });
    shown = [];
    await fill();
  }

  async function fill(isMore = false) {
    const asked = JSON.stringify(wanted);
    const from = isMore ? shown.length : 0;
    const found = await load({ ...wanted, from }, signal);
    // Something else was typed, or this was loaded twice.
    if (asked !== JSON.stringify(wanted) || (isMore && from !== shown.length)) return;
    isLong = isMore;
    shown = [...shown.slice(0, from), ...found.items];
    list.show(shown);
    list.element.hidden = !shown.length;
    total.textContent = count(found.count);
    more.hidden = shown.length >= found.count;
    empty.hidden = found.count > 0;
    if (wanted.find)
      empty.replaceChildren(h("p", {}, `No ${thing} has “${wanted.find}” in its name.`));
    else empty.replaceChildren(...nothing);
  }

  main.append(
    h("div", { class: "title" }, h("h1", {}, `${title} `, total), action),
    links ?? "",
    limitedBy ? limitedNote(limitedBy, signal) : "",
    h("div", { class: "tools" }, find),
    list.element,
    empty,
    more,
  );
  list.element.hidden = true;
  const further = new IntersectionObserver(
    ([{ isIntersecting }]) => isIntersecting && more.click(),
  );
  further.observe(more);
  signal.addEventListener("abort", () => further.disconnect());
  if (!matchMedia("(pointer: coarse)").matches) find.focus();
  const pause = () => isLong && "The list is long. Search or reload to renew it.";
  await keepFresh(signal, REFRESH_S, fill, pause);
}
