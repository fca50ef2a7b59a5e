"""The names of pages, segments and checkpoints, which tie each to the history that produced it.

Page numbers and slots are used again after a restore, and by every other cluster. So a name also
contains a *history*: a hash over all entries up to the end of the page. Every node derives the
same hash from the journal, and no other journal has it, because entries name random incarnations.

    S3  journals that differ in an entry share no blob name from that entry's page on.

The history is empty below format level 9, and in page formats without segments.
"""

import re
from hashlib import blake2b
from typing import NamedTuple

import msgspec

from tidings.core.entry import Entry
from tidings.core.levels import VERIFIED_LEVEL
from tidings.errors import Corrupt
from tidings.types import Slot

HISTORY_BYTES = 8

_LEVEL_NOTE = f" needs format level {VERIFIED_LEVEL}"
"""Ends the checkpoint cell. Older versions quote the cell when they refuse it."""

_CELL = re.compile(rb"(\d+)(?:-([0-9a-f]+)%s)?" % _LEVEL_NOTE.encode())

_encode = msgspec.msgpack.Encoder().encode


_EMPTY_DIGEST = blake2b(digest_size=HISTORY_BYTES)
"""Copying this is faster than creating a hash with a size."""


def extend_history(history: str, entry: Entry) -> str:
    """Return the history of a journal after one more entry.

    An origin and a number identify a submission, so its operations need not be hashed.
    """
    submissions = []
    for submission in entry.submissions:
        submissions.append((submission.origin, submission.number))  # noqa: PERF401 -- faster
    identity = _encode((history, entry.publisher, entry.published_ms, submissions))
    digest = _EMPTY_DIGEST.copy()
    digest.update(identity)
    return digest.hexdigest()


def page_blob(number: int, history: str) -> str:
    """Return the blob name of an index page that has not been rewritten."""
    return f"index/{_tagged(number, history)}"


def segment_blob(page: int, history: str) -> str:
    """Return the blob name of a page's segment."""
    return f"segment/{_tagged(page, history)}"


class CheckpointName(NamedTuple):
    """Identifies the checkpoint that covers all slots below `slot`."""

    slot: Slot
    history: str

    @property
    def blob(self) -> str:
        """The name of the checkpoint's blob."""
        return f"checkpoint/{_tagged(self.slot, self.history)}"

    @property
    def cell(self) -> bytes:
        """The value of the checkpoint cell while this is the newest checkpoint."""
        return (_tagged(self.slot, self.history) + (_LEVEL_NOTE if self.history else "")).encode()


def named_checkpoint(cell: bytes | None) -> CheckpointName:
    """Parse the checkpoint cell. The slot is 0 if there is no checkpoint.

    Raises:
        Corrupt: The cell does not name a checkpoint.
    """
    match = _CELL.fullmatch(b"0" if cell is None else cell)
    if match is None:
        raise Corrupt(f"the checkpoint cell holds {cell!r:.60}, which is not a slot")
    return CheckpointName(Slot(int(match[1])), (match[2] or b"").decode())


def _tagged(number: int, history: str) -> str:
    return f"{number}-{history}" if history else f"{number}"
