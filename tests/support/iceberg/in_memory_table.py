"""An in-memory Iceberg table, written with the worker process's code."""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from operator import itemgetter
from typing import Any
from unittest.mock import patch

import pyarrow as pa
from pyiceberg.table import Table
from pyiceberg.table.metadata import TableMetadataUtil

from tidings.data.columns.column import Column
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.schemas.catalog import Catalog
from tidings.protocol.batches.headers import Headers
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.services.iceberg.addresses import BROKER_ONLY, Addresses, name_in
from tidings.services.iceberg.format import Names, StoredBatch, TopicInfo
from tidings.services.iceberg.worker.append import Addition
from tidings.services.iceberg.worker.data_files import read_rows
from tidings.services.iceberg.worker.metadata import Metadata
from tidings.services.iceberg.worker.rebuild import Rebuild
from tidings.services.iceberg.worker.snapshots import data_files
from tidings.services.iceberg.worker.table_io import Store
from tidings.services.iceberg.worker.upkeep import Merger, files_of, without_old
from tidings.services.iceberg.worker.widening import Widening

NOW_MS = 1_700_000_000_000


class InMemoryTable:
    """The table of a single-partition topic."""

    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}
        self.metadata = ""
        self.catalog = Catalog()
        self.schemas = Schemas(lambda: self.catalog, keeps_former_names=False)
        self.store = Store(Addresses(*BROKER_ONLY), lambda name: self.files[name])
        self.hints = self.formats = ""
        self.end = 0
        self.now_ms = NOW_MS

    @property
    def base(self) -> bytes | None:
        return self.files.get(self.metadata)

    @property
    def topic(self) -> TopicInfo:
        return TopicInfo("orders", bytes(16), self.hints, self.formats)

    def _names(self) -> Names:
        return Names("table/a/", len(self.files))

    def append(
        self,
        values: Sequence[bytes | None],
        *,
        keys: Sequence[bytes | None] = (),
        headers: Headers = (),
    ) -> None:
        """Add records in one commit."""
        records = [
            RecordFields(self.now_ms, key, value, tuple(headers))
            for key, value in zip(keys or [None] * len(values), values, strict=True)
        ]
        self.append_batches([batch_of(records, self.end)])

    def append_batches(self, batches: Sequence[StoredBatch]) -> None:
        """Add stored batches in one commit."""
        self.end = batches[-1].last_offset + 1
        addition = Addition(self.topic, self.base, self.schemas, self.store)
        assert addition.add(batches) == len(batches)
        files = addition.close(self._names())
        if addition.narrow_fields:
            self.widen(addition.narrow_fields)
            self.append_batches(batches)
            return
        self.files |= files
        change = addition.onto(self.base, self._names(), [self.end], self.now_ms)
        self.files |= change.files
        self.metadata = change.metadata

    @contextmanager
    def without_widening(self) -> Iterator[None]:
        """Leave the values that do not fit in `raw`, as earlier versions did."""
        with patch.object(Column, "narrow_fields", lambda _: {}):
            yield

    def append_json(self, *values: Any) -> None:
        self.append([json.dumps(value).encode() for value in values])

    def merge(self) -> bool:
        """Merge small files; return False if there are too few."""
        assert self.base is not None
        merger = Merger(self.base, self._names(), self.store)
        self.files |= merger.files
        if not merger.files:
            return False
        change = merger.onto(self.base, self._names(), self.now_ms)
        assert change is not None
        self.files |= change.files
        self.metadata = change.metadata
        return True

    def rebuild(self, hints: str) -> None:
        self.hints = hints
        rebuild = Rebuild(self.topic, self.base, self.schemas, self.store)
        while files := rebuild.next_file(self._names()):
            self.files |= files
        change = rebuild.onto(self.base, self._names(), self.now_ms)
        self.files |= change.files
        self.metadata = change.metadata

    def widen(self, needs=()) -> None:
        """Widen the table for a held commit, or else repair it."""
        widening = Widening(self.topic, self.base, dict(needs), self.schemas, self.store)
        while (files := widening.step(self._names())) is not None:
            self.files |= files
        change = widening.onto(self.base, self._names(), self.now_ms)
        self.files |= change.files
        self.metadata = change.metadata

    def drop(self, before_ms: int) -> bool:
        """Drop old files; return whether there were any."""
        assert self.base is not None
        change = without_old(self.base, self._names(), before_ms, self.now_ms, self.store)
        if change is None:
            return False
        self.files |= change.files
        self.metadata = change.metadata
        return True

    def names(self) -> list[str]:
        """Return the names of all files that the table references."""
        assert self.base is not None
        return files_of(self.base, self.store)

    def opened(self) -> Table:
        """Return the table as PyIceberg sees it."""
        assert self.base is not None
        io = self.store.open("", Names("", 0))
        metadata = TableMetadataUtil.parse_raw(self.base.decode())
        return Table(("topics", "orders"), metadata, "", io, None)

    def read(self) -> pa.Table:
        """Return all rows, as PyIceberg reads them."""
        return self.opened().scan().to_arrow().sort_by("offset")

    def rows(self) -> list[dict[str, Any]]:
        """Return all rows directly from the data files, as PyIceberg reads null lists as empty."""
        metadata = Metadata.decode(self.base)
        files = data_files(metadata, self.store.open("", Names("", 0)))
        contents = [self.files[name_in(file.file_path)] for file in files]
        batches = [batch for file in contents for batch in read_rows(file, metadata.schema)]
        return sorted(
            (row for batch in batches for row in batch.to_pylist()), key=itemgetter("offset")
        )

    def column(self, name: str) -> list[Any]:
        values: list[Any] = self.read().column(name).to_pylist()
        return values


def batch_of(records: Sequence[RecordFields], base_offset: int) -> StoredBatch:
    last = base_offset + len(records) - 1
    return StoredBatch(0, base_offset, base_offset, last, encode_batch(records, Compression.NONE))
