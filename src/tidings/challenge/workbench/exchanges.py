"""Remembers a node's latest requests to services, which show why a handler never replied."""

from collections import Counter, deque
from typing import Final, NamedTuple

import msgspec

from tidings.challenge.workbench.services import KEY_DOES_NOT_EXIST, Body

EXCHANGES_MAX: Final = 1000
"""How many exchanges are kept for each node."""

RETRIES_MIN: Final = 10
"""How often a request must get the same error to count as retried."""

_decode = msgspec.json.Decoder(Body).decode


class Exchange(NamedTuple):
    """A request and its reply without their ids, which occurred `times` among the latest ones."""

    service: str
    request: bytes
    reply: bytes
    times: int
    among: int

    @property
    def is_cas(self) -> bool:
        """Whether the request is a compare-and-swap."""
        return bool(_decode(self.request)["type"] == "cas")

    @property
    def error_code(self) -> int | None:
        """The reply's error code, if it is an error."""
        return _decode(self.reply).get("code")

    def advice(self) -> str:
        """Say how to end the retries of a failed request."""
        if self.error_code != KEY_DOES_NOT_EXIST:
            remedy = 'Read the key before each retry, and pass its value unchanged as "from".'
        elif not self.is_cas:
            remedy = "If the handler retries that read, let it treat a missing key as empty."
        elif self.service == "lww-kv":
            remedy = "A cas on lww-kv never creates a key: use lin-kv."
        else:
            remedy = 'A cas creates a missing key only with "create_if_not_exists": true.'
        return (
            f"The node keeps repeating a request that fails with error {self.error_code}. {remedy}"
        )


class RecentExchanges:
    """The latest exchanges of one node. They are compared only after the run."""

    def __init__(self) -> None:
        self._exchanges: deque[tuple[str, msgspec.Raw, msgspec.Raw]] = deque(maxlen=EXCHANGES_MAX)

    def add(self, service: str, request: msgspec.Raw, reply: msgspec.Raw) -> None:
        """Record the bodies of a request and its reply."""
        self._exchanges.append((service, request, reply))

    def last_and_retried(self) -> tuple[Exchange | None, Exchange | None]:
        """Return the last exchange, and the failure that was retried most often."""
        counts = Counter(
            (service, _without(request, "msg_id"), _without(reply, "in_reply_to"))
            for service, request, reply in reversed(self._exchanges)
        )
        newest_first = [Exchange(*key, times, counts.total()) for key, times in counts.items()]
        failures = [item for item in newest_first if item.times >= RETRIES_MIN and item.error_code]
        # Correct nodes also read missing keys, so a failing cas is the likelier cause.
        retried = max(failures, key=lambda item: (item.is_cas, item.times), default=None)
        return next(iter(newest_first), None), retried


def _without(body: msgspec.Raw, field: str) -> bytes:
    return msgspec.json.encode(
        {name: value for name, value in _decode(body).items() if name != field}
    )
