// The path under which the console is served. Behind a reverse proxy, it may not be the root.

/** For example "" or "/kafka". This file is at ROOT/page/VERSION/root.js. */
export const ROOT = new URL("../..", import.meta.url).pathname.slice(0, -1);

/** Turn a path of the console, such as /topics, into the browser's path. Full URLs pass unchanged. */
export const resolve = (address) => (address.startsWith("/") ? ROOT + address : address);
