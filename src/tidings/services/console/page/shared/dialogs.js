// Forms in dialogs.

import { h, say } from "./dom.js";
import { changed, settled } from "./navigate.js";
import { reasonOf } from "./rights.js";

/** What `act` returns if it has changed nothing, and the form goes on. */
export const STAYS = Symbol("stays");

const DOUBT = "The change may have been made. Check that before you try again.";

/**
 * Show a form in a dialog. What `act` throws is shown, and the dialog stays.
 *
 * `needs` is the right for it, if brokers do not name that themselves. With `staysOpen`, the
 * dialog shows the result of `act` until the user closes it. `onCancel()` returns true to keep the
 * dialog open. `act` never runs while it is running, or after it has succeeded. `doubt` follows an
 * error after which the outcome is unknown. The dialog gets the event `edited` for each input.
 */
export function form(options) {
  const { title, fields, action, act, needs, isDangerous = false, keep = "Cancel" } = options;
  const trouble = h("p", { class: "bad", role: "alert" });
  const opener = document.activeElement;
  const go = h(
    "button",
    {
      class: isDangerous ? "danger" : "primary",
      type: "submit",
      title: "Ctrl-Enter",
    },
    action,
  );
  const stay = h("button", { type: "button", onclick: cancel }, keep);
  function cancel() {
    if (!options.onCancel?.()) dialog.close();
  }
  const body = h(
    "form",
    {
      onkeydown(event) {
        if (event.key !== "Enter") return;
        const isShortcut = event.ctrlKey || event.metaKey;
        // In a form with a text or a file, an input of one line is not the last to be filled in.
        const isEarly = event.target.type === "text" && body.querySelector("textarea, [type=file]");
        if (isShortcut || isEarly) event.preventDefault();
        if (isShortcut && !event.repeat) body.requestSubmit(go);
      },
      async onsubmit(event) {
        event.preventDefault();
        if (go.disabled || go.hidden) return;
        go.disabled = true;
        trouble.textContent = "";
        try {
          if ((await act()) === STAYS) {
            go.disabled = false;
            return;
          }
          if (options.staysOpen) [go.hidden, stay.textContent] = [true, "Close"];
          else dialog.close();
          changed();
        } catch (error) {
          const doubt = error.isUnknown ? (options.doubt ?? DOUBT) : "";
          trouble.textContent = `${reasonOf(error, needs)}\n${doubt}`.trim();
          trouble.scrollIntoView({ block: "center" });
          if (!dialog.open) say(trouble.textContent, true);
          go.disabled = false;
          changed();
        }
      },
    },
    h("h2", {}, title),
    fields,
    trouble,
    h("footer", {}, stay, go),
  );
  const dialog = h("dialog", { onclose, "aria-label": title }, body);
  function onedit({ type, target }) {
    // A text field also reports a change when it loses the focus, such as to the button.
    if (type !== (target.matches("select, [type=file]") ? "change" : "input")) return;
    trouble.textContent = "";
    dialog.dispatchEvent(new Event("edited"));
  }
  for (const type of ["input", "change"]) dialog.addEventListener(type, onedit, { capture: true });
  function onclose() {
    dialog.remove();
    // The entry of a menu is gone by now: its button stays.
    opener?.closest(".menu")?.querySelector("summary").focus();
  }
  document.body.append(dialog);
  dialog.showModal();
  if (isDangerous) stay.focus();
  return dialog;
}

export function field(label, input, hint) {
  return h("label", { class: "field" }, h("span", {}, label), input, hint && h("small", {}, hint));
}

/** An input for a number, which the server parses. The browser's own would drop invalid text. */
export const numberInput = (properties) =>
  h("input", { inputmode: "numeric", autocomplete: "off", spellcheck: "false", ...properties });

/**
 * A line that says whether the server would take what is typed; `update()` asks again.
 *
 * `ask()` returns [whether it would, words].
 */
export function verdict(ask) {
  const element = h("p", { class: "verdict", role: "status" });
  let asked = 0;
  async function update() {
    asked += 1;
    const mine = asked;
    const [isFine, words] = await ask().catch((error) => [false, error.message]);
    // Something else was typed meanwhile.
    if (mine !== asked) return;
    element.className = `verdict ${isFine ? "good" : "bad"}`;
    element.textContent = words;
  }
  return { element, update: settled(update) };
}
