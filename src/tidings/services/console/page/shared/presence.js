// Pages whose topic, group or subject is deleted while they are open.

import { h } from "./dom.js";

/**
 * Wrap the `load` of a page that stays fresh.
 *
 * While `what` is missing, a notice replaces all of the page but its heading. If it is missing
 * from the start, the error passes.
 */
export function whilePresent(main, what, load) {
  const notice = h("p", { class: "notice deleted", role: "alert" }, `${what} has been deleted.`);
  let wasPresent = false;
  return async () => {
    try {
      await load();
      wasPresent = true;
      notice.remove();
    } catch (error) {
      if (!wasPresent || !error.isMissing) throw error;
      if (!notice.isConnected) main.append(notice);
    }
  };
}
