// Talks to the server, which talks to the cluster.

import { resolve } from "../root.js";
import { segment } from "./names.js";

const CHANGES = { "X-Tidings-Console": "1" };

/** An error by its status. One that `isPassing` may be over soon. */
const failure = (text, status) =>
  Object.assign(new Error(text), {
    status,
    isPassing: status === 503,
    isForbidden: status === 403,
    isMissing: status === 404,
    isInvalid: [400, 414, 431].includes(status),
  });

async function answer(response) {
  if (response.ok) return response;
  const text = await response.text();
  let reason = text || response.statusText;
  let isFromServer = false;
  let body;
  try {
    body = JSON.parse(text);
    reason = body.error ?? body.message;
    isFromServer = body.error !== undefined;
  } catch {
    // Not from the console itself: a proxy, say.
  }
  throw Object.assign(failure(reason, response.status), { isFromServer, body });
}

async function ask(path, options) {
  try {
    return await fetch(path, options);
  } catch (error) {
    if (options?.signal?.aborted && error.name !== "TimeoutError") throw error;
    throw failure("The console is not responding. Is it still running?", 503);
  }
}

/** An address of the console, without the login that the page's own address may have. */
export function url(path, query = {}) {
  const wanted = Object.entries(query).filter(
    ([, value]) => value !== undefined && value !== null && value !== "",
  );
  const text = wanted.length ? `?${new URLSearchParams(wanted)}` : "";
  return `${location.origin}${resolve(path)}${text}`;
}

export async function get(path, query, signal) {
  return (await answer(await ask(url(`/api/${path}`, query), { signal }))).json();
}

let known;

/** What the console says of itself: its version, the cluster's address, and the user. */
export function about() {
  known ??= get("about").catch((error) => {
    known = undefined;
    throw error;
  });
  return known;
}

export function send(method, path, query, body) {
  const headers = { ...CHANGES, "Content-Type": "application/json" };
  const options = { method, headers, body: body === undefined ? undefined : JSON.stringify(body) };
  return change(path, query, options);
}

/** An error `isUnknown` if the server may have acted. */
async function change(path, query, options) {
  try {
    return await (await answer(await ask(url(`/api/${path}`, query), options))).json();
  } catch (error) {
    const isRefusal = error.isFromServer || error.status < 500;
    throw Object.assign(error, { isUnknown: error.body?.is_unknown ?? !isRefusal });
  }
}

/** Post a file as the body of a request. */
export function sendFile(path, query, file, signal) {
  return change(path, query, { method: "POST", headers: CHANGES, body: file, signal });
}

/** Yield lists of what a response has on its lines, as they come. */
export async function* lines(path, query, signal) {
  const response = await answer(
    await ask(url(`/api/${path}`, query), { signal, headers: CHANGES }),
  );
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  try {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      const found = (rest + value).split("\n");
      rest = found.pop();
      const values = found.map((line) => JSON.parse(line));
      const failed = values.find((each) => each.error !== undefined);
      const others = values.filter((each) => each !== failed);
      if (others.length) yield others;
      if (failed) throw Object.assign(failure(failed.error, failed.status), { isFromServer: true });
    }
  } finally {
    // Whoever has enough stops the server, too.
    reader.cancel().catch(() => {});
  }
}

/** The offset ranges that cover some records, as the parameter `rest` takes them. */
export function rangesOf(records) {
  const ranges = new Map();
  for (const { partition, offset } of records) {
    const [first, last] = ranges.get(partition) ?? [offset, offset];
    ranges.set(partition, [Math.min(first, offset), Math.max(last, offset)]);
  }
  return [...ranges].map(([number, [first, last]]) => `${number}:${first}-${last + 1}`).join();
}

/**
 * A row's record with all of its bytes, as the line that `tidings consume --json` prints.
 *
 * A dead letter has the job that its row shows. `topic` is the topic's name.
 */
export async function recordLine(topic, record) {
  const query = { id: record.topic_id, rest: rangesOf([record]), doubtful: record.doubt && 1 };
  const address = url(`/api/${topicPath(topic, "/records.jsonl")}`, query);
  const line = (await (await answer(await ask(address))).text()).trim();
  const { error, status } = line ? JSON.parse(line) : { error: "The record has been deleted." };
  if (error) throw failure(error, status);
  return line;
}

export const topicPath = (topic, rest = "") => `topics/${segment(topic)}${rest}`;
