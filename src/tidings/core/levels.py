"""Format levels, which let nodes of adjacent versions compute the same state from a journal.

A change to the fold, or a new operation, requires a new *format level*. Every entry declares its
level, which is also the layout version in its frame. So a version of Tidings that does not know the
level refuses the entry instead of folding it differently.

    Z1  the state's level is the highest that any entry has declared so far; it never decreases;
    Z2  an entry declares only a level that every node in the cluster supports;
    Z3  operations and fields of a level have no effect while the state is below it. They also leave
        no trace in the state, because older checkpoint formats must be able to hold all of it;
    Z4  every new entry declares at least `BASE_LEVEL`, and the fold raises the level before it
        applies the entry's operations. So only the fold needs to know the lower levels.

Z4 needs no entry of its own, so merely opening old data changes nothing, even on a full disk.

An operation's class declares its level, and marks fields that were added later with `Since`.
"""

from typing import NamedTuple

FIRST_LEVEL = 1
"""The default level, for entries that do not declare one."""

FENCED_LEVEL = 2
"""Operations identify topics by id, and group versions are never reused."""

TRANSACTIONS_LEVEL = 3
"""Adds transactional ids and transactions."""

SHARED_LEVEL = 4
"""Adds shared documents, appends with an expected offset, and compaction."""

STRICT_LEVEL = 5
"""A transaction accepts only operations that unambiguously belong to it.

If two transactions commit an offset for the same partition, the later commit wins.
"""

STREAMS_LEVEL = 6
"""Groups may run the tasks of Kafka Streams applications."""

EXACT_LEVEL = 7
"""Operations identify exactly the topic and transaction that they were validated against.

A partition accepts any initial sequence number from an unknown producer.
"""

AMENDED_LEVEL = 8
"""A save can amend the document of a group instead of replacing it."""

VERIFIED_LEVEL = 9
"""Blob names identify the journal's history, and references to stored bytes have checksums.

Idle producers expire by an operation, instead of after a fixed time.
"""

RETAINED_LEVEL = 10
"""A committed offset keeps the retention time that its client asked for."""

QUEUES_LEVEL = 11
"""Shared documents and batches can be stored in one atomic step.

The state of a share partition can have several documents.
"""

BASE_LEVEL = RETAINED_LEVEL
"""The lowest level that this version writes, and that every node beside it supports."""

NEWEST_LEVEL = QUEUES_LEVEL
"""The highest level that this version of Tidings supports."""


class Since(NamedTuple):
    """Marks a field that was added to an operation later.

    Older nodes ignore the field, so it must keep its default until the journal has this level.
    """

    level: int
