"""The exceptions that Tidings raises.

    TidingsError
    ├── InvalidRequest            fix the call; it had no effect
    ├── UnknownTopicOrPartition   create the topic, or wait until it is known
    ├── OffsetOutOfRange          the offset lies outside the log; it had no effect
    ├── Conflict                  another client was first; read again, then decide again
    ├── Fenced                    a newer client has taken over; stop
    ├── OutOfOrderSequence        an idempotent producer skipped a batch; it had no effect
    ├── UnknownProducer           a transactional id is not this producer's; register it again
    ├── ProducerFenced            a newer producer has the transactional id; stop
    ├── NoTransaction             not part of an open transaction; abort, and begin another
    ├── Unavailable               definitely not done; try again later
    ├── Indeterminate             may or may not be done; repeat only what is idempotent
    └── Corrupt                   stored bytes are not what was written, or may not be; stop

There is a separate class only where a caller would act differently. Each front end maps the classes
to its own error codes. Messages say what to do; their wording is not part of the API.
"""

from typing import ClassVar


class TidingsError(Exception):
    """The base class; only its subclasses are raised."""

    definite: ClassVar[bool] = True
    """True if the operation definitely did not take effect, and never will."""


class InvalidRequest(TidingsError):
    """The call is invalid; the message says what to change."""


class UnknownTopicOrPartition(TidingsError):
    """The topic or partition did not exist when the operation was applied."""


class OffsetOutOfRange(TidingsError):
    """An offset is below the log start offset, or above the highest offset the operation allows."""


class Conflict(TidingsError):
    """The operation had no effect because the state it depends on has changed."""


class Fenced(TidingsError):
    """A newer producer epoch or group generation exists; this caller must stop."""


class OutOfOrderSequence(TidingsError):
    """An idempotent producer's sequence number is not the next one for its partition."""


class UnknownProducer(TidingsError):
    """The transactional id is not registered, or it expired and belongs to another producer."""


class ProducerFenced(TidingsError):
    """A newer producer has registered the transactional id, or the transaction was aborted."""


class NoTransaction(TidingsError):
    """The partition or group is not part of an open transaction."""


class Unavailable(TidingsError):
    """A store or node is unreachable or full; the operation was not started."""


class Indeterminate(TidingsError):
    """The operation timed out, and may still take effect."""

    definite = False


class Corrupt(TidingsError):
    """Stored data has a bad checksum or an unknown format, or may have been lost."""

    definite = False
