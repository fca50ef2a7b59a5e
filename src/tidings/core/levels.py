"""Format levels: how nodes of neighboring versions fold one journal to the same state.

A change of how entries are folded, or a new operation, needs a new *format level*. Every entry
names its level, and its frame has it as the layout version. So a version of Tidings that does not
know the level refuses the entry instead of folding it differently.

    Z1  the level of the state is the highest that any entry so far has named; it never goes down;
    Z2  an entry names no level that a node of the cluster does not know;
    Z3  operations and fields of a level have no effect while the state is below it. They leave
        nothing in the state either, because checkpoints of older versions must hold everything.

An operation's class names its level, and marks fields that came later with `Since`.
"""

from typing import NamedTuple

FIRST_LEVEL = 1
"""The level of entries that name none."""

FENCED_LEVEL = 2
"""Operations identify topics by id, and group versions are never reused."""

TRANSACTIONS_LEVEL = 3
"""Producers have transactional ids, and their transactions end."""

SHARED_LEVEL = 4
"""All nodes share small documents, an append may name the offset that it expects, and partitions
are compacted."""

STRICT_LEVEL = 5
"""A transaction accepts only operations that certainly belong to it. If two transactions commit an
offset, the later one wins.
"""

STREAMS_LEVEL = 6
"""Groups may run the tasks of Kafka Streams applications."""

EXACT_LEVEL = 7
"""Operations name exactly the topic and the transaction that they were decided for, and a partition
takes any first sequence of a producer that it does not know."""

NEWEST_LEVEL = EXACT_LEVEL
"""The highest level that this version of Tidings supports."""


class Since(NamedTuple):
    """Marks a field that was added to an operation later.

    Older nodes ignore the field, so it must keep its default until the journal has this level.
    """

    level: int
