"""The transaction coordinator, which turns producer requests into journal operations.

The fold of the journal knows every transaction and decides about every request, so any broker can
serve any producer. The preferred broker of a transactional id also aborts its transactions after
their timeout.

Older clients keep their epoch when they abort, and a batch does not say to which transaction it
belongs. It may still be pending on one broker when another one begins the next transaction.

    T8  a batch is bound to the transaction that was open when it arrived, so the fold refuses it
        once that has ended (T7). A broker that lags may bind a batch to an earlier transaction, but
        never to a later one than the first that it had not seen end. The client then resends it.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence

from msgspec.structs import replace

from tidings.core.entry import (
    ANY_TRANSACTION,
    EndTransaction,
    Inline,
    InTransaction,
    RegisterProducer,
)
from tidings.core.results import ProducerRegistered, Refused, TransactionEnded
from tidings.core.transactions import (
    EPOCH_MAX,
    NO_PRODUCER,
    ProducerIdentity,
    Status,
    TransactionalProducer,
)
from tidings.engine.calls.outcomes import refusal
from tidings.engine.log import Log
from tidings.errors import (
    Fenced,
    NoTransaction,
    ProducerFenced,
    TidingsError,
    Unavailable,
    UnknownProducer,
)
from tidings.pacing import Pace
from tidings.ports import Clock
from tidings.topics.transactions.markers import marker
from tidings.topics.transactions.timeouts import TransactionTimeouts
from tidings.types import TopicPartition

TRIES_MAX = 3
"""The maximum number of attempts when the journal is ahead of this node's state."""

CHECK_INTERVAL_S = 1.0
"""The default interval between checks for timed-out transactions."""

FORGET_INTERVAL_S_MIN = 60.0
FORGET_INTERVAL_S = 3600.0
"""The time between two checks for unused transactional ids is their expiration time, within these
limits. With a fixed interval, most ids in memory could be expired ones.
"""

ID_EXPIRATION_MS = 7 * 24 * 60 * 60 * 1000
"""Transactional ids that are idle for this time are forgotten (transactional.id.expiration.ms)."""

STATE_NAMES = {
    Status.NONE: "Empty",
    Status.OPEN: "Ongoing",
    Status.COMMITTED: "CompleteCommit",
    Status.ABORTED: "CompleteAbort",
}
"""Kafka's names for the states of a transactional id.

Kafka has more states, because ending a transaction takes time there.
"""

_ENDED = (Fenced, NoTransaction, ProducerFenced)
"""The errors that a producer gets after its transaction has ended."""


logger = logging.getLogger(__name__)


def _is_open(known: TransactionalProducer | None, claim: InTransaction) -> bool:
    """Whether the producer that a request names has an open transaction."""
    return (
        known is not None
        and known.status is Status.OPEN
        and known.epoch == claim.epoch
        and known.producer_id == claim.producer_id
    )


class TransactionCoordinator:
    """The coordinator of all transactional ids."""

    def __init__(
        self,
        log: Log,
        clock: Clock,
        *,
        id_expiration_ms: int = ID_EXPIRATION_MS,
        check_interval_s: float = CHECK_INTERVAL_S,
        is_own: Callable[[str], bool] = lambda _: True,
    ) -> None:
        """Coordinate the transactional ids for which `is_own` is true; by default all."""
        self._log = log
        self._clock = clock
        self._id_expiration_ms = id_expiration_ms
        self._check_interval_s = check_interval_s
        self._is_own = is_own
        self._time_outs = TransactionTimeouts()

    # Requests -----------------------------------------------------------------------------------
    #
    # All raise besides:
    #     Unavailable: Definitely not done.
    #     Indeterminate: May or may not be done.

    async def register(
        self, transactional_id: str, timeout_ms: int, holder: ProducerIdentity = NO_PRODUCER
    ) -> ProducerRegistered:
        """Register a client as a transactional id's only producer, aborting any open transaction.

        `holder` is the producer id and epoch that the client has from an earlier registration.

        Raises:
            ProducerFenced: Another client has registered the transactional id since.
        """
        registration = RegisterProducer(transactional_id, timeout_ms, *holder)

        async def register() -> ProducerRegistered:
            abort = None
            known = self._known(transactional_id)
            if known is not None and known.status is Status.OPEN:
                if holder not in (NO_PRODUCER, known.identity, known.former):
                    raise ProducerFenced("another client has registered the transactional id")
                abort = self._abort(transactional_id, known)
            return await self._log.register_producer(registration, abort)

        return await self._try(register)

    async def add(
        self,
        transaction: InTransaction,
        partitions: Sequence[TopicPartition] = (),
        groups: Sequence[str] = (),
    ) -> bool:
        """Add partitions and groups to a transaction, and begin one if none is open.

        Returns False if nothing was added, because the producer has ended the intended transaction
        or this node was behind the journal. A client that is still waiting retries. If this node
        retried, it could begin a transaction that no client ends.

        Raises:
            UnknownTopicOrPartition: One of the partitions does not exist. None was added.
            UnknownProducer, ProducerFenced: The transactional id is not this producer's.
        """
        named = await self.name(transaction)
        if named is None:
            return False
        try:
            await self._log.add_to_transaction(named, partitions, groups)
        except Unavailable:
            if named.number == self._number_for(transaction):
                raise
            return False
        return True

    async def name(self, transaction: InTransaction) -> InTransaction | None:
        """Bind a request to the number of the producer's current transaction.

        Older clients keep their epoch. If their operation is delayed, only this number shows that
        it does not belong to the transaction that is open by then.

        Returns None if this node was behind the journal, and so cannot tell which transaction was
        meant. It has now caught up, and a client that is still waiting retries.
        """
        number = self._number_for(transaction)
        if number == ANY_TRANSACTION:
            await self._log.barrier()
            # If the producer is still unknown, the journal rejects the operation.
            return transaction if self._number_for(transaction) == ANY_TRANSACTION else None
        return replace(transaction, number=number)

    def bind(self, claim: InTransaction) -> InTransaction | None:
        """Bind a batch that has just arrived to its transaction (T8).

        Returns None if the transaction may have begun without this node knowing. Catch up then, and
        call `bind_late`.
        """
        known = self._known(claim.transactional_id)
        if not _is_open(known, claim) and self.may_lag(claim):
            return None
        return self.bind_late(claim, known)

    def may_lag(self, claim: InTransaction) -> bool:
        """Whether another node may have begun a batch's transaction just before the batch."""
        return not (claim.joins or self._log.is_exclusive)

    def bind_late(
        self, claim: InTransaction, on_arrival: TransactionalProducer | None
    ) -> InTransaction:
        """Like `bind`, for a batch that arrived while its transactional id had this state."""
        if claim.joins:
            # These clients have a new epoch for each transaction.
            is_holder = on_arrival is not None and on_arrival.epoch == claim.epoch
            number = on_arrival.number_for(claim) if on_arrival and is_holder else ANY_TRANSACTION
        else:
            number = on_arrival.number if on_arrival else 0
            if self.may_lag(claim) and not _is_open(on_arrival, claim):
                now = self._known(claim.transactional_id)
                number = min(number + 1, now.number if now else 0)
        return InTransaction(
            claim.transactional_id, claim.producer_id, claim.epoch, claim.joins, number
        )

    def _number_for(self, transaction: InTransaction) -> int:
        """Return the number of the transaction that a request refers to.

        It is `ANY_TRANSACTION` if the producer is unknown.
        """
        known = self._known(transaction.transactional_id)
        holder = transaction.producer_id, transaction.epoch
        if known is None or known.identity != holder:
            return ANY_TRANSACTION
        return known.number_for(transaction)

    async def end(
        self,
        transactional_id: str,
        holder: ProducerIdentity,
        *,
        is_commit: bool,
        raises_epoch: bool = True,
    ) -> TransactionEnded:
        """Commit or abort the open transaction of a producer.

        The producer may repeat this after an unknown outcome, and gets the same answer.

        Raises:
            UnknownProducer, ProducerFenced: The transactional id is not this producer's.
            NoTransaction: None is open, and the last one had another outcome.
            Unavailable: Also if an older client asked and this node was behind the journal. As with
                `add`, only a client that still waits may ask again.
        """

        async def end() -> TransactionEnded:
            number = self._open_number(transactional_id, holder)
            request = self._end(
                transactional_id,
                holder,
                is_commit=is_commit,
                raises_epoch=raises_epoch,
                # This transaction and no later one, even if the operation is delayed.
                number=ANY_TRANSACTION if number is None else number,
            )
            if number is not None or raises_epoch:
                return await self._log.end_transaction(request)
            await self._log.barrier()
            if self._open_number(transactional_id, holder) is not None:
                raise Unavailable("this node did not know the transaction yet: ask again")
            return self._answer_repeat(request)

        return await (self._try(end) if raises_epoch else end())

    async def abort(
        self, transactional_id: str, known: TransactionalProducer, *, is_overdue: bool = False
    ) -> bool:
        """Abort this transaction; return False if it has already ended.

        `known` is the producer's state at the time of the decision. If its next transaction has
        begun since, that one goes on.
        """
        try:
            abort = self._abort(transactional_id, known)
            await self._log.end_transaction(replace(abort, is_overdue=is_overdue))
        except NoTransaction, ProducerFenced, UnknownProducer:
            return False
        except Unavailable:
            await self._log.barrier()
            now = self._known(transactional_id)
            if now is None or (now.number, now.status) != (known.number, Status.OPEN):
                return False
            raise
        return True

    def reason_of(
        self, error: TidingsError, transactional_id: str | None, holder: ProducerIdentity
    ) -> str:
        """Return a user-facing explanation of why a producer was rejected."""
        known = self._known(transactional_id) if transactional_id else None
        is_ended = known is not None and known.was_overdue and known.former == holder
        if known is None or not is_ended or not isinstance(error, _ENDED):
            return str(error)
        return (
            "the transaction was aborted, because it was open for longer than its timeout of "
            f"{known.timeout_ms} ms"
        )

    async def _try[T](self, request: Callable[[], Awaitable[T]]) -> T:
        """Run a request based on this node's state, and retry if the journal was ahead."""
        for _ in range(TRIES_MAX - 1):
            try:
                return await request()
            except Unavailable:
                await self._log.barrier()
        return await request()

    def _open_number(self, transactional_id: str, holder: ProducerIdentity) -> int | None:
        """Return the number of a producer's open transaction, if this node knows it."""
        known = self._known(transactional_id)
        is_open = known is not None and known.status is Status.OPEN and known.identity == holder
        return known.number if known is not None and is_open else None

    def _answer_repeat(self, request: EndTransaction) -> TransactionEnded:
        """Respond without writing to the journal if no transaction is open.

        The journal must not get this request: the producer continues with the same epoch, so a
        delayed operation could end its next transaction.
        """
        outcome = self._log.state.transactions.check_end(request)
        if isinstance(outcome, Refused):
            raise refusal(outcome)
        known = self._log.state.transactions.by_id[request.transactional_id]
        return TransactionEnded(*known.identity)

    def _known(self, transactional_id: str) -> TransactionalProducer | None:
        return self._log.state.transactions.by_id.get(transactional_id)

    def _abort(self, transactional_id: str, known: TransactionalProducer) -> EndTransaction:
        """Return the operation that aborts this transaction and fences its producer."""
        return self._end(
            transactional_id,
            known.identity,
            is_commit=False,
            raises_epoch=True,
            number=known.number,
        )

    def _end(
        self,
        transactional_id: str,
        holder: ProducerIdentity,
        *,
        is_commit: bool,
        raises_epoch: bool,
        number: int,
    ) -> EndTransaction:
        producer_id, epoch = holder
        # A client may claim any epoch. An impossible one is rejected, so its marker is never used.
        marked_epoch = min(epoch, EPOCH_MAX) + (1 if raises_epoch else 0)
        data = marker(producer_id, marked_epoch, is_commit=is_commit, now_ms=self._clock.now_ms())
        return EndTransaction(
            transactional_id, producer_id, epoch, is_commit, Inline(data), raises_epoch, number
        )

    # Time-outs ----------------------------------------------------------------------------------

    async def run(self) -> None:
        """Periodically abort timed-out transactions, until cancelled."""
        await self._log.wait_until_recovered()
        loop = asyncio.get_running_loop()
        interval_s = min(
            max(self._id_expiration_ms / 1000, FORGET_INTERVAL_S_MIN), FORGET_INTERVAL_S
        )
        forget_s = loop.time() + interval_s
        while True:
            await self.abort_overdue()
            if loop.time() >= forget_s:
                await self.forget_idle()
                forget_s = loop.time() + interval_s
            await asyncio.sleep(self._check_interval_s)

    async def abort_overdue(self) -> None:
        """Abort timed-out transactions. Failures are retried in the next round."""
        overdue = self._time_outs.overdue(
            self._log.state.transactions.open,
            now_s=asyncio.get_running_loop().time(),
            wall_ms=self._clock.now_ms(),
        )
        for transactional_id, known in overdue:
            if not self._is_own(transactional_id):
                continue
            try:
                is_aborted = await self.abort(transactional_id, known, is_overdue=True)
            except TidingsError as error:
                logger.debug("the transaction of %s is still open: %s", transactional_id, error)
                continue
            if is_aborted:
                logger.info(
                    "aborted a transaction of %s: open for more than %s ms",
                    transactional_id,
                    known.timeout_ms,
                )

    async def forget_idle(self) -> None:
        """Forget transactional ids that have expired."""
        before_ms = self._clock.now_ms() - self._id_expiration_ms
        idle = [
            (name, *known.identity)
            async for chunk in Pace().over(self._log.state.transactions.snapshot())
            for name, known in chunk.items()
            if known.changed_ms < before_ms
            and known.status is not Status.OPEN
            and self._is_own(name)
        ]
        try:
            await self._log.forget_transactional_ids(idle)
        except TidingsError as error:
            logger.warning("cannot delete idle transactional ids yet: %s", error)
