// Pages with several parts.

import { h } from "./dom.js";

/** Links to the parts of the page at `base`; each has a `path` and a `name`. */
export const partLinks = (base, parts, current) =>
  h(
    "nav",
    { class: "parts", "aria-label": "Parts of the page" },
    parts.map((part) =>
      h(
        "a",
        {
          href: part.path ? `${base}/${part.path}` : base,
          "aria-current": part === current && "page",
        },
        part.name,
      ),
    ),
  );
