// Tells the user which of the chosen records were sent before, and offers to send them again.

import { checkbox, h } from "../../shared/dom.js";
import { plural } from "../../shared/format.js";
import { settled } from "../../shared/navigate.js";
import { checkDestination, offsetsOf, REMEMBERED, watch } from "./ledger.js";
import { sizeOf, split } from "./ranges.js";

/**
 * `use(to, ranges)` names the destination and the records. `onchange(count)` learns how many of
 * the records would be sent, and `again()` returns the user's choices.
 */
export function repetitionChoice(topic, signal, onchange) {
  let [ledger, to, ranges] = [undefined, "", undefined];
  const boxes = {
    sent: checkbox("Send again what was already sent", false, show),
    inDoubt: checkbox("Send again what was possibly sent", false, show),
  };
  const fact = h("span", {});
  const element = h(
    "div",
    { class: "repetition", hidden: true },
    fact,
    Object.values(boxes).map((box) => box.element),
  );
  // The user may still be typing. The start of the sending reports the error.
  const checkSoon = settled(() => to && checkDestination(topic, to).catch(() => {}));

  function show() {
    if (!ledger || !ranges) return;
    const sets = offsetsOf(ledger, to);
    const facts = [];
    let total = sizeOf(ranges);
    for (const [name, box] of Object.entries(boxes)) {
      const size = sizeOf(split(ranges, sets[name]).inside);
      box.element.hidden = !size;
      if (!box.isOn()) total -= size;
      const records = plural(size, "record was", "records were");
      const [adverb, risk] = name === "sent" ? ["already", "will"] : ["possibly", "may"];
      const fate = box.isOn() ? `${risk} arrive twice` : "will be left out";
      if (size) facts.push(`${records} ${adverb} sent to ${to}, and ${fate}.`);
    }
    fact.textContent = facts.join(" ");
    element.hidden = !facts.length;
    onchange?.(total);
  }

  watch(topic, signal, (current) => {
    ledger = current;
    show();
  });
  return {
    element: [element, h("small", { class: "dim" }, REMEMBERED)],
    use(newTo, newRanges) {
      checkSoon();
      if (newTo !== to) for (const box of Object.values(boxes)) box.set(false);
      [to, ranges] = [newTo, newRanges];
      show();
    },
    again: () => ({ sent: boxes.sent.isOn(), inDoubt: boxes.inDoubt.isOn() }),
  };
}
