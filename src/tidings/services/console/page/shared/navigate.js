// Addresses, and the way through lists with the keyboard.

import { resolve } from "../root.js";

/** Open a page of the console. */
export function go(address) {
  history.pushState(null, "", resolve(address));
  scrollTo(0, 0);
  dispatchEvent(new PopStateEvent("popstate"));
}

/** Write what is shown into the address, so that it can be reloaded and shared. */
export function remember(query) {
  const isGiven = ([, value]) => value !== undefined && value !== null && value !== "";
  const text = new URLSearchParams(Object.entries(query).filter(isGiven)).toString();
  history.replaceState(null, "", text ? `${location.pathname}?${text}` : location.pathname);
}

/** Say that something was changed, so that what is shown is loaded again. */
export const changed = () => document.dispatchEvent(new Event("changed"));

/** Say that a topic has new records. */
export const produced = (topic) =>
  document.dispatchEvent(new CustomEvent("produced", { detail: topic }));

/** Move with the arrow keys from a search field through the rows of a list, and back. */
export function walk(event) {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  const here = event.target;
  const isSearch = here.matches("main input[type=search]");
  const rows = [...document.querySelectorAll("main .row, main tbody th a, main tbody .value")];
  const place = rows.indexOf(here);
  if (!step || (!isSearch && place < 0)) return;
  const next =
    place === 0 && step < 0
      ? document.querySelector("main input[type=search]")
      : rows[place + step];
  if (!next) return;
  event.preventDefault();
  next.focus();
}

/** Call a function when nothing was typed for a moment. */
export function settled(work) {
  let timer;
  return () => {
    clearTimeout(timer);
    timer = setTimeout(work, 200);
  };
}
