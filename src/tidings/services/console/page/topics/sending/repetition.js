// Tells the user which of the chosen records would be left out, and offers to send them too.

import { checkbox, h } from "../../shared/dom.js";
import { plural } from "../../shared/format.js";
import { DISCARDED, IN_DOUBT, SENT } from "./sendings.js";

/** The option that includes the records in a state, and what the page says of them. */
const STATES = {
  [SENT]: ["again", "was", (to) => `already sent to ${to}`, "will arrive twice"],
  [DISCARDED]: ["again", "was", () => "discarded", "will be sent"],
  [IN_DOUBT]: ["repeats_doubts", "was", (to) => `possibly sent to ${to}`, "may arrive twice"],
  doubtful: ["takes_newer", "has", () => "a newer original", "will be sent"],
  missing: [undefined, "has", () => "no job"],
};

const PLURALS = { was: "were", has: "have" };

/**
 * `use(to, counts, problem)` gives the destination, the number of records in each state, and the
 * right that the user lacks, if any. `onchange()` follows each change of `total()`, the number of
 * records to send. `options()` returns the user's choices.
 */
export function repetitionChoice(onchange) {
  let [to, counts, problem] = ["", {}, undefined];
  const boxes = {
    again: checkbox("Send again what was already sent or discarded", false, show),
    repeats_doubts: checkbox("Send again what was possibly sent", false, show),
    takes_newer: checkbox("Send the originals that are newer than their letters", false, show),
  };
  const fact = h("span", {});
  const element = h(
    "div",
    { class: "repetition", hidden: true },
    fact,
    Object.values(boxes).map((box) => box.element),
  );
  const includes = (state) => state === "open" || Boolean(boxes[STATES[state][0]]?.isOn());

  function show() {
    const facts = problem ? [problem] : [];
    for (const box of Object.values(boxes)) box.element.hidden = true;
    for (const [state, [option, verb, describe, risk]] of Object.entries(STATES)) {
      if (!counts[state]) continue;
      if (option) boxes[option].element.hidden = false;
      const usual = state === IN_DOUBT ? "will not be stored twice" : "will be left out";
      const records = plural(counts[state], `record ${verb}`, `records ${PLURALS[verb]}`);
      facts.push(`${records} ${describe(to)}, and ${includes(state) ? risk : usual}.`);
    }
    fact.textContent = facts.join(" ");
    element.hidden = !facts.length;
    onchange?.();
  }

  return {
    element,
    use(newTo, newCounts, newProblem) {
      if (newTo !== to) for (const box of Object.values(boxes)) box.set(false);
      [to, counts, problem] = [newTo, newCounts, newProblem];
      show();
    },
    /** Whether the server has anything to send or to name in a step with these counts. */
    needs: (some) =>
      Object.keys(some).some((state) => includes(state) || ![SENT, DISCARDED].includes(state)),
    total: () =>
      Object.entries(counts)
        .filter(([state]) => includes(state) || state === IN_DOUBT)
        .reduce((sum, [, size]) => sum + size, 0),
    options: () =>
      Object.fromEntries(Object.entries(boxes).map(([name, box]) => [name, box.isOn()])),
  };
}

export const NOTHING_LEFT = "Nothing is left to send, unless you choose “Send again”.";
