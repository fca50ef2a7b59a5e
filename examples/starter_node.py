#!/usr/bin/env python3
"""A starter node for Gossip Glomers challenge 5. It needs only the standard library.

It passes 5a. It fails 5b with `poll-skip`, because each node knows only the records that were sent
to it. docs/guides/gossip-glomers.md explains the failure and how to fix it.
"""

import json
import sys
from collections import defaultdict
from typing import Any

Body = dict[str, Any]


class Node:
    """Keeps the logs in memory. Each method handles one request type and returns reply fields."""

    def __init__(self) -> None:
        self.logs = defaultdict(list)  # key -> [[offset, msg], ...]
        self.committed = {}  # key -> highest processed offset

    def init(self, body: Body) -> Body:
        """Learn this node's position in the cluster."""
        self.index = body["node_ids"].index(body["node_id"])
        self.node_count = len(body["node_ids"])
        return {}

    def send(self, body: Body) -> Body:
        """Append a message. Nodes never collide: of two, n0 uses 0, 2, 4 and n1 uses 1, 3, 5."""
        log = self.logs[body["key"]]
        offset = len(log) * self.node_count + self.index
        log.append([offset, body["msg"]])
        return {"offset": offset}

    def poll(self, body: Body) -> Body:
        """Return the records from each offset on. In 5b, this skips those of the other nodes."""
        msgs = {
            key: [record for record in self.logs[key] if record[0] >= start]
            for key, start in body["offsets"].items()
        }
        # Maelstrom's checker crashes on a key that is listed but never gets a record.
        return {"msgs": {key: records for key, records in msgs.items() if records}}

    def commit_offsets(self, body: Body) -> Body:
        """Raise the committed offsets. A client that started over may commit a lower one."""
        for key, offset in body["offsets"].items():
            self.committed[key] = max(offset, self.committed.get(key, 0))
        return {}

    def list_committed_offsets(self, body: Body) -> Body:
        """Return the committed offsets, omitting keys that have none."""
        keys = [key for key in body["keys"] if key in self.committed]
        return {"offsets": {key: self.committed[key] for key in keys}}


node = Node()
for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    fields = getattr(node, body["type"])(body)
    reply = {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"], **fields}
    # Stdout is for messages only: one per line, flushed. Log to stderr.
    message = {"src": request["dest"], "dest": request["src"], "body": reply}
    print(json.dumps(message), flush=True)  # noqa: T201
