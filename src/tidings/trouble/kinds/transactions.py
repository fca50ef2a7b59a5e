"""Trouble for transactional producers."""

# ruff: noqa: ARG002 -- kinds share one signature, and most need only a part of it

from contextlib import suppress

from tidings.core.transactions import Status
from tidings.errors import TidingsError
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression, read_header
from tidings.protocol.batches.records import decode_batch, encode_batch
from tidings.protocol.wire.codec import Buffers
from tidings.trouble.cluster.exchange import Exchange
from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.moments import At, Moment
from tidings.trouble.cluster.transaction_writer import TransactionWriter
from tidings.trouble.history import Event, What
from tidings.trouble.kinds.kind import Effect, KindRole, RequestKind


class AbortedTransaction(RequestKind):
    """The same records precede the write, in an aborted transaction.

    An earlier instance of the application wrote them and crashed. Kafka's documentation, Message
    Delivery Semantics: consumers with the default `isolation.level` see aborted records.
    """

    name = "aborted transaction"
    at = At.PRODUCE
    effect = Effect.RECORDS_ABORTED

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return bool(moment.request.body.transactional_id)

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"an aborted transaction had already written {moment.records}"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        broker = exchange.cluster.broker
        batch = moment.batch(broker.log.state)
        # If this fails, the client's own request fails too, and reports why.
        with suppress(TidingsError):
            writer = TransactionWriter(broker, moment.partition)
            records = [record.fields for record in decode_batch(batch)]
            compression = Compression(read_header(batch).compression_code)
            await writer.append(
                encode_batch(records, compression, await writer.begin(), TRANSACTIONAL)
            )
            await writer.end(is_commit=False)
        return await exchange.proceed()


class UnconfirmedTransaction(RequestKind):
    """A transaction commits, but the response is lost."""

    name = "unconfirmed transaction"
    at = At.END

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"a transaction of {moment.subject} was committed, but the response was lost"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        await exchange.proceed()
        exchange.disconnect()


class TransactionTimeout(RequestKind):
    """The coordinator aborts an open transaction and bumps the producer's epoch.

    Kafka does so after `transaction.timeout.ms`. Here it happens without the wait.
    """

    name = "transaction timeout"
    role = KindRole.REPEATS

    def __init__(self, at: At) -> None:
        self.at = at

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        producers = cluster.broker.log.state.transactions.by_id
        producer = producers.get(moment.request.body.transactional_id)
        return producer is not None and producer.status is Status.OPEN

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        step = "it was committed" if self.at is At.END else f"{moment.records} arrived"
        return f"a transaction of {moment.request.body.transactional_id} timed out before {step}"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        broker, transactional_id = exchange.cluster.broker, moment.request.body.transactional_id
        producer = broker.log.state.transactions.by_id[transactional_id]
        await broker.transactions.abort(transactional_id, producer, is_overdue=True)
        recorder = exchange.cluster.recorder
        if recorder is not None:
            recorder.note(
                Event(
                    at=recorder.now(),
                    what=What.ABORTED,
                    client=moment.request.client_id,
                    is_unnamed=not moment.request.client_id,
                    transaction=transactional_id,
                    words="it timed out",
                )
            )
        return await exchange.proceed()
