// Exact sets of offsets. A range is [partition, first offset, last offset], and a set is a sorted
// list of ranges that do not touch.

export const byOffset = (left, right) => left[0] - right[0] || left[1] - right[1];

export const sizeOf = (ranges) =>
  ranges.reduce((sum, [, first, last]) => sum + last - first + 1, 0);

/** The set of the offsets in some lists of ranges. */
export function union(...lists) {
  const set = [];
  for (const range of [].concat(...lists).sort(byOffset)) {
    const before = set.at(-1);
    if (before?.[0] === range[0] && range[1] <= before[2] + 1) {
      set[set.length - 1] = [before[0], before[1], Math.max(before[2], range[2])];
    } else set.push(range);
  }
  return set;
}

/** Divide ranges into the parts that are `inside` a set, and those that are `outside`. */
export function split(ranges, set) {
  const [inside, outside] = [[], []];
  for (const [partition, first, last] of ranges) {
    let next = first;
    let index = indexFrom(set, partition, first);
    for (; set[index]?.[0] === partition && set[index][1] <= last; index += 1) {
      const [, start, end] = set[index];
      if (next < start) outside.push([partition, next, start - 1]);
      inside.push([partition, Math.max(next, start), Math.min(last, end)]);
      next = end + 1;
    }
    if (next <= last) outside.push([partition, next, last]);
  }
  return { inside, outside };
}

export const has = (set, partition, offset) =>
  split([[partition, offset, offset]], set).inside.length > 0;

/** The index of the first range that does not end before an offset. */
function indexFrom(set, partition, offset) {
  let [low, high] = [0, set.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((set[middle][0] - partition || set[middle][2] - offset) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
