// Rights that the user may lack.

import { about, get } from "./api.js";
import { commandBlock, inShell } from "./commands.js";
import { h } from "./dom.js";

/** A right has an operation and what it is for: as text, and as an option of `tidings acls add`. */
export const onCluster = (operation) => ({ operation, on: "the cluster", option: "--cluster" });
export const onTopic = (operation, name) => ({
  operation,
  on: `the topic ${name}`,
  option: `--topic ${inShell(name)}`,
});
export const onGroup = (operation, name) => ({
  operation,
  on: `the group ${name}`,
  option: `--group ${inShell(name)}`,
});

/** What to say about an error of something that needs a right: brokers may not name it. */
export const reasonOf = (error, needed) =>
  error.isForbidden && needed && !error.body?.is_partial
    ? `You need the right ${needed.operation} on ${needed.on}.`
    : error.message;

/** A line that appears if the user's rights may hide some resources of these kinds. */
export function limitedNote(kinds, signal) {
  const element = h("p", { class: "notice limited", hidden: true });
  const show = (reason) => {
    element.textContent = `This page may be incomplete, because ${reason}.`;
    element.hidden = false;
  };
  get("missing-rights", { of: kinds.join() }, signal).then(
    (rights) => rights.length && show(`you lack ${rights.join(" and ")}`),
    () => show("your rights could not be checked"),
  );
  return element;
}

/** Show something in a place, or below `head` which right it needs. Return whether it is shown. */
export async function withRight(place, { operation, on, option }, show, head = []) {
  try {
    await show();
    return true;
  } catch (error) {
    if (!error.isForbidden) throw error;
  }
  const { user } = await about();
  const principal = user ? inShell(user) : "NAME";
  place.replaceChildren(
    ...head,
    h(
      "p",
      { class: "bad", role: "alert" },
      "Access denied. This requires the right ",
      h("code", {}, operation),
      ` on ${on}.`,
    ),
    h("p", {}, "An administrator can grant it with:"),
    await commandBlock(`tidings acls add --principal ${principal} --allow ${operation} ${option}`),
  );
  return false;
}
