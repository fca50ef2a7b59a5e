"""Tracks the data blobs that may exist although no entry refers to them.

A blob is stored BEFORE the submission that names it, so a blob is orphaned if its writer crashes or
gives up. Stores cannot list their blobs, so an origin reserves numbers before it stores blobs under
them, and the state tracks each number:

    reserved ──► named by a submission: from then on it belongs to a page, see `collection`
        │
        └──────► doomed: no entry may name it ──► its blob is deleted ──► forgotten

An origin's numbers only increase: using one, or reserving more, dooms all earlier unused numbers.
Any node may doom numbers that were reserved long ago. If their writer was only slow, its submission
is refused (X1), and it stores the same bytes under another number.

    X1  a submission that names a blob has an effect only if its number is reserved, and consumes
        the number;
    X2  a number that was reserved and not named stays doomed until an operation records that its
        blob has been deleted.
"""

import msgspec

from tidings.core.entry import BlobRange, DoomBlobs, ForgetBlobs
from tidings.core.results import Done, Reason, Refused

BLOB_RANGES_MAX = 16_384
"""The maximum number of reservations and doomed ranges together. Further reservations fail."""


DATA_BLOBS = "data/"
"""The name prefix of blobs with record bytes."""


def data_blob(origin: str, number: int) -> str:
    """Return the name of the data blob with this origin and number."""
    return f"{DATA_BLOBS}{origin}/{number}"


def number_of(name: str) -> BlobRange:
    """Parse a name from `data_blob` into a range of one number."""
    origin, _, number = name.removeprefix(DATA_BLOBS).rpartition("/")
    return BlobRange(origin, int(number), int(number) + 1)


class Reservation(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An origin's reserved blob numbers that are still unused."""

    next_number: int
    end_number: int
    """The first number after the range."""
    reserved_ms: int
    """The timestamp of the entry that made the reservation."""


class Doomed(msgspec.Struct, frozen=True, array_like=True):
    """Blob numbers that no entry may use any more. Orphaned blobs may exist under some of them."""

    numbers: BlobRange
    doomed_ms: int
    """The timestamp of the entry that doomed the numbers."""


class BlobNumbers(msgspec.Struct, array_like=True):
    """Tracks unused blob numbers, and the numbers of blobs that can be deleted."""

    reserved: dict[str, Reservation] = {}
    """At most one reservation per origin. It is removed when all its numbers are used."""
    doomed: list[Doomed] = []
    """In the order in which they were doomed."""
    unneeded: list[BlobRange] = []
    """The numbers of blobs that were once referenced, but are now unneeded and in no page."""

    def reserve(self, wanted: BlobRange, now_ms: int) -> Done | Refused:
        """Reserve numbers, replacing what is left of the origin's previous reservation."""
        before = self.reserved.get(wanted.origin)
        if before is not None and wanted.first_number < before.end_number:
            return Refused(Reason.INVALID)
        if len(self.reserved) + len(self.doomed) >= BLOB_RANGES_MAX:
            return Refused(Reason.TOO_MANY_BLOBS)
        self._doom_below(wanted.origin, wanted.first_number, now_ms)
        self.reserved[wanted.origin] = Reservation(wanted.first_number, wanted.end_number, now_ms)
        return Done()

    def take(self, origin: str, number: int, now_ms: int) -> bool:
        """Consume a blob number for a submission; return False if it is not reserved (X1)."""
        found = self.reserved.get(origin)
        if found is None or not found.next_number <= number < found.end_number:
            return False
        self._doom_below(origin, number, now_ms)
        self._leave(origin, number + 1)
        return True

    def doom(self, operation: DoomBlobs, now_ms: int) -> Done:
        """Doom the numbers in the given ranges that are still reserved."""
        changed = [
            self._doom_below(blob_range.origin, blob_range.end_number, now_ms)
            for blob_range in operation.ranges
        ]
        return Done(any(changed))

    def forget(self, operation: ForgetBlobs) -> Done:
        """Forget numbers whose blobs were deleted."""
        before = len(self.doomed) + len(self.unneeded)
        forgotten = dict.fromkeys(operation.ranges)
        self.doomed = [item for item in self.doomed if item.numbers not in forgotten]
        self.unneeded = [item for item in self.unneeded if item not in forgotten]
        return Done(len(self.doomed) + len(self.unneeded) < before)

    def _doom_below(self, origin: str, number: int, now_ms: int) -> bool:
        """Doom an origin's reserved numbers below `number` (X2); return whether there were any."""
        reservation = self.reserved.get(origin)
        if reservation is None or number <= reservation.next_number:
            return False
        end = min(number, reservation.end_number)
        self.doomed.append(Doomed(BlobRange(origin, reservation.next_number, end), now_ms))
        self._leave(origin, end)
        return True

    def _leave(self, origin: str, next_number: int) -> None:
        """Shrink an origin's reservation to start at `next_number`."""
        reservation = self.reserved[origin]
        if next_number == reservation.end_number:
            del self.reserved[origin]
        else:
            self.reserved[origin] = msgspec.structs.replace(reservation, next_number=next_number)
