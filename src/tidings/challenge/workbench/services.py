"""Maelstrom's services: lin-kv, seq-kv, lww-kv and lin-tso.

A service is pure: it takes the sender and body of a request, and returns the body of the reply.

Keys and values are any JSON. They are equal only if their types are: neither `true` nor `1.0`
equals `1`. The order of an object's fields does not matter. As in Maelstrom, requests are not
validated: a missing field is null, and a request of an unknown type gets no reply.

Source: Maelstrom's service.clj and doc/services.md.
"""

from bisect import bisect_right
from collections import deque
from operator import itemgetter
from random import Random
from typing import Final, NamedTuple, Protocol

import msgspec

from tidings.types import Json

Body = dict[str, Json]
"""The `body` of a Maelstrom message."""

KEY_DOES_NOT_EXIST: Final = 20
PRECONDITION_FAILED: Final = 22

_encode = msgspec.json.Encoder(order="deterministic").encode

_ABSENT: Final = object()
"""A sentinel for a key that does not exist. Null is an ordinary value."""


class UnsupportedRequest(Exception):
    """A service does not support the request type. The message lists the supported types."""


class Service(Protocol):
    """Handles each request immediately and atomically."""

    def handle(self, client: str, body: Body) -> Body:
        """Return the body of the reply to `client`, without `in_reply_to`.

        Raises:
            UnsupportedRequest: The type is unknown.
        """


def missing_field(body: Body) -> str | None:
    """Return the first required field that a service request lacks, or None."""
    match body.get("type"):
        case "read":
            fields = ["key", "msg_id"]
        case "write":
            fields = ["key", "value"]
        case "cas" if _creates_key(body):
            fields = ["key", "to", "msg_id"]
        case "cas":
            fields = ["key", "from", "to", "msg_id"]
        case _:
            fields = ["msg_id"]
    return next((field for field in fields if field not in body), None)


def _key_of(body: Body) -> str:
    """Return a request's key as a canonical string, so that only equal keys compare equal.

    A string is returned unchanged. Any other value, and a string that starts with NUL, becomes NUL
    followed by its JSON encoding.
    """
    key = body.get("key")
    if type(key) is str and key[:1] != "\0":
        return key
    return "\0" + _encode(key).decode()


def _is_equal(a: Json, b: Json) -> bool:
    if type(a) is not type(b) or a != b:
        return False
    return not isinstance(a, list | dict) or _encode(a) == _encode(b)


def _creates_key(body: Body) -> bool:
    # In Clojure, everything but nil and false is true.
    flag = body.get("create_if_not_exists")
    return flag is not None and flag is not False


def _edn(value: Json) -> str:
    """Format a value as Clojure does. Some nodes parse the current value out of an error."""
    match value:
        case None:
            return "nil"
        case list():
            return f"[{' '.join(map(_edn, value))}]"
        case dict():
            entries = (f"{_edn(key)} {_edn(item)}" for key, item in value.items())
            return f"{{{', '.join(entries)}}}"
        case _:
            return _encode(value).decode()


class _Result(NamedTuple):
    """The reply to a request, and its effect on the key."""

    reply: Body
    new_value: Json = _ABSENT
    """`_ABSENT` if the request writes nothing."""


def _error(code: int, text: str) -> _Result:
    return _Result({"type": "error", "code": code, "text": text})


def _execute(body: Body, value: Json) -> _Result:
    """Execute a request against the current value of its key."""
    match body.get("type"):
        case "write":
            return _Result({"type": "write_ok"}, body.get("value"))
        case "cas" if value is _ABSENT and _creates_key(body):
            return _Result({"type": "cas_ok"}, body.get("to"))
        case "read" | "cas" if value is _ABSENT:
            return _error(KEY_DOES_NOT_EXIST, "key does not exist")
        case "read":
            return _Result({"type": "read_ok", "value": value})
        case "cas" if _is_equal(value, body.get("from")):
            return _Result({"type": "cas_ok"}, body.get("to"))
        case "cas":
            text = f"current value {_edn(value)} is not {_edn(body.get('from'))}"
            return _error(PRECONDITION_FAILED, text)
        case _:
            raise UnsupportedRequest('"read", "write" or "cas"')


class LinKV:
    """A linearizable store: every request runs on the latest state."""

    def __init__(self) -> None:
        self._values: dict[str, Json] = {}

    def handle(self, client: str, body: Body) -> Body:
        """Handle a read, write or cas."""
        del client
        key = _key_of(body)
        reply, new_value = _execute(body, self._values.get(key, _ABSENT))
        if new_value is not _ABSENT:
            self._values[key] = new_value
        return reply


class SeqKV:
    """A sequentially consistent store: reads may be stale, but no client goes back in time.

    The last `states_max` states are kept. A request runs on a random state between the last one
    that the client saw (or the oldest one kept) and the latest. A client that keeps reading
    therefore sees the latest state eventually, as it does since Maelstrom 0.2.3. A request that
    would modify the chosen state runs again on the latest state and creates a new state, even if
    the second run changes nothing. A request that fails on a stale state is not retried.

    Maelstrom differs in one respect: a client that is more than 32 states behind can go back in
    time within the last 32 states.
    """

    # A state is a number. The versions of a key are (first state with the value, value), in
    # ascending order. A version is dropped once no kept state can see it.

    def __init__(self, rng: Random, states_max: int = 32) -> None:
        self._random = rng.random
        self._states_max = states_max
        self._latest = 0
        self._seen: dict[str, int] = {}
        self._versions: dict[str, list[tuple[int, Json]]] = {}
        self._recent: deque[tuple[int, str]] = deque()

    def handle(self, client: str, body: Body) -> Body:
        """Handle a read, write or cas from `client`."""
        state = self._choose_state(client)
        key = _key_of(body)
        value = self._value_at(state, key)
        reply, new_value = _execute(body, value)
        if new_value is _ABSENT or _is_equal(new_value, value):
            self._seen[client] = state
            return reply
        return self._execute_on_latest(client, key, body)

    def _choose_state(self, client: str) -> int:
        oldest = max(self._seen.get(client, 0), self._latest - self._states_max + 1)
        return oldest + int(self._random() * (self._latest - oldest + 1))

    def _value_at(self, state: int, key: str) -> Json:
        versions = self._versions.get(key)
        if versions is None:
            return _ABSENT
        if versions[-1][0] <= state:
            return versions[-1][1]
        index = bisect_right(versions, state, key=itemgetter(0))
        return versions[index - 1][1] if index else _ABSENT

    def _execute_on_latest(self, client: str, key: str, body: Body) -> Body:
        value = self._value_at(self._latest, key)
        self._latest += 1
        self._seen[client] = self._latest
        self._drop_old_versions()
        reply, new_value = _execute(body, value)
        if new_value is not _ABSENT and not _is_equal(new_value, value):
            self._versions.setdefault(key, []).append((self._latest, new_value))
            self._recent.append((self._latest, key))
        return reply

    def _drop_old_versions(self) -> None:
        """Drop the versions that were overwritten at or before the oldest kept state."""
        oldest = self._latest - self._states_max + 1
        while self._recent and self._recent[0][0] <= oldest:
            state, key = self._recent.popleft()
            versions = self._versions[key]
            while versions[0][0] < state:
                del versions[0]


class LwwKV:
    """Two independent replicas. Each request runs on a random replica; `cas` never creates a key.

    Maelstrom documents that the replicas converge, but 0.2.4 discards the result of every merge.
    """

    def __init__(self, rng: Random) -> None:
        self._choose = rng.choice
        self._replicas = (LinKV(), LinKV())

    def handle(self, client: str, body: Body) -> Body:
        """Handle a read, write or cas."""
        return self._choose(self._replicas).handle(client, {**body, "create_if_not_exists": False})


class LinTSO:
    """A timestamp oracle: returns 0, 1, 2 and so on, each once."""

    def __init__(self) -> None:
        self._next = 0

    def handle(self, client: str, body: Body) -> Body:
        """Handle a ts request."""
        del client
        if body.get("type") != "ts":
            raise UnsupportedRequest('"ts"')
        timestamp = self._next
        self._next += 1
        return {"type": "ts_ok", "ts": timestamp}
