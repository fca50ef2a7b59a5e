"""The input of a run, and the rows that its outputs end with."""

import hashlib
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cache, cached_property
from itertools import chain

import msgspec

from tidings.data.schemas.topic_records import TOPIC as SCHEMAS_TOPIC
from tidings.trouble.history.events import What
from tidings.trouble.history.keys import HEADER
from tidings.trouble.history.outputs import Medium, medium_of
from tidings.trouble.promises.baseline import Rules
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.names import is_internal
from tidings.trouble.promises.records import LoggedRecord
from tidings.trouble.promises.rows import Row, rows_of, rows_without

_IDEMPOTENCY_KEY = f"{HEADER}idempotency-key"

_PROCESSED_OFFSETS = f"{HEADER}__processed_tp_offsets__"
"""Quix Streams adds the offsets of its input to each change of its state."""

_LAST_NUMBER = re.compile(r"(\d{1,19})$")

_ENVELOPES = ("", "payload.")
"""The prefixes of an event's columns, without and with the JSON converter's schema."""

_MARKS = ("op", "source.connector", "source.version")

_ORIGIN = ("source.db", "source.schema", "source.table", "source.collection")


class Results:
    """The outputs of one run, without the outputs and columns that the user ignores."""

    def __init__(self, flow: Flow, rules: Rules) -> None:
        self.flow = flow
        self.inputs = [record for record in flow.inputs if not record.is_withdrawn]
        self.read = {event.topic for event in flow.events if event.what is What.FETCHED}
        self.rows: dict[str, list[Row]] = defaultdict(list)
        self.records: dict[int, LoggedRecord] = {}
        """The record that has a row, by the row's `id`."""
        ignores = cache(rules.ignores)
        for name in self._names(rules):
            for row, record in self._final_rows(name):
                kept = {column: row[column] for column in row if not ignores(name, column)}
                self.rows[name].append(kept)
                self.records[id(kept)] = record

    def _names(self, rules: Rules) -> Iterator[str]:
        promise = self.flow.promise
        named = (*promise.destinations, *rules.topics)
        failures = promise.source_traits.failures
        others = (*promise.sources, *promise.parallel_sinks, SCHEMAS_TOPIC, failures)
        for name in self.flow.topics.names:
            if (name in named or name not in others) and not rules.ignores(name):
                yield name

    def _final_rows(self, name: str) -> Iterator[tuple[Row, LoggedRecord]]:
        records = self.flow.topics.records_of(name)
        if name in self.flow.promise.sinks:  # Other applications may write to a stated sink.
            matched = (chain(*match.outputs, match.surplus) for match in self.flow.matches)
            records = [record for record in chain(*matched) if record.topic == name]
        elif name in self.flow.topics.compacted and is_internal(name):
            # A changelog skips the values between two checkpoints. The state is in the last ones.
            valid = sorted((r for r in records if not r.is_withdrawn), key=lambda r: r.event)
            latest = {record.content.key: record for record in valid}.values()
            records = [record for record in latest if record.content.value is not None]
        # A dependency applies only the first request with an idempotency key.
        first: dict[str, LoggedRecord] = {}
        is_request = medium_of(name) is Medium.REQUESTS
        for record in sorted(records, key=lambda record: (record.event, record.location)):
            for row in () if record.is_withdrawn or record.removed else rows_of(record):
                key = row.get(_IDEMPOTENCY_KEY) if is_request else None
                if key is None or first.setdefault(key, record) is record:
                    yield without_log_position(row), record

    def values(self, name: str, column: str) -> list[str]:
        """Return the values of a column that are not null."""
        return [row[column] for row in self.rows[name] if column in row]

    @cached_property
    def fields(self) -> dict[str, dict[str, list[LoggedRecord]]]:
        """An index of the distinct input records.

        `fields[field][value]` lists the records in which that field has that value.
        """
        fields: dict[str, dict[str, list[LoggedRecord]]] = defaultdict(dict)
        for record in {record.content: record for record in self.inputs}.values():
            for field, value in dict.fromkeys(chain(*map(dict.items, rows_of(record)))):
                fields[field].setdefault(value, []).append(record)
        return dict(fields)

    @cached_property
    def positions(self) -> list[Counter[str]]:
        """The numbers that a column would hold if it stored the positions of the inputs.

        There are six counters. The first three count the partitions, the offsets and the next
        offsets of all inputs. The other three count the same for the last input of each partition.
        """
        last = {record.location[:2]: record for record in self.inputs}.values()
        return [
            Counter(map(str, numbers))
            for records in (self.inputs, last)
            for numbers in zip(
                *((r.partition, r.offset, r.offset + 1) for r in records), strict=True
            )
        ]

    def precedes_input(self, name: str) -> bool:
        """Whether an output was already complete when the application finished its first start."""
        last = max((r.removed or r.event for r in self.flow.topics.records_of(name)), default=-1)
        return all(event.what is not What.READY for event in self.flow.events[:last]) and last >= 0


def copied_fields(samples: Sequence[Results], name: str, column: str) -> list[str]:
    """Return the input fields that a column may copy: those that contain all of its values.

    This must hold in every sample.
    """
    values = [(sample.fields, set(sample.values(name, column))) for sample in samples]
    return [
        f for f in samples[0].fields if all(v <= known.get(f, {}).keys() for known, v in values)
    ]


def last_number(value: str) -> str:
    """Return the number at the end of a value, such as 7 for `INV-007`; otherwise the value."""
    match = _LAST_NUMBER.search(value[-20:])
    return str(int(match[1])) if match else value


def digest_of(records: Iterable[LoggedRecord], generated: Collection[str] = ()) -> str:
    """Return a digest of the distinct records, ignoring their order and `generated` fields."""
    encoded = {
        msgspec.json.encode(
            rows_without(record, generated) if generated else (content.key, content.value),
            order="sorted",
        )
        for content, record in {record.content: record for record in records}.items()
    }
    return hashlib.sha256(b"".join(sorted(encoded))).hexdigest()[:16]


def without_log_position(row: Row) -> Row:
    """Return a change event of Debezium or Quix Streams without the place at which it arose.

    An event's place in the database's log depends on connections, rollbacks and the server's own
    work, and a place in a topic on the layout of the input. Any other row is returned as it is.
    """
    if _PROCESSED_OFFSETS in row:
        return {column: row[column] for column in row if column != _PROCESSED_OFFSETS}
    for prefix in _ENVELOPES:
        if all(prefix + mark in row for mark in _MARKS):
            capture = f"{prefix}source.", f"{prefix}transaction."
            return {
                # A row that precedes the end of the snapshot is "read" instead of "created".
                column: "c" if (column, value) == (f"{prefix}op", "r") else value
                for column, value in row.items()
                if not column.startswith(capture) or column.removeprefix(prefix) in _ORIGIN
            }
    return row
