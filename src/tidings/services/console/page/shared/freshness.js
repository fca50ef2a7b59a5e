// Keeps a page current, or says since when it is not, and why.

import { h } from "./dom.js";
import { moment } from "./format.js";

const CHECK_MS = 500;

/** After this long without a response, a page no longer counts as current. */
const SLOW_MS = 5000;

/** Return a function that says why the page is out of date, or "" if it is current. */
function staleNotice(signal) {
  const element = h("p", { class: "stale", role: "status", hidden: true });
  document.body.append(element);
  signal.addEventListener("abort", () => element.remove());
  return (reason, sinceMs) => {
    element.hidden = !reason || signal.aborted;
    const text = reason ? `Paused since ${moment(sinceMs, false)}. ${reason}` : "";
    if (element.textContent !== text) element.textContent = text;
  };
}

/** Why redrawing the page would disturb the user now, or "". */
function reasonToWait() {
  if (document.hidden) return "The tab is hidden.";
  if (document.querySelector("dialog")) return "A dialog is open.";
  return getSelection().isCollapsed ? "" : "Text is selected.";
}

/**
 * Load something now, after each change, and every few seconds.
 *
 * `pause()` may return a reason not to load at the moment.
 */
export async function keepFresh(signal, seconds, load, pause = () => "") {
  await load();
  if (signal.aborted) return;
  const notice = staleNotice(signal);
  let [loadedMs, triedMs] = [Date.now(), Date.now()];
  let [isLoading, isChanged, failure] = [false, false, ""];

  async function check() {
    if (isLoading) {
      if (Date.now() - triedMs > SLOW_MS) notice(failure || "Waiting for a response.", loadedMs);
      return;
    }
    if (!isChanged && Date.now() - triedMs < seconds * 1000) return;
    const reason = !isChanged && (reasonToWait() || pause());
    if (reason) {
      notice(reason, loadedMs);
      return;
    }
    [isLoading, isChanged, triedMs] = [true, false, Date.now()];
    try {
      await load();
      [loadedMs, failure] = [triedMs, ""];
    } catch (error) {
      failure = error.message;
    }
    [isLoading, triedMs] = [false, Date.now()];
    notice(failure, loadedMs);
  }

  function onChange() {
    isChanged = true;
    check();
  }

  const timer = setInterval(check, CHECK_MS);
  signal.addEventListener("abort", () => clearInterval(timer));
  document.addEventListener("changed", onChange, { signal });
}

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
