// Names as segments of a path.
//
// Browsers resolve `.` and `..` even if they are percent-encoded, and proxies may decode `%2F` and
// `%25`. Such characters are therefore escaped with a tilde instead: `a/b` is `a~2Fb`.

const FRAGILE = /^\.\.?$|[%/\\~]|(?=\p{ASCII})\p{Cc}/gu;
const ESCAPE = /~([0-7][0-9A-F])/g;

const escaped = (character) =>
  `~${character.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`;

/** Return the path segment for a name. */
export const segment = (name) =>
  encodeURIComponent(name.replace(FRAGILE, (found) => [...found].map(escaped).join("")));

/** Return the name in a path segment. A percent sign that begins no escape stands for itself. */
export function nameIn(text) {
  const query = `name=${text.replace(/[&+]/g, encodeURIComponent)}`;
  const decoded = new URLSearchParams(query).get("name");
  return decoded.replace(ESCAPE, (_, code) => String.fromCharCode(Number.parseInt(code, 16)));
}

/** Return the address of the page of a topic, group or subject. `list` is the page of all. */
export const pageOf = (list, name) => `/${list}/${segment(name)}`;
