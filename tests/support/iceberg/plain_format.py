"""A JSON table format that keeps simulations fast."""

import asyncio
import json
from collections.abc import Mapping, Sequence

from tidings.data.columns.type_order import Needs
from tidings.protocol.batches.records import decode_batch
from tidings.services.iceberg.format import Change, Names, StoredBatch
from tidings.testing.clock import EPOCH_MS

BATCHES_MAX = 7
"""Batches per commit."""

SNAPSHOTS_MAX = 3
MERGED_MIN = 4

STEP_S = 0.3
"""The duration of a step of a widening."""

Row = tuple[int, int, str]
"""Partition, offset and value."""


class PlainFormat:
    """The metadata lists the data files of each snapshot, oldest first."""

    def __init__(self, read, width: int = 0) -> None:
        """With `width`, a table needs a widening for every further `width` values."""
        self._read = read
        self._width = width

    async def addition(self, _topic: object, base: bytes | None) -> PlainAddition:
        return PlainAddition(base, self._width)

    async def widening(self, _topic: object, base: bytes, needs: Mapping) -> PlainWidening:
        return PlainWidening(base, self._read, needs["value"].integer if needs else 0)

    async def raw_rows(self, _base: bytes) -> int:
        return 0

    async def merge(self, base: bytes, names: Names) -> PlainMerger | None:
        old = json.loads(base)[-1][-MERGED_MIN:]
        if len(old) < MERGED_MIN:
            return None
        rows = [row for name in old for row in json.loads(await self._read(name))]
        return PlainMerger(old, {f"{names.origin}{names.first}": json.dumps(rows).encode()})

    async def rebuild(self, _topic: object, base: bytes) -> PlainRebuild:
        return PlainRebuild(base, self._read)

    async def drop(self, base: bytes, names: Names, before_ms: int) -> Change | None:
        """Drop all files if the cutoff is at or after the start of the run."""
        snapshots = json.loads(base)
        is_old = before_ms >= EPOCH_MS and snapshots[-1]
        return change(base, [], snapshots[-1], names) if is_old else None

    async def files_of(self, base: bytes) -> Sequence[str]:
        return [name for snapshot in json.loads(base) for name in snapshot]

    async def close(self) -> None:
        return


class PlainAddition:
    def __init__(self, base: bytes | None, width: int) -> None:
        self._base, self._width = base, width
        self._count = 0
        self._rows: list[Row] = []
        self._new: list[str] = []

    async def add(self, batches: Sequence[StoredBatch]) -> int:
        accepted = batches[: BATCHES_MAX - self._count]
        self._count += len(accepted)
        for batch in accepted:
            if batch.data:
                for delta, fields in decode_batch(batch.data):
                    offset = batch.base_offset + delta
                    if offset >= batch.first_offset:
                        self._rows.append((batch.partition, offset, fields.value.decode()))
        return len(accepted)

    async def close(self, names: Names) -> Mapping[str, bytes]:
        self._new = [f"{names.origin}{names.first}"] if self._rows else []
        return {name: json.dumps(self._rows).encode() for name in self._new}

    async def narrow_fields(self) -> Mapping[str, Needs]:
        if not (self._width and self._base and self._rows):
            return {}
        needed = max(int(value) for *_, value in self._rows) // self._width
        return {"value": Needs(needed)} if needed > level_of(self._base) else {}

    async def onto(self, base: bytes | None, names: Names, _offsets: Sequence[int]) -> Change:
        return change(base or b"[[]]", self._new, [], names)


class PlainRebuild:
    def __init__(self, base: bytes, read) -> None:
        self._base, self._read = base, read
        self._old: list[str] = json.loads(base)[-1]
        self._new: list[str] = []

    async def next_file(self, names: Names) -> Mapping[str, bytes]:
        if len(self._new) == len(self._old):
            return {}
        rows = await self._read(self._old[len(self._new)])
        self._new.append(f"{names.origin}{names.first}")
        return {self._new[-1]: rows}

    async def onto(self, base: bytes, names: Names) -> Change | None:
        return change(base, self._new, self._old, names) if base == self._base else None


class PlainWidening(PlainRebuild):
    def __init__(self, base: bytes, read, level: int) -> None:
        super().__init__(base, read)
        self._level = level

    async def step(self, names: Names) -> Mapping[str, bytes] | None:
        await asyncio.sleep(STEP_S)
        return await self.next_file(names) or None

    async def onto(self, base: bytes, names: Names) -> Change | None:
        wider = base + b" " * (self._level - level_of(base))
        return change(wider, self._new, self._old, names) if base == self._base else None


def level_of(metadata: bytes) -> int:
    """Return how wide a table is, which the spaces at the end of its metadata count."""
    return len(metadata) - len(metadata.rstrip())


class PlainMerger:
    def __init__(self, old: Sequence[str], files: Mapping[str, bytes]) -> None:
        self._old = old
        self.files = files

    async def onto(self, base: bytes, names: Names) -> Change | None:
        snapshots = json.loads(base)
        if any(name not in snapshots[-1] for name in self._old):
            return None
        return change(base, list(self.files), self._old, names)


def change(base: bytes, new: Sequence[str], old: Sequence[str], names: Names) -> Change:
    snapshots = json.loads(base)
    newest = [name for name in snapshots[-1] if name not in old] + list(new)
    name = f"{names.origin}{names.first}"
    data = json.dumps([*snapshots, newest][-SNAPSHOTS_MAX:]).encode() + b" " * level_of(base)
    return Change({name: data}, name, 0, 0, len(newest))
