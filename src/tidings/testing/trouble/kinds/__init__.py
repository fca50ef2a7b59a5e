"""The kinds of trouble, by what the client does when it happens.

`writing` has those of producers, `reading` those of consumers, `grouping` those of members of a
group, and `transactions` those of transactional producers; `leading` concerns all that use a
partition. `restarting` ends the application itself. `kind` is what all of them are, and `advice`
what helps.

The docstring of each says what in Apache Kafka allows it. Nothing may happen here that no real
cluster does. Where clients of a real cluster would have to wait for a time-out first, they need not
here: what comes after it is the same.
"""

from tidings.testing.trouble.kinds.grouping import (
    CommitLost,
    CommitRefused,
    CommitUnconfirmed,
    CoordinatorMoved,
    JoinCut,
    RebalancedAmid,
    ThrownOut,
)
from tidings.testing.trouble.kinds.kind import Kind
from tidings.testing.trouble.kinds.leading import ReadLeaderChanged, WriteLeaderChanged
from tidings.testing.trouble.kinds.reading import JustCompacted, LateRecords, SmallBatches
from tidings.testing.trouble.kinds.restarting import RESTARTS, End, Ending
from tidings.testing.trouble.kinds.transactions import AbortedBefore, EndUnconfirmed
from tidings.testing.trouble.kinds.writing import (
    LostAcknowledgement,
    LostUnnoticed,
    Restarted,
    SlowAnswer,
    WriteCut,
    WriteRefused,
)

KINDS: tuple[Kind, ...] = (
    LostAcknowledgement(),
    WriteRefused(),
    AbortedBefore(),
    Restarted(),
    WriteLeaderChanged(),
    SlowAnswer(),
    WriteCut(),
    LostUnnoticed(),
    RebalancedAmid(),
    LateRecords(),
    SmallBatches(),
    JustCompacted(),
    ReadLeaderChanged(),
    JoinCut(),
    ThrownOut(),
    CommitLost(),
    CommitRefused(),
    CommitUnconfirmed(),
    CoordinatorMoved(),
    EndUnconfirmed(),
)
"""All of them. Of those that fit a moment, each seed begins with another one."""

__all__ = ["KINDS", "RESTARTS", "End", "Ending", "Kind"]
