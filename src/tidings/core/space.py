"""An operation's effect on disk space, apart from its few bytes in the journal."""

import enum


class Space(enum.Enum):
    """Determines when a nearly full disk rejects an operation; see `engine.write.reserve`."""

    LASTING = enum.auto()
    """The operation uses space until records or topics are deleted. Rejected first."""

    PASSING = enum.auto()
    """The operation uses space until the journal is trimmed. Rejected on an almost full disk."""

    DRAINING = enum.auto()
    """Like PASSING, but a queue needs it to finish its jobs, so that they can be deleted."""

    FREES = enum.auto()
    """The operation frees space, directly or indirectly. Always accepted."""
