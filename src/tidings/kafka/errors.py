"""Maps Tidings exceptions to Kafka error codes.

Handlers override this mapping where Kafka differs: a fenced group member, for example, gets a
different code than a fenced producer.
"""

from kio.schema.errors import ErrorCode

from tidings.errors import (
    Conflict,
    Corrupt,
    Fenced,
    Indeterminate,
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
from tidings.topics.names import InvalidTopicName

CODE_OF_ERROR: dict[type[TidingsError], ErrorCode] = {
    # Not retriable.
    InvalidRequest: ErrorCode.invalid_request,
    InvalidTopicName: ErrorCode.invalid_topic_exception,
    # Clients refresh their metadata and retry.
    UnknownTopicOrPartition: ErrorCode.unknown_topic_or_partition,
    # Consumers apply their offset reset policy.
    OffsetOutOfRange: ErrorCode.offset_out_of_range,
    # The journal's fold fences only producers.
    Fenced: ErrorCode.invalid_producer_epoch,
    OutOfOrderSequence: ErrorCode.out_of_order_sequence_number,
    # For transaction requests. Older versions, and Produce, use other codes for the last two.
    UnknownProducer: ErrorCode.invalid_producer_id_mapping,
    ProducerFenced: ErrorCode.producer_fenced,
    NoTransaction: ErrorCode.invalid_txn_state,
    # A concurrent change won. Definitely not applied, so clients retry.
    Conflict: ErrorCode.concurrent_transactions,
    # Definitely not applied, so clients retry.
    Unavailable: ErrorCode.kafka_storage_error,
    # Possibly applied, so clients retry only where that is safe.
    Indeterminate: ErrorCode.request_timed_out,
    # Stored data failed its checksum.
    Corrupt: ErrorCode.corrupt_message,
}


def code_of(error: TidingsError) -> ErrorCode:
    """Return the Kafka error code for an exception."""
    # Walk the MRO, because stores raise subclasses of these errors.
    return next(CODE_OF_ERROR[kind] for kind in type(error).__mro__ if kind in CODE_OF_ERROR)
