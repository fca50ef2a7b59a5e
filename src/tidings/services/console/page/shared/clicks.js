// A double click or a held Enter key acts once.
//
// The first click may turn Run into Stop, ask a question, or open a dialog or another page. The
// second would then hit a control that the user has not seen.

/** Discard the later clicks of a series before any control gets them. */
export function ignoreRepeatedClicks() {
  let beganOnControl = false;

  function onMouseDown(event) {
    if (event.detail <= 1) beganOnControl = Boolean(event.target.closest("a, button, summary"));
    // It would move the focus, open a list, or select a word of the new content.
    else if (beganOnControl) event.preventDefault();
  }

  function onClick(event) {
    if (event.detail <= 1) return;
    event.preventDefault();
    event.stopPropagation();
  }

  function onKeyDown(event) {
    if (event.repeat && event.key === "Enter" && !event.target.matches("textarea")) {
      event.preventDefault();
    }
  }

  addEventListener("mousedown", onMouseDown, { capture: true });
  addEventListener("click", onClick, { capture: true });
  addEventListener("keydown", onKeyDown, { capture: true });
}
