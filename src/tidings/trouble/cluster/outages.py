"""Trouble that lasts: partitions that reject writes, and dependencies that refuse connections."""

from dataclasses import dataclass
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.system.real_time import time
from tidings.types import TopicPartition


class RequestsOf(NamedTuple):
    """The requests that pass through a relay, except those that set up a connection."""

    variable: str


@dataclass(frozen=True, slots=True)
class HttpRequestsOf:
    """The HTTP requests to a relay or to the schema registry, which get the status 503."""

    name: str


REGISTRY_REQUESTS = HttpRequestsOf("the schema registry")

Target = TopicPartition | str | RequestsOf | HttpRequestsOf
"""A partition, the variable of a relay, or some requests."""


class Outages:
    """The outages of one run. Any thread may ask whether an outage is in progress."""

    def __init__(self) -> None:
        self._errors: dict[Target, tuple[ErrorCode, float]] = {}
        self._last_end_s = 0.0
        self.kinds: set[str] = set()
        """The kinds of outage that the run has had. Outages are slow, so no kind is repeated."""

    def begin(self, kind: str, target: Target, code: ErrorCode, duration_s: float) -> None:
        """Make a target fail with an error for some time."""
        end_s = time.perf_counter() + duration_s
        self.kinds.add(kind)
        self._errors[target] = code, end_s
        self._last_end_s = max(self._last_end_s, end_s)

    def end_all(self) -> None:
        """End all outages. Once the application has exited, they have had their effect."""
        self._errors.clear()
        self._last_end_s = 0.0

    def error_of(self, target: Target) -> ErrorCode | None:
        """Return the error with which a target currently fails, if any."""
        code, end_s = self._errors.get(target, (None, 0.0))
        return code if time.perf_counter() < end_s else None

    @property
    def is_in_progress(self) -> bool:
        """Whether any target currently fails."""
        return time.perf_counter() < self._last_end_s
