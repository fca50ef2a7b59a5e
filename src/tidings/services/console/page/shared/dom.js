// Makes elements. Text always becomes a text node: nothing from a record is ever read as HTML.

import { resolve } from "../root.js";

/** Whether the server refuses all changes. The page then offers none. */
export const IS_READ_ONLY = document.body.hasAttribute("data-read-only");

/** Mark a control that leads to a change: a read-only console hides it. */
export function changing(control) {
  control.classList.add("changing");
  return control;
}

/** Mark a control that also shows a value: a read-only console disables it. */
export function editable(control) {
  if (IS_READ_ONLY) control.disabled = true;
  return control;
}

export function h(name, properties = {}, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(properties)) {
    if (value === undefined || value === null || value === false) continue;
    if (key.startsWith("on")) element.addEventListener(key.slice(2), value);
    else if (key === "value" || key === "checked" || key === "hidden") element[key] = value;
    else if (key === "href") element.setAttribute(key, resolve(value));
    else element.setAttribute(key, value === true ? "" : value);
  }
  // One by one: a function takes no more than some 100,000 arguments.
  for (const child of children.flat(Infinity)) {
    if (child === null || child === undefined || child === false) continue;
    element.append(typeof child === "string" ? visible(child) : child);
  }
  return element;
}

// What Unicode calls control characters, but for those that break lines, and marks of direction.
const UNSEEN = /(?![\t\n])[\p{Cc}\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/gu;

/** Text in which control characters and marks that change its direction can be seen. */
function visible(text) {
  return text.replace(UNSEEN, (found) =>
    found === "\r" ? found : `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

export function svg(name, attributes = {}, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  element.append(...children);
  return element;
}

/** A select with options [value, text]. */
export function choice(label, options, value, onchange) {
  return h(
    "select",
    { "aria-label": label, onchange: (event) => onchange(event.target.value) },
    options.map(([key, text]) =>
      h("option", { value: key, selected: String(key) === String(value) }, text),
    ),
  );
}

/** A checkbox with its label. */
export function checkbox(label, isOn = false, onchange = undefined) {
  const input = h("input", { type: "checkbox", checked: isOn, onchange });
  return {
    element: h("label", { class: "switch wraps" }, input, label),
    isOn: () => input.checked,
    set(checked) {
      input.checked = checked;
    },
  };
}

let newsTimer;

/** Say something for a moment. */
export function say(text, isBad = false) {
  const news = document.getElementById("news");
  news.replaceChildren(h("p", { class: isBad ? "bad" : "" }, text));
  clearTimeout(newsTimer);
  newsTimer = setTimeout(() => news.replaceChildren(), isBad ? 10000 : 4000);
}

/** A button that opens a list of others. */
export function menu(label, sign, items, ontoggle) {
  const list = h("div", { onclick: () => element.removeAttribute("open") }, items);
  const summary = h("summary", { title: label, "aria-label": label }, sign);
  const element = h("details", { class: "menu", ontoggle }, summary, list);
  return element;
}

/** Close open menus, but for one that has this element. */
export function closeMenus(inside) {
  for (const open of document.querySelectorAll(".menu[open]")) {
    if (open.contains(inside)) continue;
    if (open.contains(document.activeElement)) open.querySelector("summary").focus();
    open.removeAttribute("open");
  }
}

export async function copy(text) {
  if (navigator.clipboard) await navigator.clipboard.writeText(text);
  else {
    // Pages without HTTPS have no clipboard, unless they come from this machine.
    const area = h("textarea", { value: text });
    document.body.append(area);
    area.select();
    document.execCommand("copy");
    area.remove();
  }
  say("Copied");
}

export function save(name, type, parts) {
  const url = URL.createObjectURL(new Blob(parts, { type }));
  h("a", { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 10000);
}
