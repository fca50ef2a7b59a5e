// Which lines of a text are new, and which are gone.

/** The most pairs of lines that are compared, beside those at both ends that are the same. */
const COMPARED_MAX = 4000000;
const AROUND = 3;

/** Return [kind, line] for each line of two texts; the kind is `same`, `added` or `removed`. */
export function changed(before, after) {
  const [old, now] = [before.split("\n"), after.split("\n")];
  const shorter = Math.min(old.length, now.length);
  let start = 0;
  while (start < shorter && isSame(old[start], now[start])) start += 1;
  let end = 0;
  while (end < shorter - start && isSame(old.at(-1 - end), now.at(-1 - end))) end += 1;
  const same = (line) => ["same", line];
  return [
    ...now.slice(0, start).map(same),
    ...changedBetween(old.slice(start, old.length - end), now.slice(start, now.length - end)),
    ...now.slice(now.length - end).map(same),
  ];
}

/** The last entry of a list has no comma, also if it was not changed. */
const isSame = (one, other) => one.replace(/,$/, "") === other.replace(/,$/, "");

function changedBetween(old, now) {
  const removed = (line) => ["removed", line];
  const added = (line) => ["added", line];
  if (old.length * now.length > COMPARED_MAX) return [...old.map(removed), ...now.map(added)];
  // How many lines the rests of both texts share, from each pair of places on.
  const width = now.length + 1;
  const shared = new Uint16Array((old.length + 1) * width);
  for (let i = old.length - 1; i >= 0; i -= 1) {
    for (let j = now.length - 1; j >= 0; j -= 1) {
      shared[i * width + j] = isSame(old[i], now[j])
        ? shared[(i + 1) * width + j + 1] + 1
        : Math.max(shared[(i + 1) * width + j], shared[i * width + j + 1]);
    }
  }
  const found = [];
  let [i, j] = [0, 0];
  while (i < old.length && j < now.length) {
    if (isSame(old[i], now[j])) {
      found.push(["same", now[j]]);
      [i, j] = [i + 1, j + 1];
    } else if (shared[(i + 1) * width + j] >= shared[i * width + j + 1]) {
      found.push(removed(old[i]));
      i += 1;
    } else {
      found.push(added(now[j]));
      j += 1;
    }
  }
  return [...found, ...old.slice(i).map(removed), ...now.slice(j).map(added)];
}

/** Leave out lines that are the same and far from any change; `cut` stands in their place. */
export function nearChanges(lines) {
  const isNear = (place) =>
    lines.slice(Math.max(place - AROUND, 0), place + AROUND + 1).some(([kind]) => kind !== "same");
  const found = [];
  lines.forEach((line, place) => {
    if (isNear(place)) found.push(line);
    else if (found.at(-1)?.[0] !== "cut") found.push(["cut", "…"]);
  });
  return found;
}
