// Forms for the changes that can destroy something. The server's `changes.py` describes the flow.

import { form, STAYS } from "./dialogs.js";
import { h, say } from "./dom.js";
import { settled } from "./navigate.js";
import { reasonOf } from "./rights.js";

/**
 * Show a form with what its change would do now. The other options are those of `form`.
 *
 * `request(flow)` sends the change with the fields of `flow`, and `onDone()` follows its success.
 * In a dangerous form, the user confirms that preview. In any other form, a change that destroys
 * something needs a second click.
 */
export function changeForm({ fields = [], request, onDone, ...options }) {
  const plan = h("div", { class: "plan", role: "status" });
  let terms;
  // Edits and clicks are numbered, so that a late preview replaces nothing newer.
  let [newest, edited] = [0, 0];

  /** Show a question. With `isAsked`, the next click confirms it. */
  function show(question, isAsked) {
    const { words = [], lines = [], destroys = false } = question ?? {};
    terms = isAsked && destroys ? question.terms : undefined;
    plan.replaceChildren(
      words.length ? h("p", {}, words.join(" ")) : "",
      lines.length ? h("pre", { class: "sample" }, lines.join("\n")) : "",
    );
    plan.classList.toggle("destroys", destroys);
    if (options.isDangerous) return;
    go.className = terms ? "danger" : "primary";
    go.textContent = terms ? "Confirm" : options.action;
  }

  async function preview() {
    const mine = edited;
    if (mine !== newest || !dialog.open || !go.form.checkValidity()) return;
    try {
      const { question } = await request({ is_try: true });
      if (mine === newest) show(question, options.isDangerous);
    } catch (error) {
      if (mine !== newest) return;
      plan.replaceChildren(h("p", { class: "bad" }, reasonOf(error, options.needs)));
    }
  }

  async function act() {
    newest += 1;
    const mine = newest;
    let answer;
    try {
      answer = await request({ confirmed: terms });
    } catch (error) {
      show(error.body?.question, mine === newest);
      throw error;
    }
    if (answer.question) {
      show(answer.question, mine === newest);
      // A key that is held down must not answer the question.
      stay.focus();
      return STAYS;
    }
    say(answer.done);
    return onDone?.();
  }

  const dialog = form({ ...options, fields: [fields, plan], act });
  const [stay, go] = dialog.querySelectorAll("form > footer button");
  const previewSoon = settled(preview);
  dialog.addEventListener("edited", () => {
    newest += 1;
    edited = newest;
    show();
    previewSoon();
  });
  if (options.isDangerous) preview();
  return dialog;
}

/** Ask before a change that has no fields. */
export const ask = (options) => changeForm({ isDangerous: true, keep: "Keep it", ...options });
