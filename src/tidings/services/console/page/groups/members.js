// The members of a group, also those without a partition.

import { h } from "../shared/dom.js";
import { table } from "../shared/table.js";

const nameOf = ({ client_id, host }) => `${client_id || "(no client id)"} at ${host}`;
const idOf = ({ instance_id, member_id }) => instance_id ?? member_id;

const COLUMNS = [
  { head: "Member", cell: nameOf, by: nameOf },
  { head: "Id", kind: "text dim", cell: idOf, by: idOf },
  { head: "Partitions", kind: "text", cell: partitionsOf, by: (each) => each.partitions.length },
];

/** Return the section. `show(members)` fills it, and hides it for an empty group. */
export function membersPart() {
  const list = table(COLUMNS, { className: "members" });
  const element = h("section", { hidden: true }, h("h2", {}, "Members"), list.element);

  function show(members) {
    const rank = (member) => `${nameOf(member)} ${idOf(member)}`;
    element.hidden = !members.length;
    list.show(members.toSorted((one, other) => rank(one).localeCompare(rank(other))));
  }
  return { element, show };
}

/** Return a function that names the members that read a partition. A share group has several. */
export function readersIn(members) {
  const places = members.flatMap((member) =>
    member.partitions.map((place) => [place.join(), nameOf(member)]),
  );
  const byPlace = Map.groupBy(places, ([place]) => place);
  return ({ topic, partition }) =>
    (byPlace.get([topic, partition].join()) ?? []).map(([, name]) => name).sort();
}

function partitionsOf({ partitions }) {
  const topics = [...Map.groupBy(partitions, ([topic]) => topic)].map(([topic, places]) => {
    const numbers = places.map(([, number]) => number).sort((one, other) => one - other);
    return `${topic}: ${numbers.join(", ")}`;
  });
  return topics.join("; ") || "none";
}
