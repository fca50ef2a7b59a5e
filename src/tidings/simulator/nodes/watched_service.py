"""A Maelstrom service that counts its responses and remembers the newest value of each key."""

from typing import Final

from tidings.challenge.workbench.services import Body, Service
from tidings.simulator.trace import Trace
from tidings.types import Json

REFUSAL: Final[Body] = {"type": "error", "code": 11, "text": "no space is left"}
"""The response of a full service: Maelstrom's definite error "temporarily unavailable"."""


class WatchedService:
    """Forwards requests to a `tidings.challenge.workbench.services.Service`."""

    def __init__(self, name: str, inner: Service, trace: Trace) -> None:
        self._name = name
        self._inner = inner
        self._trace = trace
        self.newest: dict[str, Json] = {}
        # Whether it refuses writes.
        self.is_full = False

    def handle(self, client: str, body: Body) -> Body:
        """Answer a request."""
        refuses = self.is_full and body["type"] != "read"
        reply = REFUSAL if refuses else self._inner.handle(client, body)
        key: str = body["key"]
        kind = reply["type"]
        if kind == "read_ok":
            self._trace.count(f"{self._name} read_ok")
            if reply["value"] != self.newest[key]:
                self._trace.count("stale read")
        elif kind == "error":
            is_read = body["type"] == "read"
            if is_read and key in self.newest:
                self._trace.count("missing read")
            self._trace.count(f"{self._name} {body['type']} error {reply['code']}")
        else:
            self.newest[key] = body["value"] if kind == "write_ok" else body["to"]
            self._trace.count(f"{self._name} {kind}")
        return reply
