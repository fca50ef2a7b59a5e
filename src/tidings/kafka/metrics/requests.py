"""Counts requests and their durations."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import partial

from tidings.kafka.broker import Broker
from tidings.kafka.server.request_handler import (
    REQUEST_HANDLER,
    InlineRequest,
    Peer,
    Pending,
    RequestHandler,
)
from tidings.protocol.wire.codec import Buffers, size_of
from tidings.web.prometheus import Family, Histogram, Sample

DURATIONS_S = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)
"""The upper bounds of the duration buckets."""


HOLDS_S = (0.0001, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 1, 5)
"""The upper bounds of the histogram buckets for event loop blocking time."""


class _Counts:
    """The counters of one API."""

    __slots__ = ("durations", "failures", "request_bytes", "response_bytes")

    def __init__(self) -> None:
        self.durations = Histogram(DURATIONS_S)
        self.failures = 0
        self.request_bytes = 0
        self.response_bytes = 0

    def answered(self, duration_s: float, buffers: Buffers, count: int = 1) -> None:
        """Count the responses in `buffers`."""
        self.durations.observe(duration_s, count)
        self.response_bytes += size_of(buffers)


class _CountedWork:
    """Wraps a request that is handled inline, and counts the request when it completes."""

    __slots__ = ("_begun", "_begun_s", "_count_request", "_now_s", "results")

    def __init__(
        self,
        begun: InlineRequest,
        asked: Callable[[], _Counts],
        begun_s: float,
        now_s: Callable[[], float],
    ) -> None:
        self.results = begun.results
        self._begun = begun
        self._count_request = asked
        self._begun_s = begun_s
        self._now_s = now_s

    def answer(self) -> Buffers | None:
        """See `InlineRequest`."""
        try:
            buffers = self._begun.answer()
        except Exception:
            self._count_request().failures += 1
            raise
        if buffers is not None:
            self._count_request().answered(self._now_s() - self._begun_s, buffers)
        return buffers

    def cancel(self) -> None:
        """See `InlineRequest`."""
        self._begun.cancel()


class RequestMetrics:
    """The counters of all APIs."""

    def __init__(self, now_s: Callable[[], float], inner: RequestHandler = REQUEST_HANDLER) -> None:
        """Count the requests that `inner` handles; `now_s` is a monotonic clock."""
        self._now_s = now_s
        self._inner = inner
        self._of: defaultdict[str, _Counts] = defaultdict(_Counts)
        self._holds: defaultdict[str, Histogram] = defaultdict(partial(Histogram, HOLDS_S))

    @property
    def request_handler(self) -> RequestHandler:
        """The request handler, wrapped so that it updates the counters."""
        return RequestHandler(self._answer, self._begin, self._inner.allows_rounds)

    async def _answer(
        self, broker: Broker, peer: Peer, pending: Pending, answer_bytes_max: int
    ) -> Buffers:
        counts = self._count_request(pending)
        begun_s = self._now_s()
        try:
            buffers = await self._inner.answer(broker, peer, pending, answer_bytes_max)
        except Exception:
            counts.failures += 1
            raise
        counts.answered(self._now_s() - begun_s, buffers, 1 + len(pending.followers))
        return buffers

    def _begin(self, broker: Broker, peer: Peer, pending: Pending) -> InlineRequest | None:
        begun_s = self._now_s()
        try:
            begun = self._inner.begin(broker, peer, pending)
        except Exception:
            self._count_request(pending).failures += 1
            raise
        if begun is None:
            return None
        return _CountedWork(begun, partial(self._count_request, pending), begun_s, self._now_s)

    def _count_request(self, pending: Pending) -> _Counts:
        """Count an incoming request's bytes, and return the counters of its API."""
        counts = self._of[pending.api.module]
        counts.request_bytes += pending.size_bytes
        return counts

    def observe_round(
        self, count: int, request_bytes: int, response_bytes: int, duration_s: float
    ) -> None:
        """Count the Produce requests of a round; see `ProduceRounds`."""
        counts = self._of["produce"]
        counts.request_bytes += request_bytes
        counts.response_bytes += response_bytes
        counts.durations.observe(duration_s, count)

    def observe_hold(self, module: str, held_s: float) -> None:
        """Record how long a request blocked the event loop; see `Holds`."""
        self._holds[module].observe(held_s)

    def families(self) -> Iterator[Family]:
        """Yield the metrics."""
        by_api = {kafka_name(module): counts for module, counts in sorted(self._of.items())}
        yield Family(
            "tidings_request_duration_seconds",
            "histogram",
            "Time from a request's start to its response; a Fetch may wait for records.",
            [
                sample
                for api, counts in by_api.items()
                for sample in counts.durations.samples({"api": api})
            ],
        )
        yield Family(
            "tidings_request_hold_seconds",
            "histogram",
            "The longest time for which a request held the event loop, while no client was served.",
            [
                sample
                for module, histogram in sorted(self._holds.items())
                for sample in histogram.samples({"api": kafka_name(module)})
            ],
        )
        yield Family(
            "tidings_request_failures_total",
            "counter",
            "Requests that failed without a response, which closes their connection.",
            [Sample(counts.failures, {"api": api}) for api, counts in by_api.items()],
        )
        yield Family(
            "tidings_request_bytes_total",
            "counter",
            "Bytes of requests.",
            [Sample(counts.request_bytes, {"api": api}) for api, counts in by_api.items()],
        )
        yield Family(
            "tidings_response_bytes_total",
            "counter",
            "Bytes of responses.",
            [Sample(counts.response_bytes, {"api": api}) for api, counts in by_api.items()],
        )


def kafka_name(module: str) -> str:
    """Convert a kio module name to the Kafka API name, such as OffsetCommit."""
    return "".join(word.capitalize() for word in module.split("_"))
