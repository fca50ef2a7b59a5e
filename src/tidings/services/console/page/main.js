// Shows the page for an address, and keeps one alive at a time.

import { PAGES } from "./pages.js";
import { ROOT, resolve } from "./root.js";
import { about } from "./shared/api.js";
import { ignoreRepeatedClicks } from "./shared/clicks.js";
import { closeMenus, h, IS_READ_ONLY, say } from "./shared/dom.js";
import { TIME_ZONE, zoneName } from "./shared/format.js";
import { nameIn } from "./shared/names.js";
import { go, walk } from "./shared/navigate.js";

const RETRY_MS = 2000;

// The token is in a cookie by now, and must not be shared with a link to the page.
const opened = new URL(location.href);
if (opened.searchParams.has("token")) {
  opened.searchParams.delete("token");
  history.replaceState(history.state, "", opened);
}

let leaving = new AbortController();

async function show() {
  leaving.abort();
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  leaving = new AbortController();
  const { signal } = leaving;
  const main = h("main", { id: "main", tabindex: "-1" });
  document.getElementById("main").replaceWith(main);
  // Whoever came here by keyboard goes on in the new page.
  if (document.activeElement === document.body) main.focus({ preventScroll: true });
  const segments = location.pathname.slice(ROOT.length + 1).split("/");
  const [path, name, ...parts] = segments.map(nameIn);
  const page = path === "" ? PAGES[0] : PAGES.find((each) => each.path === path);
  for (const link of document.querySelectorAll("header nav a")) {
    if (link.pathname === resolve(`/${page?.path}`)) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  const fill = name === undefined ? page?.show : page?.showOne;
  if (!fill || parts.length > 1) {
    const all = h("a", { href: "/topics" }, "All topics");
    main.append(h("h1", {}, "Page not found"), h("p", {}, all));
    return;
  }
  const isPart = page.showOne === page.show;
  document.title = `${isPart ? page.name : (name ?? page.name)} · Tidings`;
  try {
    await fill(main, signal, name, ...parts);
  } catch (error) {
    if (signal.aborted) return;
    for (const each of main.querySelectorAll(".loading")) each.remove();
    if (!main.querySelector("h1")) main.append(h("h1", {}, name || page.name));
    main.append(h("p", { class: "bad", role: "alert" }, error.message));
    const all = h("a", { href: `/${page.path}` }, `All ${page.name.toLowerCase()}`);
    if (error.isMissing && name) main.append(h("p", {}, all));
    if (error.isPassing) setTimeout(() => signal.aborted || show(), RETRY_MS);
  }
}

ignoreRepeatedClicks();

document.addEventListener("click", (event) => {
  closeMenus(event.target);
  const link = event.target.closest("a[href]");
  const isPlain = event.button === 0 && !hasModifier(event);
  const isOurs = link?.origin === location.origin && !link.target && !link.hasAttribute("download");
  if (!isPlain || !isOurs) return;
  event.preventDefault();
  go(link.href);
});

document.addEventListener("keydown", (event) => {
  if (hasModifier(event)) return;
  if (event.key === "Escape") closeMenus(null);
  if (event.key === "/" && !event.target.closest("input, textarea, select, dialog")) {
    const search = document.querySelector("main input[type=search]");
    if (search) {
      event.preventDefault();
      search.focus();
      search.select();
    }
  }
  walk(event);
});

const hasModifier = (event) => event.metaKey || event.ctrlKey || event.shiftKey || event.altKey;

addEventListener("popstate", show);

// A click had no effect: a broker was away, say.
addEventListener("unhandledrejection", ({ reason }) => {
  if (reason.name !== "AbortError") say(reason.message, true);
});

document
  .querySelector("header nav")
  .append(...PAGES.map(({ path, name }) => h("a", { href: `/${path}` }, name)));
Object.assign(document.getElementById("zone"), {
  textContent: `Times in ${zoneName()}`,
  title: `Times are shown and entered in your browser's time zone, ${TIME_ZONE}.`,
});
if (IS_READ_ONLY) {
  const title = "This console refuses every change, so it shows no controls for changes.";
  document.getElementById("where").after(h("strong", { class: "badge", title }, "Read-only"));
}
about().then(
  ({ address, user }) => {
    document.getElementById("where").textContent = user ? `${user} at ${address}` : address;
  },
  () => {},
);
show();
