// Who may use the cluster: users, ACLs and quotas.

import { h } from "../shared/dom.js";
import { partLinks } from "../shared/parts.js";
import { onCluster, withRight } from "../shared/rights.js";
import { showAcls } from "./acls.js";
import { showQuotas } from "./quotas.js";
import { showUsers } from "./users.js";

const PARTS = [
  { path: "", name: "Users", show: showUsers, needs: "describe" },
  { path: "acls", name: "ACLs", show: showAcls, needs: "describe" },
  { path: "quotas", name: "Quotas", show: showQuotas, needs: "describe-configs" },
];

export function showAccess(main, signal, path = "") {
  const part = PARTS.find((each) => each.path === path) ?? PARTS[0];
  const links = partLinks("/access", PARTS, part);
  const head = [h("div", { class: "title" }, h("h1", {}, part.name)), links];
  return withRight(main, onCluster(part.needs), () => part.show(main, signal, links), head);
}
