"""`tidings resend`: sends dead letters back to their origins."""

from collections import Counter
from collections.abc import AsyncGenerator, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, Literal

import click

from tidings.cli.client_options import Brokers, broker_option, run_with_cluster
from tidings.cli.completion import topic_argument
from tidings.cli.confirmation import confirm, is_interactive
from tidings.cli.option_list import CommandBySection
from tidings.cli.output import progress_bar, say, say_table, show_progress, warn
from tidings.cli.records.produce_destination import KEEP, REMOVE
from tidings.cli.records.selection_options import selection_options
from tidings.cli.settings.values import Word
from tidings.client.cluster import Cluster
from tidings.client.consumer import columns_with
from tidings.client.loading.guard import Choices, Voice
from tidings.client.loading.key_placement import Partitioning
from tidings.client.loading.letters import Letter
from tidings.client.loading.source_offsets import REFUSED
from tidings.client.marked_reader import MarkedReader
from tidings.client.positions import Position, range_between
from tidings.client.record_filter import RecordFilter
from tidings.client.resending.account import AccountForbidden, LetterAccount, account_of
from tidings.client.resending.entries import DISCARDED, IN_DOUBT, SENT
from tidings.client.resending.offset_set import OffsetSet, size_of, spans_of
from tidings.client.resending.plan import ResendPlan
from tidings.client.resending.sender import (
    CLOSED,
    DELETED,
    LEFT_OUT,
    SAME_JOB,
    Outcomes,
    Sender,
    Sending,
)
from tidings.client.resending.steps import Step, read_letters
from tidings.client.resending.upkeep import describe_discarding, tidy_up
from tidings.client.schemas import RegisteredSchemas
from tidings.client.topic_source import ClusterSource
from tidings.errors import Indeterminate, InvalidRequest
from tidings.inputs.conditions.tree import Condition
from tidings.inputs.quantities import counted
from tidings.inputs.times import ALL_TIMES
from tidings.protocol.batches.partitioning import PARTITIONER_NAMES
from tidings.system import extras

NAMED_MAX = 20
"""The number of unsent letters that get a warning of their own."""

SEND: Final = "send"
SKIP: Final = "skip"

_OTHER_OUTCOMES = {
    SAME_JOB: "counted as sent, since another letter has the same job",
    CLOSED: "sent or discarded by another run, which may have been interrupted",
    DISCARDED: "discarded",
    DELETED: "deleted meanwhile",
}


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
    help="The group in which version 0.7.0 has noted the sent letters. Default: "
    "tidings-resend-TOPIC.",
)
@click.option("--again", is_flag=True, help="Include the letters that were sent or discarded.")
@click.option(
    "--newer-originals",
    is_flag=True,
    help="For a letter without a copy, also send an original that is newer than the letter.",
)
@click.option("--discard", is_flag=True, help="Mark the letters as dealt with, and send none.")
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
    again: bool,
    newer_originals: bool,
    discard: bool,
    in_doubt: Literal["send", "skip"] | None,
    dry_run: bool,
    yes: bool,
    broker: Brokers,
) -> None:
    """Send the dead letters in TOPIC back to the topics from which they came.

    The command shows the counts by origin and reason, and asks for confirmation. The cluster keeps
    an account of the sent letters, so running it again continues. It exits with 1 if a selected
    letter stays unsent.
    """
    if discard and (again or in_doubt):
        raise click.UsageError("--discard sends nothing, so it takes no --again or --in-doubt.")
    schemas = RegisteredSchemas()
    try:
        selection = RecordFilter(
            schemas, topic, keys=wanted_keys, search=search, conditions=conditions
        )
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    sending = Sending(
        removes_headers=failure_headers == REMOVE,
        again=again,
        in_doubt=in_doubt,
        takes_newer=newer_originals,
    )
    choices = Choices(
        Partitioning(partitioner) if partitioner else None, allows_plain_json=plain_json
    )

    async def act(cluster: Cluster) -> None:
        leaders = await cluster.leaders(topic, partition=partitions)
        account = await account_of(cluster, topic, group)
        run = _Run(cluster, account, sending, is_single=count == 1 and not discard)
        await run.open(is_preview=dry_run)
        voice = Voice(partial(say, err=True), warn)
        plan = ResendPlan(cluster, account.tally, sending, fallback, choices, voice, run.leave_out)
        reader = _Letters(cluster, account, leaders, schemas, selection)
        async for letter in reader.selected(start, stop, skips_done=not again):
            await (plan.discard if discard else plan.add)(letter)
            if plan.size == count:
                break
        for warning in selection.warnings():
            warn(warning)
        await _preview(cluster, topic, plan, is_discarding=discard)
        if not dry_run:
            if plan.size and not yes:
                confirm(f"{'Discard' if discard else 'Send'} {counted(plan.size, 'letter')}?")
                await cluster.reconnect()  # The broker may have closed the idle connections.
            await run.follow(plan, is_discarding=discard)
        run.check()

    run_with_cluster(broker, act)


class _Run:
    """Follows a plan, and tells the user what has become of its letters."""

    def __init__(
        self, cluster: Cluster, account: LetterAccount, sending: Sending, *, is_single: bool
    ) -> None:
        self._cluster = cluster
        self._account = account
        self._sending = sending
        self._is_single = is_single
        self._counts: Counter[str] = Counter()
        self._doubts: list[tuple[str, Step]] = []
        self._named = 0

    async def open(self, *, is_preview: bool) -> None:
        """Read the account. Save what it has taken over, because the old group will expire."""
        try:
            await self._account.refresh(self._cluster)
            if not is_preview:
                await self._account.write(self._cluster, {})
        except AccountForbidden as forbidden:
            if not (is_preview or self._is_single):
                raise click.ClickException(
                    f"{forbidden}. Without the account, --count 1 sends a single letter."
                ) from forbidden
            warn(f"the selection may include letters that were sent. {forbidden}.")

    def leave_out(self, message: str) -> None:
        """Name a letter that does not enter the plan."""
        self._counts[LEFT_OUT] += 1
        self._name(message)

    def _name(self, message: str) -> None:
        self._named += 1
        if self._named <= NAMED_MAX:
            warn(message)

    async def follow(self, plan: ResendPlan, *, is_discarding: bool) -> None:
        """Send or discard all steps, and tidy up."""
        try:
            await self._take(plan.steps(), plan, self._sending, is_discarding=is_discarding)
            doubts, self._doubts = self._doubts, []
            for _, step in doubts:
                warn(_describe_doubt(step))
            if doubts and self._sending.in_doubt is None and is_interactive():
                question = "Send them again, or skip them?"
                choice = click.prompt(question, type=click.Choice([SEND, SKIP]), err=True)
                await self._cluster.reconnect()
                del self._counts[IN_DOUBT]
                await self._take(
                    doubts, plan, replace(self._sending, in_doubt=SEND if choice == SEND else SKIP)
                )
        finally:
            show_progress("")
            if self._counts[SENT] or not is_discarding:
                say(f"{counted(self._counts[SENT], 'letter')} sent", err=True)
            for outcome, words in _OTHER_OUTCOMES.items():
                if self._counts[outcome]:
                    say(f"{counted(self._counts[outcome], 'letter')} {words}", err=True)
        with suppress(AccountForbidden):  # The user has been told, unless there was nothing to do.
            for note in await tidy_up(self._cluster, self._account):
                say(note, err=True)

    async def _take(
        self,
        steps: Iterable[tuple[str, Step]],
        plan: ResendPlan,
        sending: Sending,
        *,
        is_discarding: bool = False,
    ) -> None:
        sender = Sender(self._cluster, self._account, sending, self._name)
        done = 0
        for to, step in steps:
            outcomes: Outcomes = {}
            try:
                if is_discarding:
                    await sender.discard(step, outcomes)
                elif not self._is_single:
                    await sender.send(step, plan.guards[to], outcomes)
                elif warning := await sender.send_single(step, plan.guards[to], outcomes):
                    warn(warning)
            except Indeterminate as error:
                raise Indeterminate(f"{error}. Run the command again to continue.") from error
            finally:
                self._counts.update(outcomes.values())
            if spans := spans_of(n for n, outcome in outcomes.items() if outcome == IN_DOUBT):
                self._doubts.append((to, Step(step.partition, spans)))
            done += size_of(step.spans)
            show_progress(progress_bar(min(done, plan.size), plan.size))

    def check(self) -> None:
        """Raise ClickException if a selected letter stays unsent."""
        problems = []
        if unsent := self._counts[LEFT_OUT] + self._counts[REFUSED]:
            problems.append(f"{counted(unsent, 'letter')} cannot be sent.")
        if doubts := self._counts[IN_DOUBT]:
            problems.append(
                f"{counted(doubts, 'letter')} may have been sent. Add --in-doubt {SEND} to send "
                f"such letters again, or --in-doubt {SKIP}."
            )
        if problems:
            raise click.ClickException(" ".join(problems))


def _describe_doubt(step: Step) -> str:
    spans = ", ".join(
        f"{first} to {last}" if first < last else str(first) for first, last in step.spans
    )
    return f"an interrupted run may have sent offsets {spans} of partition {step.partition}."


@dataclass
class _Letters:
    """Reads the letters that the user has selected."""

    cluster: Cluster
    account: LetterAccount
    leaders: dict[int, int]
    schemas: RegisteredSchemas
    selection: RecordFilter

    async def selected(
        self, start: Position, stop: Position, *, skips_done: bool
    ) -> AsyncGenerator[Letter]:
        """Yield each match. With `skips_done`, need not read the letters that have gone back."""
        cluster, topic, leaders = self.cluster, self.account.topic, self.leaders
        tails = await MarkedReader(cluster, topic, leaders).take_snapshot()
        ends = {number: tail.stop for number, tail in tails.items()}
        spans, times = await range_between(cluster, topic, leaders, (start, stop), ends)
        if times != ALL_TIMES:
            self.selection.times = dict.fromkeys(leaders, times)
        if self.selection.reads_content:
            self.selection.use_configs(await ClusterSource(cluster).column_configs(topic))
        stable = {n: range(span.start, min(span.stop, tails[n].start)) for n, span in spans.items()}
        for number, span in spans.items():
            if stable[number].stop < span.stop:
                warn(f"partition {number} is read only up to its open transaction.")
        done = {n: self.account.tally.done(n) if skips_done else OffsetSet() for n in spans}
        async for letters in read_letters(cluster, topic, leaders, stable, done):
            await self._prepare_schemas(letters)
            for letter in letters:
                if self.selection.keep(letter.record) is not None:
                    yield letter

    async def _prepare_schemas(self, letters: list[Letter]) -> None:
        if self.selection.reads_content:
            columns = columns_with([letter.record for letter in letters])
            try:
                await self.schemas.prepare_all(
                    self.cluster, self.selection.origins.values(), columns
                )
            except ImportError as error:
                feature = "Filtering records that have a schema"
                raise InvalidRequest(extras.REGISTRY.missing_message(feature)) from error


async def _preview(cluster: Cluster, topic: str, plan: ResendPlan, *, is_discarding: bool) -> None:
    if not plan.counts:
        return
    rows = ((origin, count, reason) for (origin, reason), count in sorted(plan.counts.items()))
    say_table(("ORIGIN", "LETTERS", "REASON"), rows)
    if is_discarding:
        say(await describe_discarding(cluster, topic))
    else:
        say(
            f"Every group that reads {', '.join(sorted(plan.guards))} will see these records again."
        )
    if plan.doubt_count:
        warn(
            f"another run is sending {plan.doubt_count:,} of these letters, or was interrupted "
            "while it sent them."
        )
