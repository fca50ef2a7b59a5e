// The pages of the console. A new one needs an entry here, and nothing else.

import { showAccess } from "./access/access.js";
import { showBrokers } from "./brokers/brokers.js";
import { showGroup } from "./groups/group.js";
import { showGroups } from "./groups/groups.js";
import { showSchemas } from "./schemas/schemas.js";
import { showSubject } from "./schemas/subject.js";
import { showSql } from "./sql/sql.js";
import { showTopic } from "./topics/topic.js";
import { showTopics } from "./topics/topics.js";
import { showTransactions } from "./transactions/transactions.js";

/**
 * `show(main, signal)` fills the page at /`path`, and `showOne(main, signal, name, part)` those at
 * /`path`/`name` and /`path`/`name`/`part`. The signal tells that the user left the page.
 */
export const PAGES = [
  { path: "topics", name: "Topics", show: showTopics, showOne: showTopic },
  { path: "sql", name: "SQL", show: showSql },
  { path: "groups", name: "Groups", show: showGroups, showOne: showGroup },
  { path: "schemas", name: "Schemas", show: showSchemas, showOne: showSubject },
  { path: "transactions", name: "Transactions", show: showTransactions },
  { path: "access", name: "Access", show: showAccess, showOne: showAccess },
  { path: "brokers", name: "Brokers", show: showBrokers, showOne: showBrokers },
];
