#!/usr/bin/env python3
"""A node that delays its reply to the first client until the next client sends a request."""

import json
import sys
from typing import Any

REPLIES: dict[str, dict[str, Any]] = {
    "init": {"type": "init_ok"},
    "send": {"type": "send_ok", "offset": 0},
    "poll": {"type": "poll_ok", "msgs": {}},
    "list_committed_offsets": {"type": "list_committed_offsets_ok", "offsets": {}},
}

delayed: list[dict[str, Any]] = []
has_delayed = False
for line in sys.stdin:
    message = json.loads(line)
    request = message["body"]
    reply = {**REPLIES[request["type"]], "in_reply_to": request["msg_id"]}
    envelope = {"src": message["dest"], "dest": message["src"], "body": reply}
    if request["type"] != "init" and not has_delayed:
        has_delayed = True
        delayed.append(envelope)
        continue
    for outgoing in (*delayed, envelope):
        sys.stdout.write(json.dumps(outgoing) + "\n")
    delayed.clear()
    sys.stdout.flush()
