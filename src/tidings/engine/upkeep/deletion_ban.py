"""Keeps a node from deleting anything that a client could still read, as in a backup."""

from tidings.engine.upkeep.jobs import Purpose
from tidings.errors import InvalidRequest

_FREE_ONLY_GARBAGE = (
    Purpose.RELEASE,
    Purpose.CHECKPOINTS,
    Purpose.GARBAGE,
    Purpose.PADDING,
    Purpose.RECLAIMING,
    Purpose.ERASURE,
    Purpose.REWRITING,
)


class DeletionBan:
    """The ban of one node. It is lifted by default."""

    def __init__(self) -> None:
        self.reason = ""
        """Why nothing is deleted, and what to do instead. Set it before the node runs."""

    def allows(self, purpose: Purpose) -> bool:
        """Whether a kind of upkeep may run."""
        return not self.reason or purpose in _FREE_ONLY_GARBAGE

    def check(self) -> None:
        """Raise `InvalidRequest` if nothing may be deleted."""
        if self.reason:
            raise InvalidRequest(self.reason)
