"""The order store in PostgreSQL, where any number of nodes compare-and-swap one row.

    O1  A slot is filled in the statement that moves its journal's `end_slot` past it. A concurrent
        append waits for the row and then finds it changed. So a slot is filled once, and never
        after it was trimmed, whatever each statement saw at its start.
    O2  The boundary moves BEFORE the rows below it are deleted, in another transaction. Rows below
        it no longer count as slots; a crash may leave some, and the next trim deletes them.

Each call is one statement, one round trip, and one `read committed` transaction. Only an append
whose shortcut fails (`_APPEND_NEXT`) takes a second one.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Sequence

import asyncpg

from tidings.errors import Corrupt, Indeterminate, InvalidRequest, Unavailable
from tidings.ports import (
    Anchor,
    AnchoredOrderStore,
    Appended,
    AppendOutcome,
    BlobsLost,
    CellSwap,
    JointStore,
    LoadableOrderStore,
    Occupied,
    Trimmed,
    Unsettled,
)
from tidings.stores.postgres.connections import Connections
from tidings.stores.postgres.schema import IS_SAFE, UNSAFE
from tidings.stores.postgres.servers import FAILURES, NO_RESPONSE, error_text
from tidings.stores.postgres.session import MARKED, Session
from tidings.stores.steps import read_in_steps
from tidings.system.outage_log import OutageLog
from tidings.types import Slot

logger = logging.getLogger(__name__)


ENTRY_BYTES_MAX = 1024 * 1024
"""The largest entry that fits in a message between nodes."""

INLINE_BYTES_MAX = 64 * 1024
"""Larger batches go to blobs, because maintenance rewrites inline batches into a segment."""

READ_SLOTS_MAX = 64
"""Slots per read statement, which limits a response to about 64 MiB."""

TRIM_STEP_SLOTS = 256
"""Rows deleted per transaction."""

BLOATED_PAGES = 5
"""The size of the table `journal` from which appends address their row directly.

PostgreSQL would scan a smaller table instead, and keep that plan while the table grows.
"""

CHANNEL = "tidings"
"""The NOTIFY channel for appends; the payload is `<slot> <journal>`."""

CHECK_S = 5.0
"""The interval at which the follower checks that the server still responds."""

PAUSE_S = 0.5
"""The pause before the follower reconnects."""

OnEntry = Callable[[Slot, bytes | None], None]
"""A callback for a filled slot, with its entry if that is known."""

_FOLLOWS = """coalesce((
  SELECT substring(entry FOR octet_length($5::bytea)) = $5 FROM tidings.slot
  WHERE journal = $1 AND slot = $7::bigint
), $7 = $2 - 1)"""
"""Whether slot $7 begins with the expected bytes. The previous slot may also be trimmed."""

_LACKS = """(
  SELECT array_agg(needed) FROM unnest($6::text[]) AS needed
  WHERE NOT EXISTS (SELECT FROM tidings.blob WHERE journal = $1 AND name = needed)
)"""
"""The names of the required blobs that are missing; null if none is missing."""

_IS_SAFE = IS_SAFE.format(trusted="$4::boolean")

_OUTCOME = f"SELECT EXISTS (SELECT FROM changed) AS is_changed, {_IS_SAFE} AS is_safe"  # noqa: S608
"""The result of a write in the WITH clause `changed`."""

_NOTIFY = f"pg_notify('{CHANNEL}', slot || ' ' || $1)"

_FILL = f"""
WITH head AS (
  UPDATE tidings.journal SET end_slot = end_slot + 1
  WHERE {MARKED} AND name = $1 AND end_slot = $2 AND {_FOLLOWS}
    AND {_IS_SAFE} AND {_LACKS} IS NULL {{row}}
  RETURNING ctid
), filled AS (
  INSERT INTO tidings.slot (journal, slot, entry) SELECT $1, $2, $3 FROM head
  RETURNING slot
)
SELECT
  (SELECT count({_NOTIFY}) FROM filled) AS filled,
  (SELECT ctid FROM head) AS row_id
"""  # noqa: S608 -- no value of a caller's is in it

_APPEND_NEXT = _FILL.format(row="AND ctid = $8::tid")
"""Appends only if the journal's row is still where this client's last append has left it.

While any session holds a snapshot, as `pg_dump` does, each append leaves a version of that row, and
a lookup by name visits them all.
"""

_APPEND = f"""{_FILL.format(row="")},
  below, end_slot, {_FOLLOWS} AS follows,
  (SELECT entry FROM tidings.slot WHERE journal = $1 AND slot = $2) AS held,
  {_IS_SAFE} AS is_safe, {_LACKS} AS lacks
FROM tidings.journal WHERE name = $1
"""  # noqa: S608 -- no value of a caller's is in it
"""The main query sees the tables as they were before the WITH clause changed them."""

_LOAD = f"""
WITH head AS (
  UPDATE tidings.journal
  SET below = CASE WHEN end_slot >= $2 THEN below ELSE $2 END,
    end_slot = $2 + cardinality($3::bytea[])
  WHERE {MARKED} AND name = $1 AND end_slot < $2 + cardinality($3::bytea[])
    AND {_IS_SAFE}
  RETURNING name
), changed AS (
  INSERT INTO tidings.slot (journal, slot, entry)
  SELECT head.name, $2 + place - 1, entry
  FROM head, unnest($3::bytea[]) WITH ORDINALITY AS each (entry, place)
  ON CONFLICT DO NOTHING RETURNING slot
)
{_OUTCOME}
"""  # noqa: S608 -- no value of a caller's is in it

_READ = """
SELECT below, end_slot, slot, entry, pg_is_in_recovery() AS is_replica
FROM (SELECT) AS always LEFT JOIN tidings.journal ON name = $1 LEFT JOIN LATERAL (
  SELECT slot, entry FROM tidings.slot WHERE journal = $1 AND slot >= $2 ORDER BY slot LIMIT $3
) AS found ON true
ORDER BY slot
"""

_MOVE_BOUNDARY = f"""
UPDATE tidings.journal SET below = least($2, end_slot)
WHERE {MARKED} AND name = $1 AND below < least($2, end_slot)
"""  # noqa: S608 -- no value of a caller's is in it

_TRIM_STEP = f"""
DELETE FROM tidings.slot WHERE {MARKED} AND journal = $1 AND slot IN (
  SELECT slot FROM tidings.slot
  WHERE journal = $1 AND slot < (SELECT below FROM tidings.journal WHERE name = $1)
  ORDER BY slot LIMIT $2
)
RETURNING slot
"""  # noqa: S608 -- no value of a caller's is in it

_READ_CELL = """
SELECT value, pg_is_in_recovery() AS is_replica
FROM (SELECT) AS always LEFT JOIN tidings.cell ON journal = $1 AND name = $2
"""
_CREATE_CELL = f"""
WITH changed AS (
  INSERT INTO tidings.cell SELECT $1::text, $2::text, $3::bytea WHERE {MARKED} AND {_IS_SAFE}
  ON CONFLICT DO NOTHING RETURNING name
)
{_OUTCOME}
"""
_SWAP_CELL = f"""
WITH changed AS (
  UPDATE tidings.cell SET value = $3
  WHERE {MARKED} AND journal = $1 AND name = $2 AND value = $5 AND {_IS_SAFE} RETURNING name
)
{_OUTCOME}
"""  # noqa: S608 -- no value of a caller's is in it

_SWAP_AND_MOVE_BOUNDARY = f"""
WITH changed AS (
  INSERT INTO tidings.cell AS cell SELECT $1::text, $2::text, $3::bytea
  WHERE {MARKED} AND {_IS_SAFE}
    AND ($5::bytea IS NULL OR EXISTS (SELECT FROM tidings.cell WHERE journal = $1 AND name = $2))
    AND EXISTS (
      SELECT FROM tidings.slot
      WHERE journal = $1 AND slot = $7 AND substring(entry FOR octet_length($8::bytea)) = $8
    )
  ON CONFLICT (journal, name) DO UPDATE SET value = $3 WHERE cell.value = $5
  RETURNING name
), moved AS (
  UPDATE tidings.journal SET below = least($6, end_slot)
  WHERE name = $1 AND below < least($6, end_slot) AND EXISTS (SELECT FROM changed)
)
{_OUTCOME}
"""  # noqa: S608 -- no value of a caller's is in it

_APPENDED = Appended()

_END = "SELECT end_slot FROM tidings.journal WHERE name = $1"


class PostgresOrderStore:
    """The slots and cells of one journal. Created by `tidings.stores.postgres.open_postgres`."""

    entry_bytes_max = ENTRY_BYTES_MAX
    inline_bytes_max = INLINE_BYTES_MAX
    can_trim = True
    is_exclusive = False

    def __init__(
        self,
        connections: Connections,
        journal: str,
        *,
        can_follow: bool = True,
        has_blobs: bool = False,
    ) -> None:
        """Use the named journal, whose row must already exist.

        Set `has_blobs` if the journal's blobs are in the same database.
        """
        self._connections = connections
        self._journal = journal
        self._can_follow = can_follow
        # NOTIFY delays all notifying commits of the server, and behind a pooler nobody listens.
        self._append, self._append_next = (
            query if can_follow else query.replace(_NOTIFY, "*")
            for query in (_APPEND, _APPEND_NEXT)
        )
        self._has_blobs = has_blobs
        # The slot after this client's last append, and the `ctid` that the journal's row had then.
        self._next: tuple[int, object] = (-1, None)

    async def append(self, slot: Slot, entry: bytes) -> AppendOutcome:
        """See `OrderStore`."""
        return await self.append_after(slot, entry, b"")

    async def append_after(self, slot: Slot, entry: bytes, before: bytes) -> AppendOutcome:
        """See `ChainedOrderStore`."""
        outcome = await self.append_anchored(slot, entry, Anchor(Slot(slot - 1), before), ())
        assert not isinstance(outcome, BlobsLost), "no blobs were requested"
        return outcome

    async def append_with_blobs(
        self, slot: Slot, entry: bytes, before: bytes, blobs: Sequence[str]
    ) -> AppendOutcome | BlobsLost:
        """See `JointStore`. Blobs in another store are not checked."""
        return await self.append_anchored(slot, entry, Anchor(Slot(slot - 1), before), blobs)

    async def append_anchored(
        self, slot: Slot, entry: bytes, anchor: Anchor, blobs: Sequence[str]
    ) -> AppendOutcome | BlobsLost:
        """See `AnchoredOrderStore`. The anchor may also be the previous slot."""
        if len(entry) > ENTRY_BYTES_MAX:
            raise InvalidRequest(f"an entry has {len(entry)} bytes; the limit is {ENTRY_BYTES_MAX}")
        needed = blobs if self._has_blobs else ()
        trusts_storage = self._connections.trusts_storage
        values = (self._journal, slot, entry, trusts_storage, anchor.mark, needed, anchor.slot)
        (next_slot, row_id), write = self._next, self._connections.write
        try:
            rows = []
            if slot == next_slot:
                rows = await write(
                    lambda session: session.fetch(self._append_next, *values, row_id)
                )
            if not (rows and rows[0]["filled"]):
                rows = await write(lambda session: session.fetch(self._append, *values))
        except Indeterminate as error:
            return Unsettled(str(error))
        if not rows:
            raise self._lost_journal()
        (row,) = rows
        if row["filled"]:
            page, _ = row_id = row["row_id"]
            if page >= BLOATED_PAGES:
                self._next = slot + 1, row_id
            return _APPENDED
        if slot < row["below"] or (anchor.slot < row["below"] and not row["follows"]):
            return Trimmed()
        if not row["follows"]:
            raise Corrupt(
                f"slot {anchor.slot} has changed since it was read: was the database restored from "
                "a backup while nodes were running, or did a lagging replica take over? Restart "
                "this node; data that is missing from the database is lost"
            )
        if row["held"] is not None:
            return Occupied(row["held"])
        if slot > row["end_slot"]:
            raise Corrupt(
                f"the journal ends at slot {row['end_slot']}, though slot {slot - 1} was filled: "
                "was the database restored from a backup while nodes ran? Restart all nodes; "
                "data written after the backup is lost"
            )
        if slot < row["end_slot"]:
            raise Corrupt(f"slot {slot} is missing, though slots after it are filled")
        if not row["is_safe"]:
            raise Unavailable(UNSAFE)
        if row["lacks"]:
            return BlobsLost(row["lacks"])
        # It was filled while this statement waited for the row.
        return Occupied()

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        """See `OrderStore`."""
        return await read_in_steps(self._read, start, count_max, step_max=READ_SLOTS_MAX)

    async def _read(self, start: Slot, count: int) -> list[bytes] | Trimmed:
        rows = await self._connections.read(
            lambda session: session.read(_READ, self._journal, start, count)
        )
        if rows[0]["below"] is None:
            raise self._lost_journal()
        if start < rows[0]["below"]:
            return Trimmed()
        entries = [(row["slot"], row["entry"]) for row in rows if row["slot"] is not None]
        filled_count = max(0, min(rows[0]["end_slot"] - start, count))
        if [slot for slot, _ in entries] != list(range(start, start + filled_count)):
            raise Corrupt(
                f"a slot at or after {start} is missing, or a slot beyond the end is filled"
            )
        return [entry for _, entry in entries]

    async def trim(self, below: Slot) -> None:
        """See `OrderStore`."""
        await self._connections.change(
            lambda session: session.fetch(_MOVE_BOUNDARY, self._journal, below)
        )
        await self._delete_trimmed()

    async def swap_and_trim(self, swap: CellSwap, below: Slot, anchor: Anchor) -> bool:
        """See `AnchoredOrderStore`."""
        trusts_storage = self._connections.trusts_storage
        cell = (self._journal, swap.name, swap.new, trusts_storage, swap.old)
        values = (*cell, below, anchor.slot, anchor.mark)
        (row,) = await self._connections.write(
            lambda session: session.fetch(_SWAP_AND_MOVE_BOUNDARY, *values)
        )
        if not row["is_safe"]:
            raise Unavailable(UNSAFE)
        if row["is_changed"]:
            await self._delete_trimmed()
        return bool(row["is_changed"])

    async def _delete_trimmed(self) -> None:
        deleted = TRIM_STEP_SLOTS
        while deleted == TRIM_STEP_SLOTS:
            rows = await self._connections.change(
                lambda session: session.fetch(_TRIM_STEP, self._journal, TRIM_STEP_SLOTS)
            )
            deleted = len(rows)

    async def load(self, start: Slot, entries: Sequence[bytes]) -> None:
        """See `LoadableOrderStore`."""
        values = (self._journal, start, entries, self._connections.trusts_storage)
        (row,) = await self._connections.change(lambda session: session.fetch(_LOAD, *values))
        if not row["is_safe"]:
            raise Unavailable(UNSAFE)

    async def read_cell(self, name: str) -> bytes | None:
        """See `OrderStore`."""
        rows = await self._connections.read(
            lambda session: session.read(_READ_CELL, self._journal, name)
        )
        value: bytes | None = rows[0]["value"]
        return value

    async def swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        """See `OrderStore`."""
        query, held = (_CREATE_CELL, ()) if old is None else (_SWAP_CELL, (old,))
        values = (self._journal, name, new, self._connections.trusts_storage, *held)
        (row,) = await self._connections.write(lambda session: session.fetch(query, *values))
        if not row["is_safe"]:
            raise Unavailable(UNSAFE)
        return bool(row["is_changed"])

    def _lost_journal(self) -> Corrupt:
        return Corrupt(f"the database has lost the row of the journal {self._journal!r}")

    # Following ----------------------------------------------------------------------------------

    async def follow(self, on_entry: OnEntry) -> None:
        """Call `on_entry` for filled slots until cancelled; this only reduces read staleness.

        After an outage, only the last slot is reported. Behind a pooler, which does not forward
        notifications, this returns immediately.
        """
        if not self._can_follow:
            logger.warning(
                "a connection pooler is in use, so this broker will see new slots with a delay"
            )
            return
        outage = OutageLog(
            logger, "PostgreSQL does not report new slots", "PostgreSQL reports new slots again"
        )
        while True:
            try:
                await self._listen(on_entry, outage)
            except (Unavailable, Indeterminate) as error:
                outage.note_failure(error)
            await asyncio.sleep(PAUSE_S)

    async def _listen(self, on_entry: OnEntry, outage: OutageLog) -> None:
        session = await self._connections.pool.connect()
        connection = session.connection
        try:
            ended = asyncio.Event()
            connection.add_termination_listener(lambda _: ended.set())
            async with asyncio.timeout(CHECK_S):
                await connection.add_listener(CHANNEL, self._listener(on_entry))
            outage.note_success()
            while not ended.is_set():
                # While the table is locked, nothing is appended.
                with contextlib.suppress(asyncpg.LockNotAvailableError):
                    await self._report_end(session, on_entry)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(CHECK_S):
                        await ended.wait()
        except TimeoutError as error:
            raise Unavailable(NO_RESPONSE) from error
        except FAILURES as error:
            raise Unavailable(error_text(error)) from error
        finally:
            session.close()

    def _listener(self, on_entry: OnEntry) -> Callable[..., None]:
        def take(_connection: object, _process: int, _channel: str, payload: object) -> None:
            slot, _, journal = str(payload).partition(" ")
            if journal == self._journal:
                on_entry(Slot(int(slot)), None)

        return take

    async def _report_end(self, session: Session, on_entry: OnEntry) -> None:
        """Check that the server responds, and report the last slot in case it was missed."""
        async with asyncio.timeout(CHECK_S):
            rows = await session.fetch(_END, self._journal)
        if rows and rows[0]["end_slot"]:
            on_entry(Slot(rows[0]["end_slot"] - 1), None)


_order_store: type[JointStore] = PostgresOrderStore
_anchored_store: type[AnchoredOrderStore] = PostgresOrderStore
_loadable_store: type[LoadableOrderStore] = PostgresOrderStore
