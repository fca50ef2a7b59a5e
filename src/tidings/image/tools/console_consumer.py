"""`kafka-console-consumer`."""

import asyncio
import re
import signal
import threading
import uuid
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random

import click

from tidings.cli.output import say, say_bytes, warn
from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.consumer import FETCH_BYTES_MAX, MAX_WAIT_MS
from tidings.client.errors import BrokerRefused
from tidings.client.group_reader import EXPELLED, GroupReader, Poll
from tidings.client.topics import PartitionKey, summaries
from tidings.errors import InvalidRequest, Unavailable
from tidings.image.tools.client_properties import ClientKind, boolean_of, read_properties_file
from tidings.image.tools.command import Tool, last_pairs, one_of
from tidings.image.tools.connection import FILE, RETRY_INTERVAL_S, ToolClient, client_options
from tidings.image.tools.message_format import FORMATTER_CLASSES, MessageFormat

REFRESH_INTERVAL_S = 1.0
"""The interval between heartbeats or, without a group, between searches for new partitions."""

_ISOLATION_LEVELS = ("read_uncommitted", "read_committed")
_POSITIONS = {"earliest": admin.EARLIEST, "latest": admin.LATEST}


@click.command(cls=Tool)
@click.option("--topic")
@click.option("--include", "--whitelist", help="A regular expression for the topics to read.")
@click.option("--partition", type=click.IntRange(0))
@click.option("--offset", metavar="N|earliest|latest", help="Requires --partition.")
@click.option("--from-beginning", is_flag=True)
@click.option("--group")
@click.option("--max-messages", type=click.IntRange(-1), default=-1)
@click.option("--timeout-ms", type=int, default=-1, help="Exit after this long without a record.")
@click.option("--isolation-level", type=click.Choice(_ISOLATION_LEVELS))
@click.option(
    "--property", "--formatter-property", "properties", multiple=True, callback=last_pairs
)
@click.option("--formatter-config", type=FILE)
@click.option("--formatter", type=click.Choice(FORMATTER_CLASSES), expose_value=False)
@click.option("--key-deserializer", metavar="CLASS")
@click.option("--value-deserializer", metavar="CLASS")
@click.option("--skip-message-on-error", is_flag=True)
@client_options("--consumer.config", kind=ClientKind.CONSUMER)
def kafka_console_consumer(
    *,
    topic: str | None,
    include: str | None,
    partition: int | None,
    offset: str | None,
    from_beginning: bool,
    group: str | None,
    max_messages: int,
    timeout_ms: int,
    isolation_level: str | None,
    properties: Mapping[str, str],
    formatter_config: Path | None,
    key_deserializer: str | None,
    value_deserializer: str | None,
    skip_message_on_error: bool,
    client: ToolClient,
) -> None:
    """Print the records of topics. See also `tidings consume`."""
    one_of("--topic", "--include")
    group = _group(group, client)
    if offset is not None and (partition is None or from_beginning):
        raise click.UsageError("--offset requires --partition, and excludes --from-beginning.")
    if partition is not None and (group or topic is None):
        raise click.UsageError("--partition requires --topic, and excludes a group.")
    start = (offset or ("earliest" if from_beginning else "latest")).lower()
    if start not in _POSITIONS and not re.fullmatch("[0-9]{1,18}", start):
        raise click.UsageError("--offset must be earliest, latest or a non-negative integer.")
    reset = _choice(client, "auto.offset.reset", ("earliest",) if from_beginning else None)
    isolation_level = isolation_level or _choice(client, "isolation.level", _ISOLATION_LEVELS)
    deserializers = {"key.deserializer": key_deserializer, "value.deserializer": value_deserializer}
    message_format = MessageFormat(
        read_properties_file(formatter_config)
        | {name: value for name, value in deserializers.items() if value}
        | dict(properties)
    )
    subscription = _Subscription(
        topic,
        _pattern(include),
        creates_topic=boolean_of(client.properties, "allow.auto.create.topics"),
        excludes_internal=boolean_of(client.properties, "exclude.internal.topics"),
    )
    commits = boolean_of(client.properties, "enable.auto.commit") and bool(group)
    printer = _Printer(message_format, max_messages, skip_message_on_error)

    async def run(cluster: Cluster) -> None:
        only_committed = isolation_level == "read_committed"
        reader = GroupReader(
            cluster,
            group,
            uuid.UUID(int=Random().getrandbits(128), version=4),
            starts_at_end=reset == "latest",
            only_committed=only_committed,
            ends_at_stable_offset=only_committed,
        )
        consumer = _Consumer(cluster, reader, subscription, commits=commits)
        try:
            if topic is not None and partition is not None:
                await consumer.assign((topic, partition), start, only_committed=only_committed)
            else:
                await consumer.subscribe(group)
            await consumer.print_records(printer, timeout_ms)
        finally:
            await consumer.close()
            say(f"Processed a total of {printer.count} messages", err=True)

    with _interrupted_by_sigterm():
        client.run(run)


def _group(option: str | None, client: ToolClient) -> str:
    """Return the group that the option and the properties agree on, or an empty string."""
    named = (option, client.file_properties.get("group.id"), client.properties.get("group.id"))
    groups = list(dict.fromkeys(name for name in named if name is not None))
    if len(groups) > 1 or groups == [""]:
        raise click.UsageError(f"--group and group.id must name one group, not {groups}.")
    return groups[0] if groups else ""


def _choice(client: ToolClient, name: str, choices: tuple[str, ...] | None) -> str:
    """Return a property, whose default is the first choice."""
    choices = choices or ("latest", "earliest")
    value = client.properties.get(name, choices[0])
    if value not in choices:
        raise click.UsageError(f"{name}={value} cannot be used here. Use {' or '.join(choices)}.")
    return value


def _pattern(text: str | None) -> re.Pattern[str] | None:
    try:
        return None if text is None else re.compile(text)
    except re.error as error:
        raise click.UsageError(f"{text!r} is an invalid regular expression: {error}.") from error


@contextmanager
def _interrupted_by_sigterm() -> Iterator[None]:
    """Treat SIGTERM like Ctrl-C, so that `timeout` and `docker stop` let the member leave."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    previous = signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    # A shell starts background jobs with SIGINT ignored.
    on_interrupt = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, previous)
        signal.signal(signal.SIGINT, on_interrupt)


@dataclass(frozen=True, slots=True)
class _Subscription:
    """A topic, or a pattern for topics. Neither has to match a topic yet."""

    topic: str | None
    pattern: re.Pattern[str] | None
    creates_topic: bool
    excludes_internal: bool

    async def partitions(self, cluster: Cluster) -> list[PartitionKey]:
        if self.topic is not None:
            if not self.creates_topic and not await summaries(cluster, [self.topic]):
                return []
            leaders = await cluster.leaders(self.topic, creates=self.creates_topic)
            return [(self.topic, number) for number in leaders]
        assert self.pattern is not None, "the tool requires one of them"
        return [
            (name, number)
            for name, topic in (await summaries(cluster)).items()
            if self.pattern.fullmatch(name) and not (topic.is_internal and self.excludes_internal)
            for number in topic.leaders
        ]


@dataclass(slots=True)
class _Printer:
    message_format: MessageFormat
    count_max: int
    """The number of records to print, or -1 for no limit."""
    skips_errors: bool
    count: int = 0

    @property
    def is_done(self) -> bool:
        return self.count == self.count_max

    def print(self, poll: Poll) -> None:
        """Print records until the limit. `count` tells how many, even after an error."""
        for topic, record in poll.records:
            if self.is_done:
                return
            try:
                say_bytes(self.message_format.line(record), ends_line=False)
            except InvalidRequest as error:
                problem = f"offset {record.offset} of {topic}-{record.partition}: {error}"
                if not self.skips_errors:
                    raise InvalidRequest(problem) from error
                warn(f"skipped {problem}")
            self.count += 1


class _Consumer:
    """Keeps a reader's assignment current, and commits the records that were printed."""

    def __init__(
        self, cluster: Cluster, reader: GroupReader, subscription: _Subscription, *, commits: bool
    ) -> None:
        self._cluster = cluster
        self._reader = reader
        self._subscription = subscription
        self._commits = commits
        self._committed: dict[PartitionKey, int] = {}
        self._is_assigned = self._joins = False

    async def assign(self, partition: PartitionKey, start: str, *, only_committed: bool) -> None:
        """Read one partition, from an offset or one of `_POSITIONS`."""
        topic, number = partition
        creates = self._subscription.creates_topic
        leaders = await self._cluster.leaders(topic, partition=number, creates=creates)
        if start in _POSITIONS:
            offsets = await admin.offsets(
                self._cluster, topic, leaders, _POSITIONS[start], committed=only_committed
            )
        else:
            offsets = {number: int(start)}
        self._reader.positions, self._is_assigned = {partition: offsets[number]}, True

    async def subscribe(self, group: str) -> None:
        """Read all partitions, or those that the group assigns."""
        self._joins = bool(group) and self._cluster.first.serves("consumer_group_heartbeat")
        if group and not self._joins:
            warn("this cluster lacks the group protocol of Kafka 4: committing without joining.")
        await self._refresh()

    async def _refresh(self) -> None:
        if self._is_assigned:
            return
        partitions = await self._subscription.partitions(self._cluster)
        topics = list(dict.fromkeys(topic for topic, _ in partitions))
        if not self._joins:
            await self._reader.assign(partitions)
        elif topics != self._reader.subscription:
            await self._reader.subscribe(topics)
        else:
            await self._reader.heartbeat()

    async def print_records(self, printer: _Printer, timeout_ms: int) -> None:
        """Print until the printer is done, or no record has arrived for `timeout_ms` if >= 0."""
        now_s = asyncio.get_running_loop().time
        wait_ms = MAX_WAIT_MS if timeout_ms < 0 else min(MAX_WAIT_MS, timeout_ms)
        progress_s = refreshed_s = now_s()
        while not printer.is_done:
            outage = None
            try:
                if now_s() - refreshed_s >= REFRESH_INTERVAL_S:
                    await self._refresh()
                    refreshed_s = now_s()
                if await self._poll(printer, wait_ms):
                    progress_s = now_s()
                    continue
            except* Unavailable as errors:
                outage = errors
            if 0 <= timeout_ms <= (now_s() - progress_s) * 1000:
                if outage is not None:
                    raise outage
                return
            if outage is not None:
                await asyncio.sleep(RETRY_INTERVAL_S)
                with suppress(Unavailable):
                    await self._cluster.reconnect()

    async def _poll(self, printer: _Printer, wait_ms: int) -> bool:
        """Print the available records. Return whether a position has moved."""
        before = dict(self._reader.positions)
        if not before:
            await asyncio.sleep(wait_ms / 1000)
            return False
        poll, count = await self._reader.read(FETCH_BYTES_MAX, wait_ms), printer.count
        try:
            printer.print(poll)
        finally:
            self._reader.seek(poll.positions_after(printer.count - count))
        await self._commit()
        return self._reader.positions != before

    async def _commit(self) -> None:
        if self._commits and self._reader.positions != self._committed:
            try:
                await self._reader.commit(self._reader.positions)
            except BrokerRefused as error:
                # A member that was blocked on its output rejoins with the next heartbeat.
                if not (self._joins and error.code in EXPELLED):
                    raise
                warn(f"records may be printed again: {error}")
            self._committed = dict(self._reader.positions)

    async def close(self) -> None:
        """Commit, and leave the group."""
        if not self._commits and not self._joins:
            return
        try:
            # An interrupt may have left a response unread.
            await self._cluster.reconnect()
            await self._commit()
            await self._reader.leave()
        except (Unavailable, BrokerRefused) as error:
            warn(f"could not commit and leave the group: {error}")
