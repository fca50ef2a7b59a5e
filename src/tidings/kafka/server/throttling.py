"""Delays clients that exceed their quotas; see `tidings.kafka.security.quotas`."""

from collections.abc import Callable

import msgspec

from tidings.kafka.apis import Api
from tidings.kafka.broker import Broker, Context
from tidings.kafka.security.quota_limits import Limit
from tidings.kafka.security.quotas import BUSY_DELAY_S_MAX
from tidings.protocol.wire import fetch_response, produce_response
from tidings.protocol.wire.codec import FETCH_KEY, PRODUCE_KEY, Buffers, Encoded, throttled

_CHANGE_PARTITIONS = ("create_topics", "delete_topics", "create_partitions")
"""The APIs whose handlers charge the partition quota themselves."""

THROTTLE_S_MAX = 3600.0
"""The maximum throttle time of one request."""

_PERCENT = 100


class Throttled(tuple[bytes | memoryview, ...]):
    """A response that tells the broker to mute the connection for the client's throttle time.

    It is empty if the client expects no response.
    """

    silence_s: float


class Charging(msgspec.Struct):
    """Builds a response, and charges the request to the client's quotas."""

    broker: Broker
    context: Context
    api: Api
    request_bytes: int
    respond: Callable[[Encoded | None], Buffers]
    """Builds the complete response from a body."""
    busy_s: float = 0.0
    """The time for which the request has kept the event loop busy."""

    def __call__(self, body: Encoded | None) -> Buffers:
        """Build the response for a body. Returns a `Throttled` if the client must be delayed."""
        response = self.respond(body)
        delay_s = min(self._delay_s(response), THROTTLE_S_MAX)
        if not delay_s:
            return response
        delayed = Throttled(self.respond(self._with_throttle_time(body, round(delay_s * 1000))))
        delayed.silence_s = delay_s
        return delayed

    def _delay_s(self, response: Buffers) -> float:
        busy_delay_s = self._spend(Limit.BUSY_TIME, self.busy_s * _PERCENT)
        delay_s = min(busy_delay_s, BUSY_DELAY_S_MAX)
        if self.api.module in _CHANGE_PARTITIONS:
            return max(delay_s, self._spend(Limit.PARTITIONS, 0))
        if self.api.key == PRODUCE_KEY:
            return max(delay_s, self._spend(Limit.PRODUCED_BYTES, self.request_bytes))
        if self.api.key == FETCH_KEY:
            return max(delay_s, self._spend(Limit.FETCHED_BYTES, sum(map(len, response))))
        return delay_s

    def _spend(self, limit: Limit, amount: float) -> float:
        context = self.context
        return self.broker.quotas.spend(limit, context.client, context.client_id, amount)

    def _with_throttle_time(self, body: Encoded | None, delay_ms: int) -> Encoded | None:
        """Return the body with its throttle time set, if the version has that field."""
        if body is None:
            return None
        version = self.context.api_version
        if self.api.key == PRODUCE_KEY:
            return Encoded(produce_response.throttled(version, body.buffers, delay_ms))
        if self.api.key == FETCH_KEY:
            return Encoded(fetch_response.throttled(version, body.buffers, delay_ms))
        return Encoded([throttled(self.api.module, version, b"".join(body.buffers), delay_ms)])
