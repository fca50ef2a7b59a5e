"""An operation's effect on disk space, apart from its few bytes in the journal."""

import enum


class Space(enum.Enum):
    """Determines when a nearly full disk rejects an operation; see `engine.write.reserve`."""

    LASTING = enum.auto()
    """It uses space until records or topics are deleted. Rejected first."""

    PASSING = enum.auto()
    """It uses space until the journal is trimmed. Rejected when the disk is almost full."""

    FREES = enum.auto()
    """It frees space, or helps to. Always accepted."""
