"""Stops a load before a record that the topic would accept, although that does harm.

Retention would delete such a record at once, it would miss the partition of its key, it would
stop the consumers that expect a schema, or it is a dead letter that would become an empty job.

All commands and the console share these rules. They differ only in their `Choices` and `Remedies`.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, NamedTuple

from tidings.client.errors import BrokerRefused
from tidings.client.loading.dead_letters import failure_of, share_origin
from tidings.client.loading.key_placement import Partitioning
from tidings.client.loading.outgoing import Outgoing, samples
from tidings.client.loading.retention import Fill, Retention, retention_of
from tidings.client.loading.target import Target
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest, TidingsError, Unavailable
from tidings.inputs.quantities import counted
from tidings.inputs.queues import LETTER_PREFIX
from tidings.inputs.times import EPOCH_MS_MIN, epoch_seconds_hint
from tidings.inputs.topic_configs import DEAD_LETTERS_ENABLE
from tidings.protocol.batches.partitioning import JAVA, PARTITIONERS
from tidings.protocol.batches.record_batch import Compression
from tidings.system.shell import shell_line
from tidings.topics.expiry import oldest_kept_ms

if TYPE_CHECKING:
    from tidings.client.loading.plain_json import SchemaRule


class Choices(NamedTuple):
    """What the user has decided about a load."""

    partitioning: Partitioning | None = None
    """None to follow the topic's keys."""
    keeps_partitions: bool = False
    """Whether a key stays in its given partition, even if its later records go elsewhere."""
    allows_plain_json: bool = False
    serialized: Collection[str] = ()
    """Which of `key` and `value` the load serializes with a schema, in all of its records."""
    ignores_retention: bool = False
    compression: Compression = Compression.NONE


class Remedies(NamedTuple):
    """The sentences that only some front ends can add to an objection, because of their options."""

    expiry: str = ""
    schemas: Mapping[str, str] = {}
    """For `key` and `value`, how to serialize it. `{subject}` stands for the topic's subject."""


class Voice(NamedTuple):
    """Where a guard reports what is no reason to stop."""

    note: Callable[[str], None]
    warn: Callable[[str], None]


_PLACE_BY_KEY = (
    "To place the unsent records by their keys, use --any-partition, with --partitioner unless the "
    "topic's producers hash keys as Java does."
)
_CHOOSE_PARTITIONER = (
    f"Name the partitioner of the topic's producers with --partitioner ({', '.join(PARTITIONERS)})."
)
_EMPTY_JOB = (
    "This is a dead letter without a copy of its record, and would become an empty job. `tidings "
    "resend` and the console's downloads find the original, if it still exists. To go on without "
    "such letters, add --skip-refused."
)


class Guard:
    """Checks the addressed records of one load, and chooses their partitioner."""

    def __init__(
        self,
        target: Target,
        choices: Choices,
        remedies: Remedies | None = None,
        voice: Voice | None = None,
    ) -> None:
        self.target = target
        self.partitioning = choices.partitioning
        """None until a key needs a partitioner."""
        self._choices = choices
        self._remedies = remedies or Remedies()
        self._voice = voice
        self._count = target.partition_count
        self._retention = Retention(target.name)
        self._needs_retention = not choices.ignores_retention
        self._schemas: SchemaRule | None = None
        self._needs_schemas = not choices.allows_plain_json
        self._is_compacted: bool | None = None
        self._takes_letters = target.name.startswith(LETTER_PREFIX)
        self._now_ms = SystemClock().now_ms()
        self._oldest_ms = oldest_kept_ms(self._now_ms, None)
        self._is_time_stopped = False
        self._warned: set[str] = set()

    @property
    def partitioner(self) -> str:
        """The partitioner for the records that were prepared."""
        return self.partitioning.partitioner if self.partitioning else JAVA

    @property
    def reads_contents(self) -> bool:
        """Whether `objection` looks at the bytes of the prepared records. If not, `samples` do."""
        return self._schemas is not None

    def stop_time(self) -> None:
        """Let no record of a file expire between the check and its turn."""
        self._is_time_stopped = True

    async def retention(self) -> Retention:
        """Return the limits that apply to the load."""
        if self._needs_retention:
            configs = await self.target.configs()
            self._retention = retention_of(self.target.name, configs, self._choices.compression)
            self._needs_retention = False
        return self._retention

    async def prepare(self, records: Sequence[Outgoing], partitioner: str | None = None) -> None:
        """Look up what the check of these records needs. A resumed load may need `partitioner`."""
        records = samples(records)
        if self._needs_schemas and records:
            await self._find_schemas()
        if self.partitioning is None and any(each.is_placed_by_key for each in records):
            await self._choose_partitioner(partitioner)
        if self.partitioning and self.partitioning.doubt:
            self._is_compacted = await self.target.is_compacted()
        if self._needs_retention and any(each.timestamp_ms is not None for each in records):
            await self.retention()
        if not self._takes_letters and any(each.is_bare_letter for each in records):
            configs = await self.target.configs() or {}
            self._takes_letters = configs.get(DEAD_LETTERS_ENABLE) == "true"
        if not self._is_time_stopped:
            self._now_ms = SystemClock().now_ms()
        self._oldest_ms = oldest_kept_ms(self._now_ms, self._retention.age_ms_max)

    async def check(self, records: Sequence[Outgoing]) -> None:
        """Raise InvalidRequest unless all of these records may be sent."""
        await self.prepare(records)
        for record in records:
            if objection := self.admit(record, _name_of):
                raise InvalidRequest(
                    f"{_name_of(record)}: {objection}" if record.source else objection
                )

    def admit(self, record: Outgoing, name_of: Callable[[Outgoing], str]) -> str | None:
        """Return the `objection` to a record. Without one, warn if the record is doubtful."""
        if objection := self.objection(record):
            return objection
        time_ms = record.timestamp_ms
        if time_ms is not None and time_ms < EPOCH_MS_MIN and (hint := epoch_seconds_hint(time_ms)):
            self._warn_once("time", f"{name_of(record)} is dated 1970: {hint}")
        if self.partitioning and self.partitioning.doubt and record.is_placed_by_key:
            self._warn_once("keys", self.partitioning.doubt)
        if record.decoded and not self._choices.allows_plain_json:
            for part in record.decoded:
                self._warn_once(
                    part,
                    f"the {part} on {name_of(record)} is stored as plain JSON, although it was "
                    f"decoded. {self._to_serialize(part, 'SUBJECT')}".rstrip(),
                )
        return None

    def objection(self, record: Outgoing) -> str | None:
        """Return why a prepared record must not be sent, or None."""
        if self.is_empty_job(record):
            return _EMPTY_JOB
        time_ms = record.timestamp_ms
        if time_ms is not None and time_ms < self._oldest_ms:
            expiry = self._retention.describe_expiry(time_ms)
            return f"{expiry} {self._to_retain('retention.ms')} {self._remedies.expiry}".rstrip()
        if self._schemas and (part := self._schemas.plain_part(record)):
            return (
                f"The {part} is plain JSON, but {self.target.name} has a registered schema. "
                f"{self._to_serialize(part, self._schemas.subjects[part])}To store it as it is, "
                "add --plain-json."
            )
        if record.key is None:
            return None
        if record.partition is None:
            return self._against_partitioner(record)
        if record.partition < self._count and record.partition_count in (None, self._count):
            return None
        return self._against_partition(record.partition, record.partition_count)

    def is_empty_job(self, record: Outgoing) -> bool:
        """Whether a prepared record is a bare letter, and is not just copied to a letter topic."""
        if not record.is_bare_letter:
            return False
        origin = share_origin(record.headers, failure_of(record.headers))
        return origin is None or origin.topic == self.target.name or not self._takes_letters

    def check_fill(self, fill: Fill) -> None:
        """Raise InvalidRequest if a load would exceed the size limit of `retention`."""
        if overflow := self._retention.describe_overflow(fill):
            raise InvalidRequest(f"{overflow} {self._to_retain('retention.bytes')}")

    def _against_partitioner(self, record: Outgoing) -> str | None:
        doubt, topic = self.partitioning and self.partitioning.doubt, self.target.name
        if not doubt:
            return None
        if record.value is None:
            harm = "The tombstone could miss its key."
        elif self._is_compacted:
            harm = f"{topic} is compacted, and could keep an old value of this key forever."
        elif self._is_compacted is None:
            harm = f"{topic} may be compacted: this user may not describe its configs."
        else:
            return None
        return f"{harm} {doubt} {_CHOOSE_PARTITIONER}"

    def _against_partition(self, partition: int, source_count: int | None) -> str | None:
        count = self._count
        if partition < count and (count == 1 or self._choices.keeps_partitions):
            return None
        topic = self.target.name
        if source_count is None or partition >= source_count:
            return (
                f"{topic} has no partition {partition}, and the record has a key. {_PLACE_BY_KEY} "
                "To keep their partitions, give the topic as many as the source has."
            )
        to_keep = "To keep their partitions anyway, add --keep-partitions."
        if source_count > count:
            command = self._alteration("--partitions", source_count)
            to_keep = f"To keep their partitions, first run `{command}`."
        return (
            f"The record comes from a topic with {counted(source_count, 'partition')}, but {topic} "
            f"has {count}, so later records of its key would go to another partition. "
            f"{_PLACE_BY_KEY} {to_keep}"
        )

    def _to_retain(self, config: str) -> str:
        command = self._alteration("--config", f"{config}=-1")
        return f"To keep the records, run `{command}`. To send them anyway, add --ignore-retention."

    def _alteration(self, *options: object) -> str:
        return self.target.commands.line("topics alter", *options, name=self.target.name)

    def _to_serialize(self, part: str, subject: str) -> str:
        remedy = self._remedies.schemas.get(part)
        return f"{remedy.format(subject=shell_line([subject]))} " if remedy else ""

    async def _find_schemas(self) -> None:
        topic = self.target.name
        with _explained(f"the schemas of {topic}", "To go on without them, add --plain-json."):
            catalog = await self.target.catalog()
        if catalog is not None and any(f"{topic}-" in subject for subject in catalog.subjects):
            from tidings.client.loading.plain_json import SchemaRule  # noqa: PLC0415 -- slow

            configs = await self.target.configs() or {}
            rule = SchemaRule(topic, catalog, configs, self._choices.serialized)
            self._schemas = rule if rule.subjects else None
        self._needs_schemas = False

    async def _choose_partitioner(self, required: str | None) -> None:
        sought = f"the keys of {self.target.name} to find their partitioner"
        with _explained(sought, _CHOOSE_PARTITIONER):
            placement = await self.target.placement()
        name = required or placement.best
        self.partitioning = Partitioning(name, placement.objection(name))
        if name != JAVA and self._voice:
            self._voice.note(
                f"Using --partitioner {name}, which has placed keys of {self.target.name}."
            )

    def _warn_once(self, subject: str, message: str) -> None:
        if self._voice and subject not in self._warned:
            self._warned.add(subject)
            self._voice.warn(message)


@contextmanager
def _explained(sought: str, remedy: str) -> Iterator[None]:
    """Say why a load has read something, if that fails."""
    try:
        yield
    except (TidingsError, BrokerRefused) as error:
        kind = Unavailable if isinstance(error, Unavailable) else InvalidRequest
        raise kind(f"Cannot read {sought}: {str(error).rstrip('.')}. {remedy}") from error


def _name_of(record: Outgoing) -> str:
    return f"The record at {record.source}"
