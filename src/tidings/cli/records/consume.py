"""`tidings consume`: prints records."""

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import batched, compress, islice

import click
from click.core import ParameterSource

from tidings.cli.client_options import Brokers, broker_option, json_option, run_with_cluster
from tidings.cli.completion import topics_argument
from tidings.cli.ignored_options import warn_if_given
from tidings.cli.option_list import CommandBySection
from tidings.cli.output import is_final_output, say, say_bytes, sync_output, warn
from tidings.cli.records.record_format import FORMAT_HELP, Formatter, read_format
from tidings.cli.records.record_printer import Printer
from tidings.cli.records.selection_options import selection_options
from tidings.cli.settings.values import ParsedValue
from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.consumer import (
    MAX_WAIT_MS,
    ConsumedRecord,
    columns_with,
    decoded_runs,
    fetch,
    records_in,
)
from tidings.client.errors import BrokerRefused
from tidings.client.group_details import refuse_share_group
from tidings.client.marked_reader import MarkedReader
from tidings.client.positions import Position, offsets_of_position, range_between
from tidings.client.record_filter import RecordFilter
from tidings.client.schemas import RegisteredSchemas
from tidings.client.topic_search import TopicSearch
from tidings.client.topic_source import ClusterSource
from tidings.data.schemas.decoding import schema_header
from tidings.data.schemas.lookup import Origin
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.conditions.tree import Condition
from tidings.inputs.times import ALL_TIMES
from tidings.protocol.batches.columns import RecordColumns
from tidings.protocol.batches.fetched import end_of
from tidings.system import extras

RENEWAL_INTERVAL_S = 60.0
"""How often a commit includes the partitions that have not moved, whose offsets would expire."""

COMMIT_EVERY = 1000
"""The number of offsets read between commits."""

CHUNK_RECORDS = 1000
"""The maximum number of records that `--last` prints in one write."""

LAST_MAX = 1_000_000
"""The maximum value of `--last`. The selected records are held in memory."""

STALL_ROUNDS = 10
"""The rounds without records after which `--follow` looks for an open transaction."""

HINT_LOOKUPS_MAX = 3
"""The number of binary values whose schema is looked up for the hint at `--decode`."""


@click.command(cls=CommandBySection)
@topics_argument
@selection_options
@click.option(
    "--last",
    type=click.IntRange(1, LAST_MAX),
    metavar="N",
    help="Print the newest N matching records of each topic, oldest first.",
)
@click.option("-f", "--follow", is_flag=True, help="Wait for new records until Ctrl-C.")
@click.option(
    "-g",
    "--group",
    help="Start at the committed offsets of this consumer group, and commit as records are read. "
    "To commit, the group must have no active members, because this command does not join it.",
)
@click.option(
    "--commit/--no-commit",
    default=None,
    help="Whether --group commits the records that were printed. Default: commit, but a pipe "
    "requires one of these options, because its reader may fail.",
)
@click.option(
    "--uncommitted", is_flag=True, help="Include records from open and aborted transactions."
)
@click.option("--format", "formatter", type=ParsedValue("text", read_format), help=FORMAT_HELP)
@click.option("--keys", is_flag=True, help="Print the key and a tab before each value.")
@click.option(
    "--decode",
    is_flag=True,
    help="Print records that have a registered schema, or a format in the topic config "
    "record.formats, as JSON. Requires the 'registry' extra.",
)
@broker_option
@json_option
def consume(  # noqa: PLR0913 -- one for each option
    *,
    topics: tuple[str, ...],
    partitions: tuple[int, ...],
    start: Position,
    stop: Position,
    last: int | None,
    count: int | None,
    follow: bool,
    group: str | None,
    commit: bool | None,
    wanted_keys: tuple[str, ...],
    search: str,
    conditions: tuple[Condition, ...],
    uncommitted: bool,
    formatter: Formatter | None,
    keys: bool,
    decode: bool,
    broker: Brokers,
    as_json: bool,
) -> None:
    """Print the records of one or more topics.

    Each line is the value of a record, in order within its partition. With --json, each line is an
    object with the partition, offset, timestamp in milliseconds, key, value and headers, the
    topic's partition_count, and the topic if there are several. Bytes that are not UTF-8 are
    printed as {"base64": …}. `tidings produce --json` reads these lines.
    """
    if formatter is not None and (as_json or keys):
        raise click.UsageError("--format cannot be combined with --json or --keys.")
    if as_json:
        warn_if_given("--keys", "with --json, which always prints the key")
    if follow and any("%" in topic for topic in topics):
        raise click.ClickException("-f means --follow. For a format string, use --format.")
    if follow and stop != "end":
        raise click.UsageError("--until cannot be combined with --follow.")
    has_start = click.get_current_context().get_parameter_source("start") != ParameterSource.DEFAULT
    if last is not None and (group is not None or has_start):
        raise click.UsageError("--last cannot be combined with --from or --group.")
    committer = group if _commits(group, choice=commit) else None
    schemas = RegisteredSchemas()
    names = list(dict.fromkeys(topics))
    try:
        if decode:
            extras.REGISTRY.require("--decode")
        filters = {
            topic: RecordFilter(
                schemas,
                topic,
                keys=wanted_keys,
                search=search,
                conditions=conditions,
                only_committed=not uncommitted,
                report=warn if follow else None,
            )
            for topic in names
        }
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    printer = Printer(schemas if decode else None, formatter, as_json, keys, len(names) > 1)

    async def act(cluster: Cluster) -> None:
        reader = _Reader(cluster, schemas, filters, printer, committer, uncommitted, count)
        cursors = [
            await reader.open(topic, partitions, start, stop, follows=follow) for topic in names
        ]
        try:
            for cursor in cursors:
                if group is not None:
                    await reader.resume(cursor, group, warns=has_start)
                if last is not None:
                    await reader.print_last(cursor, last)
            await (reader.follow(cursors) if follow else reader.read_to_end(cursors))
        finally:
            for cursor in cursors:
                await reader.commit(cursor)
            for selection in filters.values():
                for warning in selection.warnings():
                    printer.warn_once(warning)

    run_with_cluster(broker, act)


def _commits(group: str | None, *, choice: bool | None) -> bool:
    """Return whether to commit offsets, or raise UsageError if the user must say so."""
    if group is None and choice is not None:
        raise click.UsageError("--commit and --no-commit require --group.")
    if group is not None and choice is None and not is_final_output():
        raise click.UsageError(
            f"The output is a pipe, so {group} would skip records that the pipe's reader fails to "
            "process. Add --no-commit to leave the group's offsets unchanged, or --commit to "
            "commit each record that enters the pipe."
        )
    return choice is not False


@dataclass(slots=True)
class _Cursor:
    """The read progress in one topic. All mappings are keyed by partition."""

    topic: str
    partition_count: int
    leaders: Mapping[int, int]
    positions: dict[int, int]
    committed: dict[int, int]
    """The positions at the start, or at the last commit."""
    ends: Mapping[int, int]
    stops: Mapping[int, int]
    """Where reading stops: the end offset, or the first offset of an open transaction."""
    snapshot: MarkedReader | None
    """Reads the committed records, if reading may pass open transactions."""
    renewal_s: float = 0.0
    """The loop's time from which a commit includes all partitions."""


class _Reader:
    """Reads topics, and passes the matching records to a printer."""

    def __init__(
        self,
        cluster: Cluster,
        schemas: RegisteredSchemas,
        filters: Mapping[str, RecordFilter],
        printer: Printer,
        group: str | None,
        uncommitted: bool,  # noqa: FBT001
        count: int | None,
    ) -> None:
        self._cluster = cluster
        self._schemas = schemas
        self._filters = filters
        self._printer = printer
        self._group = group
        self._only_committed = not uncommitted
        self._remaining = count
        self._needs_schemas = printer.schemas is not None or any(
            selection.reads_content for selection in filters.values()
        )
        self._read_count = 0
        # With --json, the stored bytes are usually what is wanted.
        self._hints_left = 0 if printer.schemas or printer.as_json else HINT_LOOKUPS_MAX

    async def open(
        self,
        topic: str,
        partitions: Collection[int],
        start: Position,
        stop: Position,
        *,
        follows: bool,
    ) -> _Cursor:
        """Begin a topic. A position that lasts must not pass records that may yet be committed."""
        cluster, selection = self._cluster, self._filters[topic]
        leaders = await cluster.leaders(topic, partition=partitions)
        count = len(await cluster.leaders(topic) if partitions else leaders)
        snapshot = MarkedReader(cluster, topic, leaders)
        tails = await snapshot.take_snapshot()
        ends = {number: tail.stop for number, tail in tails.items()}
        spans, times = await range_between(cluster, topic, leaders, (start, stop), ends)
        if self._group is not None and times.stop_ms is not None:
            # The group would commit the newer records that a selection leaves out.
            ends = await offsets_of_position(cluster, topic, leaders, stop, ends)
        else:
            ends = {number: span.stop for number, span in spans.items()}
        if self._group is None and times != ALL_TIMES:
            selection.times = dict.fromkeys(leaders, times)
        waits = self._only_committed and (follows or self._group is not None)
        stops = {n: min(tails[n].start, end) for n, end in ends.items()} if waits else ends
        if self._needs_schemas:
            selection.use_configs(await ClusterSource(cluster).column_configs(topic))
        positions = {number: span.start for number, span in spans.items()}
        passing = snapshot if self._only_committed and not waits else None
        return _Cursor(topic, count, leaders, positions, dict(positions), ends, stops, passing)

    async def resume(self, cursor: _Cursor, group: str, *, warns: bool) -> None:
        """Seek to the group's committed offset in each partition that has one."""
        offsets = await admin.committed(self._cluster, group, {cursor.topic: list(cursor.leaders)})
        committed = {number: offset for (_, number), offset in offsets.items()}
        if not committed:
            await refuse_share_group(self._cluster, group, cursor.topic)
        await self._check_range(cursor, group, committed)
        cursor.positions |= committed
        selection = self._filters[cursor.topic]
        selection.times = {
            number: times._replace(start_ms=None) if number in committed else times
            for number, times in selection.times.items()
        }
        cursor.committed = dict(cursor.positions)
        if offsets and warns:
            warn(
                f"--from is ignored for partitions of {cursor.topic} in which {group} has "
                "committed offsets. Use `tidings groups reset` to move them."
            )

    async def _check_range(self, cursor: _Cursor, group: str, offsets: Mapping[int, int]) -> None:
        """Refuse an offset beyond the end, which would hide new records, or a deleted offset."""
        # An active group may have committed since the cursor read its end offsets.
        starts = await admin.offsets(self._cluster, cursor.topic, cursor.leaders, admin.EARLIEST)
        ends = await admin.offsets(self._cluster, cursor.topic, cursor.leaders, admin.LATEST)
        for number, offset in offsets.items():
            if not starts[number] <= offset <= ends[number]:
                options = "--topic", cursor.topic, "--partition", number, "--to", "earliest"
                reset = self._cluster.commands.line("groups reset", *options, name=group)
                raise click.ClickException(
                    f"The committed offset {offset} of {group} is out of range: partition {number} "
                    f"of {cursor.topic} starts at {starts[number]} and ends at {ends[number]}. To "
                    f"read it from the start, run `{reset}`."
                )

    async def print_last(self, cursor: _Cursor, count: int) -> None:
        """Search backwards from the end, and print the matches in order."""
        if self._needs_schemas:
            await self._schemas.refresh(self._cluster)
        spans = {n: range(first, cursor.stops[n]) for n, first in cursor.positions.items()}
        search = TopicSearch(
            self._cluster,
            cursor.topic,
            cursor.leaders,
            spans,
            self._filters[cursor.topic],
            newest_first=True,
        )
        records: list[ConsumedRecord] = []
        while len(records) < count and not search.is_over:
            records += [match.kept for match in await search.step(count - len(records))]
        records = records[::-1][: self._remaining]
        await self._hint_at_decoding(cursor, columns_with(records[:1]))
        for chunk in batched(records, CHUNK_RECORDS, strict=False):
            self._print(cursor, [record.partition for record in chunk], columns_with(chunk))
        cursor.positions = dict(cursor.stops)

    async def read_to_end(self, cursors: Sequence[_Cursor]) -> None:
        """Read each topic in turn, up to the stop offsets recorded at startup."""
        for cursor in cursors:
            while self._remaining != 0 and (
                remaining := {n: at for n, at in cursor.positions.items() if at < cursor.stops[n]}
            ):
                await self._poll(cursor, remaining, cursor.stops, MAX_WAIT_MS)
            if self._remaining != 0:
                _report_open_transactions(cursor)

    async def follow(self, cursors: Sequence[_Cursor]) -> None:
        """Poll the topics in turn, with long polling only after a round without records."""
        wait_ms = idle_rounds = 0
        while self._remaining != 0:
            count_before = self._read_count
            for cursor in cursors:
                if self._remaining != 0:
                    await self._poll(cursor, dict(cursor.positions), None, wait_ms)
            is_idle = self._read_count == count_before
            wait_ms = max(MAX_WAIT_MS // len(cursors), 1) if is_idle else 0
            idle_rounds = idle_rounds + 1 if is_idle else 0
            if idle_rounds % STALL_ROUNDS == STALL_ROUNDS - 1 and self._only_committed:
                for cursor in cursors:
                    await self._report_stall(cursor)

    async def _report_stall(self, cursor: _Cursor) -> None:
        tails = await MarkedReader(self._cluster, cursor.topic, cursor.leaders).take_snapshot()
        for number, tail in tails.items():
            if cursor.positions[number] in tail:
                self._printer.warn_once(
                    f"{cursor.topic} {number}: waiting for the end of an open transaction, which "
                    f"starts at offset {tail.start}."
                )

    async def commit(self, cursor: _Cursor) -> None:
        """Commit the current offsets for a topic, if the reader has a group to commit for."""
        if self._group is not None and cursor.positions != cursor.committed:
            try:
                sync_output()
            except OSError:
                self._group = None  # The next sync would succeed, although the records are lost.
                raise
            now_s, offsets = asyncio.get_running_loop().time(), cursor.positions
            if now_s < cursor.renewal_s:
                offsets = {n: at for n, at in offsets.items() if at != cursor.committed.get(n)}
            else:
                cursor.renewal_s = now_s + RENEWAL_INTERVAL_S
            await admin.commit(self._cluster, self._group, cursor.topic, offsets)
            cursor.committed = dict(cursor.positions)

    async def _poll(
        self,
        cursor: _Cursor,
        positions: Mapping[int, int],
        stops: Mapping[int, int] | None,
        wait_ms: int,
    ) -> None:
        if cursor.snapshot is None:
            results = await fetch(
                self._cluster,
                cursor.topic,
                cursor.leaders,
                positions,
                committed=self._only_committed,
                max_wait_ms=wait_ms,
                must_advance=stops is not None,
            )
        else:
            marked = await cursor.snapshot.fetch(positions, max_wait_ms=wait_ms, must_advance=True)
            results = [result.committed() for result in marked]
        self._schemas.expire()
        find = self._filters[cursor.topic].finder(is_exact=True)
        for fetched in results:
            number = fetched.partition
            end = (
                end_of(fetched.data) if stops is None else min(end_of(fetched.data), stops[number])
            )
            for run in decoded_runs(fetched, range(positions[number], end), find):
                # A group commits exactly the records that were written before stdout was closed.
                singles = (run.select([index]) for index in range(len(run.offsets)))
                for records in [run] if self._group is None else singles:
                    await self._process(cursor, number, records)
                    if self._remaining == 0:
                        return
            # Move past transaction markers, aborted records, and those that cannot match.
            if end > cursor.positions[number]:
                await self._advance(cursor, number, end)

    async def _process(self, cursor: _Cursor, partition: int, records: RecordColumns) -> None:
        """Print the matches among some records of one partition, in a single write."""
        selection = self._filters[cursor.topic]
        if self._needs_schemas:
            try:
                await self._schemas.prepare_all(self._cluster, selection.origins.values(), records)
            except ImportError as error:
                feature = "Filtering records that have a schema"
                raise InvalidRequest(extras.REGISTRY.missing_message(feature)) from error
        printed = records
        matches: Iterable[int] = range(len(records.offsets))
        if is_selective := selection.reads_content or selection.times:
            matches = compress(matches, map(selection.keep, records_in(partition, records)))
        if is_selective or self._remaining is not None:
            printed = records.select([*islice(matches, self._remaining)])
        await self._hint_at_decoding(cursor, printed)
        self._print(cursor, [partition] * len(printed.offsets), printed)
        # Advance only after printing, so that the group rereads the records if stdout was closed.
        last_offset = (printed if self._remaining == 0 else records).offsets[-1]
        await self._advance(cursor, partition, last_offset + 1)

    async def _advance(self, cursor: _Cursor, partition: int, position: int) -> None:
        former_count = self._read_count
        self._read_count += position - cursor.positions[partition]
        cursor.positions[partition] = position
        if self._read_count // COMMIT_EVERY > former_count // COMMIT_EVERY:
            await self.commit(cursor)

    async def _hint_at_decoding(self, cursor: _Cursor, records: RecordColumns) -> None:
        """Name `--decode` once if the first of these records has a registered schema."""
        if not self._hints_left or not records.offsets:
            return
        header, value = schema_header(records.headers[0], "value"), records.values[0]
        if value is None or not (header or value.startswith(b"\0")):
            return
        self._hints_left -= 1
        origin = Origin(cursor.topic, "value")
        with suppress(TidingsError, BrokerRefused):  # A consumer need not be able to read schemas.
            await self._schemas.refresh(self._cluster)
            if self._schemas.decoder.unframe(origin, value, header) is not None:
                self._hints_left = 0
                say(
                    f"{cursor.topic} has a registered schema. Add --decode to print JSON.", err=True
                )

    def _print(self, cursor: _Cursor, partitions: list[int], records: RecordColumns) -> None:
        if partitions:
            selection = self._filters[cursor.topic]
            lines = self._printer.lines(selection, partitions, records, cursor.partition_count)
            say_bytes(lines, ends_line=False)
        if self._remaining is not None:
            self._remaining -= len(partitions)


def _report_open_transactions(cursor: _Cursor) -> None:
    for number, stop in cursor.stops.items():
        if stop < cursor.ends[number]:
            say(
                f"{cursor.topic} {number}: an open transaction starts at offset {stop}. The group "
                "stays before it. Add --no-commit to print the committed records after it.",
                err=True,
            )
