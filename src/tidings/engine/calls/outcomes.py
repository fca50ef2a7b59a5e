"""Turns the results of the fold into return values and exceptions."""

from tidings.core.results import (
    Placed,
    Reason,
    Refused,
    Result,
)
from tidings.engine.write.refused_batches import EarlierBatchRefused
from tidings.engine.write.request import Outcome
from tidings.errors import (
    Conflict,
    Fenced,
    InvalidRequest,
    NoTransaction,
    OffsetOutOfRange,
    OutOfOrderSequence,
    ProducerFenced,
    TidingsError,
    Unavailable,
    UnknownProducer,
    UnknownTopicOrPartition,
)
from tidings.types import Offset


class OtherTransaction(Unavailable):
    """The operation was bound to a transaction that is not the producer's current one."""


class SequenceReused(OutOfOrderSequence):
    """An earlier transaction has used the batch's sequence number (T9)."""


_ERRORS: dict[Reason, type[TidingsError]] = {
    Reason.UNKNOWN_TOPIC_OR_PARTITION: UnknownTopicOrPartition,
    Reason.FENCED: Fenced,
    Reason.OUT_OF_ORDER_SEQUENCE: OutOfOrderSequence,
    Reason.UNKNOWN_PRODUCER: UnknownProducer,
    Reason.PRODUCER_FENCED: ProducerFenced,
    Reason.NO_TRANSACTION: NoTransaction,
    Reason.OTHER_TRANSACTION: OtherTransaction,
    Reason.TRANSACTION_OPEN: Unavailable,
    Reason.CHANGED: Conflict,
    Reason.TOO_MANY_DOCUMENTS: InvalidRequest,
    Reason.INVALID: InvalidRequest,
    Reason.OFFSET_OUT_OF_RANGE: OffsetOutOfRange,
    Reason.SEQUENCE_REUSED: SequenceReused,
    Reason.EARLIER_BATCH_REFUSED: EarlierBatchRefused,
    # The lanes handle these two reasons themselves.
    Reason.BLOB_DOOMED: Unavailable,
    Reason.TOO_MANY_BLOBS: Unavailable,
}


def outcome(result: Outcome) -> Offset | TidingsError:
    """Return the offset of an appended batch, or the error if the batch was rejected."""
    if isinstance(result, Placed):
        return result.base_offset
    return result if isinstance(result, TidingsError) else refusal(result)


def taken[T: Result](result: Result, kind: type[T]) -> T:
    """Return the result of a successful operation; raise the error if it was rejected."""
    if isinstance(result, Refused):
        raise refusal(result)
    assert isinstance(result, kind), f"{result} is not a {kind}"
    return result


def refusal(result: Result) -> TidingsError:
    """Return the exception for a rejected operation."""
    assert isinstance(result, Refused), f"{result} is not a refusal"
    return _ERRORS[result.reason](result.reason.value)
