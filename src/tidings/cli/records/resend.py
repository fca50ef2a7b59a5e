"""`tidings resend`: sends dead letters back to their origins."""

from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from functools import partial

import click

from tidings.cli.client_options import Brokers, broker_option, run_with_cluster
from tidings.cli.completion import topic_argument
from tidings.cli.confirmation import confirm, is_interactive
from tidings.cli.option_list import CommandBySection
from tidings.cli.output import progress_bar, say, say_table, show_progress, warn
from tidings.cli.records.produce_destination import KEEP, REMOVE
from tidings.cli.records.selection_options import selection_options
from tidings.cli.settings.values import Word
from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.consumer import ConsumedRecord, columns_with, consume
from tidings.client.loading.dead_letters import Failure, failure_of, outgoing_of, resent
from tidings.client.loading.guard import Choices, Guard, Voice
from tidings.client.loading.key_placement import Partitioning
from tidings.client.loading.resend_ledger import Attempt, includes
from tidings.client.loading.resend_plan import ResendPlan, destination_of
from tidings.client.loading.resender import Resender, route_of
from tidings.client.loading.target import Target
from tidings.client.marked_reader import MarkedReader
from tidings.client.positions import Position, range_between
from tidings.client.record_filter import RecordFilter
from tidings.client.schemas import RegisteredSchemas
from tidings.client.topic_source import ClusterSource
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest
from tidings.inputs.conditions.tree import Condition
from tidings.inputs.quantities import counted
from tidings.inputs.times import ALL_TIMES
from tidings.protocol.batches.partitioning import PARTITIONER_NAMES
from tidings.protocol.batches.records import NO_PRODUCER
from tidings.system import extras

NAMED_MAX = 20
"""The number of unsent letters that get a warning of their own."""

SEND, SKIP = "send", "skip"


@click.command(cls=CommandBySection)
@topic_argument
@selection_options
@click.option(
    "--to",
    "fallback",
    metavar="TOPIC",
    help="The topic for letters whose headers name no origin, or several of which it is one.",
)
@click.option(
    "--failure-headers",
    type=Word([KEEP, REMOVE]),
    default=REMOVE,
    show_default=True,
    help="What to do with the headers that frameworks add for failures and retries.",
)
@click.option(
    "--partitioner",
    type=Word(list(PARTITIONER_NAMES)),
    help="How to place letters that name no partition. Default: as the topic's recent keys.",
)
@click.option(
    "--plain-json",
    is_flag=True,
    help="Also send letters of plain JSON to a topic that has a registered schema.",
)
@click.option(
    "-g",
    "--group",
    help="The group that remembers the sent letters. Default: tidings-resend-TOPIC.",
)
@click.option(
    "--in-doubt",
    type=Word([SEND, SKIP]),
    help="What to do with letters that an interrupted run may have sent. Default: ask.",
)
@click.option("--dry-run", is_flag=True, help="Show the preview, and send nothing.")
@click.option("--yes", is_flag=True, help="Skip the confirmation prompt.")
@broker_option
def resend(  # noqa: PLR0913 -- one for each option
    *,
    topic: str,
    partitions: tuple[int, ...],
    start: Position,
    stop: Position,
    count: int | None,
    wanted_keys: tuple[str, ...],
    search: str,
    conditions: tuple[Condition, ...],
    fallback: str | None,
    failure_headers: str,
    partitioner: str | None,
    plain_json: bool,
    group: str | None,
    in_doubt: str | None,
    dry_run: bool,
    yes: bool,
    broker: Brokers,
) -> None:
    """Send the dead letters in TOPIC back to the topics from which they came.

    The command shows the counts by origin and reason, and asks for confirmation. It remembers what
    it has sent, so running it again continues. It exits with 1 if a selected letter stays unsent.
    """
    schemas = RegisteredSchemas()
    try:
        selection = RecordFilter(
            schemas, topic, keys=wanted_keys, search=search, conditions=conditions
        )
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    unsent = _Unsent()

    async def act(cluster: Cluster) -> None:
        leaders = await cluster.leaders(topic, partition=partitions)
        resender = Resender(cluster, topic, group or f"tidings-resend-{topic}", unsent.report)
        await resender.open(leaders)
        for number in leaders:
            if resender.ledgers[number].attempt:
                await _end_interruption(resender, number, in_doubt, is_preview=dry_run)
        reader = _Letters(cluster, topic, leaders, resender, schemas, selection)
        partitioning = Partitioning(partitioner) if partitioner else None
        guards = _Guards(cluster, Choices(partitioning, allows_plain_json=plain_json))
        letters = reader.selected(start, stop)
        plan = await _plan(cluster, letters, count, fallback, unsent, guards=guards)
        for warning in selection.warnings():
            warn(warning)
        routes = {name: route_of(guard) for name, guard in guards.items()}
        now_ms, removes = SystemClock().now_ms(), failure_headers == REMOVE
        attempt = Attempt(NO_PRODUCER, now_ms, 0, routes, removes, fallback)
        for number, steps in plan.steps.items():
            resender.check_fit(number, steps, attempt)
        total = _preview(plan)
        if dry_run:
            return
        if total and not yes:
            confirm(f"Send {counted(total, 'letter')}?")
            await cluster.reconnect()  # The broker may have closed the idle connections.
        try:
            for number, steps in plan.steps.items():
                for step in steps:
                    await resender.send(number, step, attempt, guards)
                    show_progress(progress_bar(resender.sent_count, total))
        finally:
            show_progress("")
            say(f"{counted(resender.sent_count, 'letter')} sent", err=True)

    run_with_cluster(broker, act)
    if unsent.count:
        raise click.ClickException(f"{counted(unsent.count, 'letter')} cannot be sent.")


class _Unsent:
    """Counts the selected letters that stay unsent."""

    def __init__(self) -> None:
        self.count = 0

    def report(self, message: str) -> None:
        self.count += 1
        if self.count <= NAMED_MAX:
            warn(message)


async def _end_interruption(
    resender: Resender, number: int, choice: str | None, *, is_preview: bool
) -> None:
    """Complete the step that an earlier run has left in a partition, or let the user decide."""
    spans = ", ".join(
        f"{each[0]} to {each[-1]}" if each[1:] else str(each[0])
        for each in resender.ledgers[number].step
    )
    doubt = f"an interrupted run may have sent offsets {spans} of partition {number}."
    if is_preview:
        warn(doubt)
    elif await resender.repeat(number):
        say(f"Completed the interrupted step of partition {number}.", err=True)
    else:
        warn(doubt)
        if choice is None and not is_interactive():
            raise click.ClickException(
                f"Add --in-doubt {SEND} to send those letters again, or --in-doubt {SKIP}."
            )
        choice = choice or click.prompt(
            "Send them again, or skip them?", type=click.Choice([SEND, SKIP]), err=True
        )
        await resender.settle(number, counts_as_sent=choice == SKIP)


@dataclass
class _Letters:
    """Reads the letters that were not sent yet."""

    cluster: Cluster
    topic: str
    leaders: dict[int, int]
    resender: Resender
    schemas: RegisteredSchemas
    selection: RecordFilter

    async def selected(
        self, start: Position, stop: Position
    ) -> AsyncIterator[tuple[ConsumedRecord, int]]:
        """Yield each match, with the offset after the letter before it."""
        cluster, topic, leaders, selection = self.cluster, self.topic, self.leaders, self.selection
        tails = await MarkedReader(cluster, topic, leaders).take_snapshot()
        ends = {number: tail.stop for number, tail in tails.items()}
        spans, times = await range_between(cluster, topic, leaders, (start, stop), ends)
        if times != ALL_TIMES:
            selection.times = dict.fromkeys(leaders, times)
        if selection.reads_content:
            selection.use_configs(await ClusterSource(cluster).column_configs(topic))
        await self._pass_deleted(ends)
        ledgers = self.resender.ledgers
        stops = {number: min(span.stop, tails[number].start) for number, span in spans.items()}
        for number, span in spans.items():
            if stops[number] < span.stop:
                warn(f"partition {number} is read only up to its open transaction.")
        after = {
            number: max(span.start, ledgers[number].position) for number, span in spans.items()
        }
        async for letter in consume(cluster, topic, leaders, dict(after), stops, committed=True):
            number, offset = letter.partition, letter.offset
            from_offset, after[number] = after[number], offset + 1
            if not includes(ledgers[number].sent, offset) and await self._matches(letter):
                yield letter, from_offset

    async def _pass_deleted(self, ends: Mapping[int, int]) -> None:
        starts = await admin.offsets(self.cluster, self.topic, self.leaders, admin.EARLIEST)
        for number, ledger in self.resender.ledgers.items():
            if max([ledger.position, *(each.stop for each in ledger.sent)]) > ends[number]:
                raise click.ClickException(
                    f"The group remembers letters beyond the end of partition {number}. Choose "
                    "another --group."
                )
            self.resender.ledgers[number] = ledger.with_sent([range(starts[number])])

    async def _matches(self, letter: ConsumedRecord) -> bool:
        if self.selection.reads_content:
            try:
                origins = self.selection.origins.values()
                await self.schemas.prepare_all(self.cluster, origins, columns_with([letter]))
            except ImportError as error:
                feature = "Filtering records that have a schema"
                raise InvalidRequest(extras.REGISTRY.missing_message(feature)) from error
        return self.selection.keep(letter) is not None


async def _plan(
    cluster: Cluster,
    letters: AsyncIterator[tuple[ConsumedRecord, int]],
    count: int | None,
    fallback: str | None,
    unsent: _Unsent,
    *,
    guards: _Guards,
) -> ResendPlan:
    plan, existing, planned = ResendPlan(), await admin.topics(cluster), 0
    async for letter, from_offset in letters:
        failure = failure_of(letter.fields.headers)
        topic = destination_of(failure, fallback)
        skipped = f"partition {letter.partition}, offset {letter.offset} is skipped"
        if topic is None:
            origins = " or ".join(failure.topics) or "unknown"
            unsent.report(f"{skipped}: its origin is {origins}. Name its topic with --to.")
        elif topic not in existing:
            unsent.report(f"{skipped}: the topic {topic} does not exist.")
        else:
            await guards.check(letter, failure, topic)
            plan.add(letter, failure, from_offset, topic)
            if (planned := planned + 1) == count:
                break
    return plan


class _Guards(dict[str, Guard]):
    """The guard of each destination."""

    def __init__(self, cluster: Cluster, choices: Choices) -> None:
        super().__init__()
        self._cluster = cluster
        self._choices = choices

    async def check(self, letter: ConsumedRecord, failure: Failure, topic: str) -> None:
        """Raise InvalidRequest if a letter must not go to a topic."""
        if topic not in self:
            target = Target(self._cluster, topic, await self._cluster.leaders(topic))
            self[topic] = Guard(target, self._choices, voice=Voice(partial(say, err=True), warn))
        guard = self[topic]
        record = resent(outgoing_of(letter), topic, guard.target.partition_count, failure=failure)
        await guard.check([record])


def _preview(plan: ResendPlan) -> int:
    """Print the counts, and return their total."""
    if plan.counts:
        rows = ((topic, count, reason) for (topic, reason), count in sorted(plan.counts.items()))
        say_table(("ORIGIN", "LETTERS", "REASON"), rows)
        topics = dict.fromkeys(topic for topic, _ in sorted(plan.counts))
        say(f"Every group that reads {', '.join(topics)} will see these records again.")
    return plan.counts.total()
