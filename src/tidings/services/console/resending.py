"""Sends records to a topic again, such as dead letters to their original topic.

The server keeps nothing. `preview` divides the matches of a search into steps, and the page posts
one step at a time. The cluster's account makes it safe to post a step again, to any console.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Awaitable, Sequence
from functools import partial
from typing import Annotated

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.loading.dead_letters import original_partition, outgoing_of
from tidings.client.loading.guard import Guard
from tidings.client.loading.letters import Letter
from tidings.client.loading.outgoing import RESEND_RECORDS, Outgoing
from tidings.client.loading.target import Target
from tidings.client.resending.account import AccountForbidden, LetterAccount, account_of, mark_of
from tidings.client.resending.entries import EVERY_TOPIC, IN_DOUBT, SENT, Mark
from tidings.client.resending.offset_set import OffsetSet, size_of, spans_of
from tidings.client.resending.sender import Outcomes, Sender, Sending
from tidings.client.resending.steps import OpenStep, Step
from tidings.client.resending.tally import Tally
from tidings.client.resending.upkeep import describe_discarding, tidy_up
from tidings.errors import InvalidRequest, TidingsError
from tidings.protocol.batches.partitioning import PARTITIONER_NAMES
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.guarding import choices_of
from tidings.services.console.producer import ConsoleRecord, Part, content_of
from tidings.services.console.record_views import Line
from tidings.services.console.responses import JsonResponse, body_of, failure
from tidings.services.console.schema_decoding import Schemas
from tidings.services.console.topics import check_id

NAMES_MAX = 40
"""How many original topics, header names, unsent letters and ranges in doubt a response lists."""

RANGES_MAX = 100_000
"""The maximum number of offset ranges in all steps, which the page keeps in memory."""

_Offset = Annotated[int, msgspec.Meta(ge=0, lt=2**63 - 1)]


class PostedStep(msgspec.Struct, forbid_unknown_fields=True):
    """The letters that one request sends or discards. See `Sending` for the choices."""

    partition: Annotated[int, msgspec.Meta(ge=0, lt=2**31)]
    spans: Annotated[
        list[tuple[_Offset, _Offset]], msgspec.Meta(min_length=1, max_length=RESEND_RECORDS)
    ]
    sending: Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-z]{1,64}\Z")]
    removes_headers: bool = False
    again: bool = False
    repeats_doubts: bool = False
    takes_newer: bool = False
    is_single: bool = False
    """Whether the user has chosen one record, which they may send without the account."""
    is_copy: bool = False
    """Whether that record is meant to be repeated, so that it needs no account."""
    edited: ConsoleRecord | None = None
    """What takes the place of that record."""
    copies: tuple[Part, ...] = ()
    """The parts of that record that were not edited."""

    def step(self) -> Step:
        """Return the offsets. Raises HTTPException if there are too many."""
        limit = 1 if self.is_single or self.is_copy or self.edited else RESEND_RECORDS
        if any(last < first for first, last in self.spans) or size_of(self.spans) > limit:
            raise HTTPException(400, f"The spans must have between 1 and {limit} offsets.")
        return Step(self.partition, OffsetSet(self.spans).spans())


def routes(pool: ConnectionPool) -> list[Route]:
    """Return the routes of this module. The route of the preview is among the searches."""
    schemas = Schemas()

    async def partitioning(request: Request) -> Response:
        """Return the partitioner that fits a topic's keys, and what speaks against each one."""
        topic = request.path_params["topic"]
        async with pool.cluster() as cluster:
            target = Target(cluster, topic, await cluster.leaders(topic))
            advice: Line = {"partitions": target.partition_count}
            try:
                placement = await target.placement()
            except (TidingsError, BrokerRefused) as error:
                cluster.close()  # A response may still arrive.
                return JsonResponse(
                    advice | {"best": None, "objections": {}, "failure": str(error)}
                )
        objections = {name: placement.objection(name) for name in PARTITIONER_NAMES}
        return JsonResponse(advice | {"best": placement.best, "objections": objections})

    async def resend(request: Request) -> Response:
        """Send a `PostedStep` to the topic `to`. An error status means that nothing was sent."""
        if not request.query_params.get("to"):
            raise HTTPException(400, "Name the topic to send the records to.")
        posted = await body_of(request, PostedStep)
        async with pool.cluster() as cluster:
            return JsonResponse(await _send(cluster, schemas, request, posted))

    async def discard(request: Request) -> Response:
        """Discard a `PostedStep`."""
        step, outcomes = (await body_of(request, PostedStep)).step(), Outcomes()
        async with pool.cluster() as cluster:
            account = await _account(cluster, request)
            await Sender(cluster, account, Sending(), lambda _: None).discard(step, outcomes)
        return JsonResponse({"runs": _runs(step, outcomes), "messages": []})

    async def discarding(request: Request) -> Response:
        """Say what discarding does to the letters of a topic."""
        async with pool.cluster() as cluster:
            return JsonResponse(await describe_discarding(cluster, request.path_params["topic"]))

    async def show_account(request: Request) -> Response:
        """Return the totals of a topic's account, and the marks of the `letters`."""
        marks = _marks_in(request.query_params.get("letters", ""))
        async with pool.cluster() as cluster:
            account = await _account(cluster, request)
            problem = await _refresh(cluster, account)
        return JsonResponse(
            {
                "version": account.version,
                "problem": problem,
                "totals": _totals(account),
                "marks": [account.tally.marks_of(mark) for mark in marks],
            }
        )

    async def end_sending(request: Request) -> Response:
        """Purge the letters of a queue that are dealt with, and return sentences about that."""
        async with pool.cluster() as cluster:
            return JsonResponse(await tidy_up(cluster, await _account(cluster, request)))

    path = "/api/topics/{topic}"
    return [
        Route(f"{path}/partitioning", partitioning),
        Route(f"{path}/resend", resend, methods=["POST"]),
        Route(f"{path}/discard", discarding),
        Route(f"{path}/discard", discard, methods=["POST"]),
        Route(f"{path}/account", show_account),
        Route(f"{path}/account", end_sending, methods=["POST"]),
    ]


async def _account(cluster: Cluster, request: Request) -> LetterAccount:
    """Return the account of the topic that the page shows. It notices any later change of id."""
    account = await account_of(cluster, request.path_params["topic"])
    await check_id(cluster, request)
    return account


async def _refresh(cluster: Cluster, account: LetterAccount) -> str | None:
    """Refresh an account for display. Return the missing right, if the user may not read it."""
    try:
        await account.refresh(cluster)
    except AccountForbidden as forbidden:
        return f"{forbidden}."
    return None


def _marks_in(text: str) -> list[Mark]:
    """Parse `partition.offset` or `partition.offset.job_id` in hexadecimal, separated by commas."""
    try:
        return [Mark(*(int(n, 16) for n in part.split("."))) for part in text.split(",") if part]
    except ValueError, TypeError:
        raise HTTPException(400, "letters is no list of partitions and offsets.") from None


def _totals(account: LetterAccount) -> list[Line]:
    return [
        {
            "state": state,
            "to": to,
            "count": sum(map(size_of, spans.values())),
            "ranges": [(n, *span) for n in spans if state == IN_DOUBT for span in spans[n]][
                :NAMES_MAX
            ],
        }
        for state, to, spans in account.tally.totals(account.starts)
    ]


# Counting ---------------------------------------------------------------------------------------


class _CountedStep(OpenStep):
    """A step that counts what would become of its letters."""

    def __init__(self, partition: int, tally: Tally) -> None:
        super().__init__(partition)
        self._tally = tally
        self._destinations = {*tally.destinations, EVERY_TOPIC}
        self._states: dict[str, Counter[str]] = defaultdict(Counter)
        self._open_count = 0

    def add(self, letter: Letter) -> None:
        super().add(letter)
        mark = mark_of(letter)
        job = "missing" if letter.missing else "doubtful" if letter.doubt else "open"
        for to in self._destinations:
            self._states[to][self._tally.state_of(mark, to) or job] += 1
        self._open_count += not self._tally.is_closed(mark, letter.failure.topics)

    def line(self) -> Line:
        """Return the step. Its `states` for `EVERY_TOPIC` hold for all topics that they lack."""
        return self.step()._asdict() | {"states": self._states, "open": self._open_count}


async def preview(
    cluster: Cluster, request: Request, letters: AsyncIterator[Sequence[Letter]]
) -> AsyncIterator[Line]:
    """Yield each step, and then what the headers of all letters say.

    Raises:
        InvalidRequest: The offsets of the matches are too scattered.
    """
    account = await _account(cluster, request)
    problem = await _refresh(cluster, account)
    steps: dict[int, _CountedStep] = {}
    topics: Counter[str] = Counter()
    names: Counter[str] = Counter()
    range_count = 0
    async for some in letters:
        for index, letter in enumerate(some):
            if index % RESEND_RECORDS == 0:
                await asyncio.sleep(0)
            number, headers = letter.record.partition, letter.record.fields.headers
            of_failure = [str(headers[at][0]) for at in letter.failure.indexes]
            for counter, found in ((topics, letter.failure.topics), (names, of_failure)):
                for name in found:
                    if name in counter or len(counter) < NAMES_MAX:
                        counter[name] += 1
            step = steps[number] = steps.get(number) or _CountedStep(number, account.tally)
            step.add(letter)
            if step.is_full:
                if (range_count := range_count + len(step.step().spans)) > RANGES_MAX:
                    raise InvalidRequest(
                        f"The records are in more than {RANGES_MAX:,} separate ranges of offsets. "
                        "Narrow the search, or use `tidings resend`."
                    )
                yield steps.pop(number).line()
    for step in steps.values():
        yield step.line()
    yield {
        "is_complete": True,
        "topics": topics.most_common(),
        "headers": [*names],
        "problem": problem,
    }


# Sending ----------------------------------------------------------------------------------------


async def _send(cluster: Cluster, schemas: Schemas, request: Request, posted: PostedStep) -> Line:
    """Return the outcomes of a step as `runs`, and the error that has ended it, if any."""
    step, choices, to = posted.step(), choices_of(request), request.query_params["to"]
    account, visible = await _account(cluster, request), await schemas.visible(cluster)
    guard = Guard(Target(cluster, to, await cluster.leaders(to), catalog=visible.catalog), choices)
    sending = Sending(
        posted.sending,
        posted.removes_headers,
        posted.again,
        "send" if posted.repeats_doubts else None,
        posted.takes_newer,
        partial(_corrected, cluster, visible, request, posted) if posted.edited else None,
    )
    messages: list[str] = []
    sender, outcomes = Sender(cluster, account, sending, messages.append), Outcomes()
    work: Awaitable[str | None]
    if posted.is_copy:
        work = sender.send_unrecorded(step, guard, outcomes)
    else:
        work = (sender.send_single if posted.is_single else sender.send)(step, guard, outcomes)
    result: Line = {}
    try:
        result["warning"] = await work
    except (TidingsError, BrokerRefused, ExceptionGroup) as error:
        if not {SENT, IN_DOUBT}.intersection(outcomes.values()):
            raise
        cluster.close()  # A response may still arrive.
        result["status"], result["error"] = failure(error)
    return result | {"runs": _runs(step, outcomes), "messages": messages[:NAMES_MAX]}


def _runs(step: Step, outcomes: Outcomes) -> list[tuple[int, int, int, str]]:
    """Return the partition, the first and last offset, and the outcome of each run of letters."""
    return sorted(
        (step.partition, first, last, outcome)
        for outcome in {*outcomes.values()}
        for first, last in spans_of(n for n, each in outcomes.items() if each == outcome)
    )


async def _corrected(
    cluster: Cluster,
    schemas: Schemas,
    request: Request,
    posted: PostedStep,
    letter: Letter,
    partitions: int,
) -> Outgoing:
    """Return the edited job. It returns to its original partition only with its original key."""
    assert posted.edited is not None, "the caller has checked that"
    if letter.missing and "value" in posted.copies:
        raise HTTPException(400, f"Enter the job, because the letter lacks it: {letter.missing}.")
    if letter.doubt and not posted.takes_newer:
        raise HTTPException(400, f"The letter is left out: {letter.doubt}.")
    source, to = request.path_params["topic"], request.query_params["to"]
    old, partition = letter.record.fields, posted.edited.partition
    key, value, headers = await content_of(
        cluster, schemas, source, posted.edited, old, posted.copies
    )
    if partition is not None and not 0 <= partition < partitions:
        raise HTTPException(404, f"{to} has no partition {partition}.")
    if partition is None and key == old.key:
        partition = original_partition(letter.failure, to, partitions)
    return msgspec.structs.replace(
        outgoing_of(letter.record), key=key, value=value, headers=headers, partition=partition
    )
