#!/usr/bin/env python3
"""A node for Gossip Glomers challenges 5b and 5c in which each key has one owner.

The owner keeps the key's log in memory, and the other nodes forward requests to it. That needs
neither lin-kv nor seq-kv. But a key is unavailable while its owner is unreachable, and its records
are lost when the owner restarts. docs/guides/gossip-glomers.md compares this with other designs.
"""

import itertools
import json
import random
import sys
import zlib
from collections import defaultdict
from collections.abc import Callable
from typing import Any

Body = dict[str, Any]

logs = defaultdict(list)  # key -> messages; a message's index is its offset
committed = {}  # key -> highest processed offset
nodes = []
callbacks = {}  # msg_id of a forwarded request -> function that takes the reply
# A restarted node must not take a reply to its predecessor for its own.
message_ids = itertools.count(random.getrandbits(48))


def handle_locally(body: Body) -> Body:
    """Handle a request whose keys this node owns, and return the reply's fields."""
    match body["type"]:
        case "send":
            logs[body["key"]].append(body["msg"])
            return {"offset": len(logs[body["key"]]) - 1}
        case "poll":
            starts = {key: start for key, start in body["offsets"].items() if logs[key][start:]}
            return {"msgs": {key: list(enumerate(logs[key]))[at:] for key, at in starts.items()}}
        case "commit_offsets":
            for key, offset in body["offsets"].items():
                committed[key] = max(offset, committed.get(key, 0))
            return {}
        case _:
            return {"offsets": {key: committed[key] for key in body["keys"] if key in committed}}


def split(body: Body) -> dict[str, Body]:
    """Split a request into one request for each owner of its keys."""
    keys_of = defaultdict(list)
    for key in [body["key"]] if "key" in body else body.get("offsets", body.get("keys")):
        # Python's hash() would differ between the nodes.
        keys_of[nodes[zlib.crc32(key.encode()) % len(nodes)]].append(key)
    if "offsets" in body:
        return {
            owner: {**body, "offsets": {key: body["offsets"][key] for key in keys}}
            for owner, keys in keys_of.items()
        }
    return {owner: {**body, "keys": keys} for owner, keys in keys_of.items()}


def send(source: str, destination: str, body: Body) -> None:
    """Write a message to stdout."""
    print(json.dumps({"src": source, "dest": destination, "body": body}), flush=True)  # noqa: T201


def handle(node: str, body: Body, reply: Callable[[Body], None]) -> None:
    """Pass a request to the owners of its keys, and reply when all of them have replied."""
    parts = split(body) or {node: body}
    replies = []

    def collect(fields: Body) -> None:
        replies.append(fields)
        if len(replies) == len(parts):
            for name in fields.keys() & {"msgs", "offsets"}:
                fields[name] = {key: value for part in replies for key, value in part[name].items()}
            reply(fields)

    for owner, part in parts.items():
        if owner == node:
            collect(handle_locally(part))
        else:
            message_id = next(message_ids)
            callbacks[message_id] = collect
            send(node, owner, {**part, "msg_id": message_id})


def receive(message: Body) -> None:
    """Handle a request from a client or a node, or the reply to a forwarded request."""
    node, body = message["dest"], message["body"]

    def reply(fields: Body) -> None:
        header = {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"]}
        send(node, message["src"], fields | header)

    if body["type"] == "init":
        nodes.extend(body["node_ids"])
        reply({})
    elif "in_reply_to" not in body:
        handle(node, body, reply)
    elif callback := callbacks.pop(body["in_reply_to"], None):
        callback(body)


for line in sys.stdin:
    receive(json.loads(line))
