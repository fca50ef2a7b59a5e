// Forms in dialogs, and questions before something cannot be undone.

import { h, say } from "./dom.js";
import { changed, settled } from "./navigate.js";
import { reasonOf } from "./rights.js";

/**
 * Show a form in a dialog. What `act` throws is shown, and the dialog stays.
 *
 * `needs` is the right for it, if brokers do not name that themselves. With `staysOpen`, the
 * dialog shows the result of `act` until the user closes it. `onCancel()` returns true to keep the
 * dialog open. `act` never runs while it is running, or after it has succeeded.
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
        if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
        event.preventDefault();
        if (!event.repeat) body.requestSubmit(go);
      },
      async onsubmit(event) {
        event.preventDefault();
        if (go.disabled || go.hidden) return;
        go.disabled = true;
        trouble.textContent = "";
        try {
          await act();
          if (options.staysOpen) [go.hidden, stay.textContent] = [true, "Close"];
          else dialog.close();
          changed();
        } catch (error) {
          trouble.textContent = reasonOf(error, needs);
          trouble.scrollIntoView({ block: "center" });
          if (!dialog.open) say(trouble.textContent, true);
          go.disabled = false;
        }
      },
    },
    h("h2", {}, title),
    fields,
    trouble,
    h("footer", {}, stay, go),
  );
  const dialog = h("dialog", { onclose, "aria-label": title }, body);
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

/** Ask before something that cannot be undone. */
export function ask(title, text, action, act, needs) {
  const fields = h("p", {}, text);
  return form({ title, fields, action, act, needs, isDangerous: true, keep: "Keep it" });
}
