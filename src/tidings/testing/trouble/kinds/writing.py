"""Trouble when a client writes records."""

import asyncio

from kio.schema.errors import ErrorCode

from tidings.kafka.broker import Broker
from tidings.protocol.wire.codec import Buffers
from tidings.testing.trouble.kinds.advice import ONCE, TRY_AGAIN
from tidings.testing.trouble.kinds.kind import Kind
from tidings.testing.trouble.moments import At, Moment
from tidings.testing.trouble.scene import Scene

SLOW_S = 0.2
"""How late a slow answer is."""


class _Acknowledged(Kind):
    """Happens to a write whose producer waits for the result."""

    at = At.PRODUCE

    def fits(self, broker: Broker, moment: Moment) -> bool:
        """See `Kind`."""
        del broker
        return not _is_unacknowledged(moment)


def _is_unacknowledged(moment: Moment) -> bool:
    return bool(moment.asked.request.acks == 0)


class LostAcknowledgement(_Acknowledged):
    """Records are written, and the producer does not learn of it.

    Kafka's documentation, Message Delivery Semantics: a producer that experiences a network error
    "cannot be sure if this error happened before or after the message was committed".
    """

    name = "lost acknowledgement"
    advice = ONCE

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"{moment.records} {moment.was} written, and the acknowledgement got lost"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        await scene.carry_out()
        scene.cut()


class WriteCut(_Acknowledged):
    """The connection ends before the records arrive.

    The other half of the same sentence: the error happened before the message was committed.
    """

    name = "cut connection"
    advice = TRY_AGAIN

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"the connection was cut before {moment.records} arrived"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        scene.cut()


class WriteRefused(_Acknowledged):
    """Too few replicas are in sync for a moment, and the producer has to try again.

    The broker config `min.insync.replicas`. What follows may be written before the second try:
    see the producer config `max.in.flight.requests.per.connection`.
    """

    name = "refused write"
    advice = TRY_AGAIN

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"{moment.records} {moment.was} refused at first, as too few replicas were in sync"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        return scene.refuse(ErrorCode.not_enough_replicas)


class SlowAnswer(_Acknowledged):
    """Records are written, and the acknowledgement is slow.

    Brokers wait for replicas, and delay the answers to clients over their quota: documentation,
    Quotas, Enforcement.
    """

    name = "slow answer"
    advice = TRY_AGAIN

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"{moment.records} {moment.was} acknowledged {SLOW_S} s late"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        answer = await scene.carry_out()
        await asyncio.sleep(SLOW_S)
        return answer


class Restarted(_Acknowledged):
    """A broker restarts when it has written records: all clients lose their connections to it.

    Documentation, Basic Kafka Operations, Graceful shutdown: stored records stay.
    """

    name = "restarted broker"
    advice = ONCE

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"a broker restarted when {moment.records} {moment.was} written"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        await scene.carry_out()
        scene.cut_node()


class LostUnnoticed(Kind):
    """The connection ends before the records arrive, and the producer does not learn of it.

    The producer config `acks`: with 0, "no guarantee can be made that the server has received the
    record in this case, and the `retries` configuration will not take effect".
    """

    name = "unnoticed loss"
    at = At.PRODUCE
    advice = (
        "With acks=0, the default of some clients, a producer does not learn that records were "
        "lost: set acks=all."
    )

    def fits(self, broker: Broker, moment: Moment) -> bool:
        """See `Kind`."""
        del broker
        return _is_unacknowledged(moment)

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"the connection was cut before {moment.records} arrived, and the producer did not "
            "notice, as it asks for no acknowledgements"
        )

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        scene.cut()
