"""Trouble with transactions."""

from contextlib import suppress

from tidings.core.entry import InTransaction, ProducerStamp
from tidings.engine.log import NewBatch
from tidings.errors import TidingsError
from tidings.kafka.broker import Broker
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression, read_header
from tidings.protocol.batches.records import decode_batch, encode_batch
from tidings.protocol.wire.codec import Buffers, field
from tidings.testing.trouble.kinds.kind import Kind
from tidings.testing.trouble.moments import At, Moment, sent
from tidings.testing.trouble.scene import Scene

TIMEOUT_MS = 60_000


class AbortedBefore(Kind):
    """The records were written before, in a transaction that was aborted.

    An instance of the application wrote them and crashed, and its transaction was aborted after
    `transaction.timeout.ms`. Kafka's documentation, Message Delivery Semantics: consumers with the
    default `isolation.level` see the records of aborted transactions.
    """

    name = "aborted transaction"
    at = At.PRODUCE
    advice = "Consumers skip records of aborted transactions with isolation.level=read_committed."

    def fits(self, broker: Broker, moment: Moment) -> bool:
        """See `Kind`."""
        del broker
        return bool(field(moment.asked.request, "transactional_id", None))

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"{moment.records} {moment.was} written before, in a transaction that was aborted"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        # If this fails, so does the client's own request, which says why.
        with suppress(TidingsError):
            await _write_and_abort(scene.broker, scene.moment)
        return await scene.carry_out()


class EndUnconfirmed(Kind):
    """A transaction is committed, and the producer does not learn of it.

    Like a lost acknowledgement of records: the producer has to ask again.
    """

    name = "unconfirmed transaction"
    at = At.END
    advice = "If the result of a commit is unknown, commit the same transaction again."

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return f"a transaction of {moment.subject} was committed, and the answer got lost"

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        await scene.carry_out()
        scene.cut()


async def _write_and_abort(broker: Broker, moment: Moment) -> None:
    """Write the same batch in a transaction of another producer, and abort that."""
    data = dict(sent(broker.log.state, moment.asked))[moment.partition]
    header = read_header(data)
    transactional_id = f"{moment.asked.request.transactional_id}-crashed"
    holder = await broker.transactions.register(transactional_id, TIMEOUT_MS)
    producer = ProducerStamp(holder.producer_id, holder.epoch, 0)
    copy = encode_batch(
        [record.fields for record in decode_batch(data)],
        Compression(header.compression_code),
        (producer.producer_id, producer.epoch, producer.base_sequence),
        TRANSACTIONAL,
    )
    await broker.log.append_all(
        [
            NewBatch(
                moment.partition,
                copy,
                header.record_count,
                producer,
                header.max_timestamp_ms,
                InTransaction(transactional_id, holder.producer_id, holder.epoch, joins=True),
            )
        ]
    )
    identity = holder.producer_id, holder.epoch
    ended = await broker.transactions.end(transactional_id, identity, is_commit=False)
    await broker.log.forget_transactional_ids([(transactional_id, ended.producer_id, ended.epoch)])
