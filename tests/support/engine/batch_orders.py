"""Enumerates everything that can happen to a producer's next batches at one broker (R5, R6).

The producer is either new, or known to the partition from one earlier batch.

The real `RefusedBatches` decides which batches are held back, and the real `Producers` stands in
for the fold. The search tries every order of these steps: the client sends a batch, the broker
submits any number of queued batches, and the client reads a response. The first transmission of
each batch may fail in any of these ways:

- it is refused on arrival, as retriable, invalid or too large;
- it is refused in the queue (its upload fails, the disk is full, it is dropped), or times out
  while it is being published;
- the order store refuses its submission, or stores it although the outcome is reported as unknown.

A limited number of further *faults* may occur at any point:

- a resent batch fails in one of the same ways;
- the topic is recreated, so that the fold refuses the queued batches and forgets the producer;
- the client gives up on its oldest batch;
- the client reconnects, and the requests on its old connection arrive late.

Once one of these batches is stored, the others are those of a known producer, which has a search of
its own. So only one order of steps is tried from there, and the only fault is a recreated topic.
"""

from collections.abc import Iterator
from itertools import islice
from types import SimpleNamespace
from typing import NamedTuple

from tests.support.engine.producer_models import Batch, Code, Library, Producer, records_of
from tests.support.engine.single_node import A, FrozenClock
from tidings.core import producers
from tidings.core.entry import Append, Inline, ProducerStamp, Submission
from tidings.core.results import Placed, Reason, Refused
from tidings.engine.write import refused_batches
from tidings.engine.write.request import Request

STEPS_MAX = 200
"""A client that needs more steps is stuck."""

_PRODUCER_ID = 7


class SentBatch(NamedTuple):
    """A batch on its way to the log."""

    batch: Batch
    epoch: int
    sequence: int
    connection: int
    is_resent: bool
    arrival: int = -1
    topic: int = 0

    @property
    def stamp(self) -> ProducerStamp:
        """The batch's producer fields."""
        return ProducerStamp(_PRODUCER_ID, self.epoch, self.sequence)


class SystemState(NamedTuple):
    """A client, a broker and a partition."""

    client: Producer
    connection: int = 0
    late: tuple[SentBatch, ...] = ()
    """Requests from a closed connection that have not arrived yet."""
    queue: tuple[SentBatch, ...] = ()
    responses: tuple[Code | int, ...] = ()
    """For each request in flight, its response code, or its arrival number while it is queued."""
    refusals: tuple = ()
    """The contents of `RefusedBatches`."""
    topic: int = 0
    producer_state: tuple = ()
    """The producer state in the partition: epoch, sequence and count of each stored batch."""
    stored: frozenset[int] = frozenset()
    """The records stored in any incarnation of the topic."""
    is_under_way: bool = False
    """Whether the topic has one of the batches that the client had to send."""
    has_gap: bool = False
    """Whether the client has dropped a batch or split a resent one, or the topic was recreated."""


class _Broker:
    """The real components, restored from a `SystemState` for one step."""

    def __init__(self, world: SystemState) -> None:
        self.world = world
        self._producers = producers.Producers()
        for epoch, sequence, count in world.producer_state:
            self._producers.record(ProducerStamp(_PRODUCER_ID, epoch, sequence), count, 0, 0)
        state = SimpleNamespace(
            topic_ids={_topic_id(world.topic): A.topic},
            partitions={A: SimpleNamespace(producers=self._producers)},
        )
        self._observers = []
        journal = SimpleNamespace(state=state, observers=self._observers)
        self._refused = refused_batches.RefusedBatches(journal, FrozenClock())
        self._refused.arrive(1000)
        for key, batches in world.refusals:
            for batch in batches:
                self._refused._add(key, refused_batches._Batch(*batch))

    def finish(self) -> SystemState:
        """Return the world after the step, with arrivals renumbered so that equal worlds merge."""
        world = self.world
        epochs = {world.client.epoch, *(sent.epoch for sent in world.queue + world.late)}
        histories = sorted(
            (key, old.batches) for key, old in self._refused._histories.items() if key[1] in epochs
        )
        # The client must make progress without relying on the eviction of old refusals.
        assert all(len(batches) < refused_batches.PRODUCER_REFUSALS_MAX for _, batches in histories)
        arrivals = {sent.arrival for sent in world.queue}
        arrivals.update(batch.arrival for _, batches in histories for batch in batches)
        rank = {arrival: number for number, arrival in enumerate(sorted(arrivals))}
        return world._replace(
            queue=tuple(sent._replace(arrival=rank[sent.arrival]) for sent in world.queue),
            responses=tuple(rank.get(response, response) for response in world.responses),
            refusals=tuple(
                (key, tuple((rank[arrival], *rest) for arrival, *rest in batches))
                for key, batches in histories
            ),
        )

    def arrive(self, sent: SentBatch, refusal: Code | None) -> SystemState:
        """Queue a batch, or refuse it."""
        world = self.world
        response = refusal or self._refused.arrive(1)[0]
        if refusal:
            self._refused.note(*A, sent.stamp, sent.connection)
        else:
            queued = sent._replace(arrival=response, topic=world.topic)
            world = world._replace(queue=(*world.queue, queued))
        if sent.connection == world.connection:
            world = world._replace(responses=(*world.responses, response))
        self.world = world
        return self.finish()

    def refuse_queued(self, sent: SentBatch) -> SystemState:
        """Remove a batch from the queue."""
        self._refused.note_request(_request_of(sent))
        self._respond(sent, Code.RETRIABLE)
        return self.finish()

    def submit(self, count: int, *, is_stored: bool = True, is_known: bool = True) -> SystemState:
        """Submit the first batches of the queue."""
        batches = self.world.queue[:count]
        requests = [_request_of(sent) for sent in batches]
        appends = [request.operations[0] for request in requests]
        held_back = self._refused.hold_back(requests, appends)
        results = [
            self._fold(sent)
            if is_stored and position not in held_back
            else refused_batches.HELD_BACK
            for position, sent in enumerate(batches)
        ]
        for observe in self._observers:
            observe(0, None, [(Submission("", 1, 0, appends), results)])
        if is_known:
            results = self._refused.review(requests, results)
        for sent, request, result in zip(batches, requests, results, strict=True):
            if not is_known:
                self._refused.note_request(request)
            code = _CODES.get(result, Code.RETRIABLE) if is_known else Code.RETRIABLE
            self._respond(sent, code)
        return self.finish()

    def _fold(self, sent: SentBatch) -> Placed | Refused:
        world, count = self.world, sent.batch.count
        if sent.topic != world.topic:
            return Refused(Reason.UNKNOWN_TOPIC_OR_PARTITION)
        match self._producers.check(sent.stamp, count):
            case producers.SequenceVerdict.FENCED:
                return Refused(Reason.FENCED)
            case producers.SequenceVerdict.OUT_OF_ORDER:
                return Refused(Reason.OUT_OF_ORDER_SEQUENCE)
            case None:
                pending = records_of(*world.client.pending)
                overtaken = [record for record in pending if record < sent.batch.first]
                assert world.stored.issuperset(overtaken), f"{sent} overtakes a wanted batch"
                self._producers.record(sent.stamp, count, 0, 0)
                self.world = world._replace(
                    producer_state=(*world.producer_state, (sent.epoch, sent.sequence, count)),
                    stored=world.stored.union(records_of(sent.batch)),
                    is_under_way=True,
                )
        return Placed(0)

    def _respond(self, sent: SentBatch, code: Code) -> None:
        world = self.world
        self.world = world._replace(
            queue=tuple(other for other in world.queue if other != sent),
            responses=_with_response(world, sent, code),
        )


_CODES = {Placed(0): Code.STORED, Refused(Reason.OUT_OF_ORDER_SEQUENCE): Code.OUT_OF_ORDER}


def _topic_id(topic: int) -> bytes:
    return b"%16d" % topic


def _request_of(sent: SentBatch) -> Request:
    append = Append(A, sent.batch.count, Inline(b""), sent.stamp, -1, _topic_id(sent.topic))
    return Request([append], None, None, False, [sent.arrival], [sent.connection], 0.0, None)


def _with_response(world: SystemState, sent: SentBatch, code: Code) -> tuple[Code | int, ...]:
    return tuple(code if response == sent.arrival else response for response in world.responses)


def _send_next(world: SystemState) -> tuple[SystemState, SentBatch] | None:
    """Let the client send its next batch, if it has one."""
    client = world.client
    if (batch := client.next_batch()) is None:
        return None
    is_resent = batch.first < client.unsent_from or client.epoch > 0
    sent = SentBatch(
        batch, client.epoch, client.sequence_of(batch.first), world.connection, is_resent
    )
    return world._replace(client=client.send(batch)), sent


def _arrivals(world: SystemState) -> Iterator[tuple[SystemState, SentBatch]]:
    if sending := _send_next(world):
        yield sending
    if world.late:
        yield world._replace(late=world.late[1:]), world.late[0]


def _steps(world: SystemState) -> Iterator[tuple[str, SystemState]]:
    """Yield the steps without a fault."""
    if world.responses[:1] == (Code.STORED,):
        # Reading a success later would not enable any other step.
        yield "the client reads a success", _read_response(world)
        return
    for after, sent in _arrivals(world):
        yield f"{sent} arrives", _Broker(after).arrive(sent, None)
    for count in range(1, len(world.queue) + 1):
        yield f"{count} queued batches are submitted", _Broker(world).submit(count)
    if world.responses and isinstance(code := world.responses[0], Code):
        assert world.producer_state or world.topic or code is not Code.OUT_OF_ORDER, (
            "a sequence error without a stored batch: kafka-python cannot abort after it"
        )
        assert world.has_gap or code is not Code.OUT_OF_ORDER, "R6: a refusal caused a gap"
        yield f"the client reads {code}", _read_response(world)


def _read_response(world: SystemState) -> SystemState:
    code, *later = world.responses
    return world._replace(client=world.client.receive(code), responses=tuple(later))


def _refusals(world: SystemState, *, is_resent: bool) -> Iterator[tuple[str, SystemState]]:
    """Yield every refusal of a resent batch, or of a first transmission."""
    if world.is_under_way:
        return
    for after, sent in _arrivals(world):
        if sent.is_resent is is_resent:
            for code in (Code.RETRIABLE, Code.INVALID, Code.TOO_LARGE):
                # Java splits the batch, although its first transmission may have been stored.
                has_gap = world.has_gap or (is_resent and code is Code.TOO_LARGE)
                refused = _Broker(after._replace(has_gap=has_gap)).arrive(sent, code)
                yield f"{sent} is refused: {code}", refused
    for count, sent in enumerate(world.queue, 1):
        if sent.is_resent is is_resent:
            yield f"{sent} is refused in the queue", _Broker(world).refuse_queued(sent)
            if (responses := _with_response(world, sent, Code.RETRIABLE)) != world.responses:
                yield f"{sent} times out", world._replace(responses=responses)
        if any(sent.is_resent for sent in world.queue[:count]) is is_resent:
            for is_stored in (False, True):
                after = _Broker(world).submit(count, is_stored=is_stored, is_known=False)
                yield f"a submission of {count} fails; stored: {is_stored}", after


def _faults(world: SystemState) -> Iterator[tuple[str, SystemState]]:
    client = world.client
    yield from _refusals(world, is_resent=True)
    # Skip recreation if a stored batch may be resent: Kafka also rejects that as out of order.
    is_reported = world.stored.isdisjoint(records_of(*client.pending)) and not world.late
    if (world.queue or world.producer_state) and is_reported:
        empty = world._replace(topic=world.topic + 1, producer_state=(), is_under_way=False)
        yield "the topic is recreated", empty._replace(has_gap=True)
    if world.is_under_way:
        return
    if client.pending and client.pending[0].first < client.unsent_from and not client.in_flight:
        # Clients raise their epoch after a timeout, if the partition has acknowledged a batch.
        after = client.give_up()._replace(must_bump=True, is_draining=True).disconnect()
        after = after if world.producer_state else client.give_up()
        yield "the client gives up on a batch", world._replace(client=after, has_gap=True)
    if not world.late:
        yield "the client reconnects", _reconnect(world)


def _reconnect(world: SystemState) -> SystemState:
    late = []
    while sending := _send_next(world):
        world, sent = sending
        late.append(sent)
    client = world.client.disconnect()
    connection = world.connection + 1
    return world._replace(client=client, connection=connection, late=tuple(late), responses=())


def explore(library: Library, batch_count: int, faults_max: int, *, is_known: bool = False) -> int:
    """Check every reachable state, and return their number.

    Raises:
        AssertionError: A record is lost or overtaken, or the client fails or is stuck. A note lists
            the steps.
    """
    # The largest remaining fault budget with which each state has been visited.
    seen: dict[SystemState, int] = {}
    path: set[tuple[SystemState, int]] = set()

    def visit(world: SystemState, faults_left: int) -> None:
        assert (world, faults_left) not in path, "the client is stuck in a loop"
        assert len(path) < STEPS_MAX, "the client is stuck"
        if seen.get(world, -1) >= faults_left:
            return
        seen[world] = faults_left
        client = world.client
        assert client.delivered <= world.stored, "a lost record is reported as delivered"
        assert not client.has_failed, "the client has a fatal error"
        steps = list(islice(_steps(world), 1 if world.is_under_way else None))
        assert steps or not client.pending, "the client waits forever"
        steps += _refusals(world, is_resent=False)
        faults = list(_faults(world)) if faults_left else []
        path.add((world, faults_left))
        for number, (description, after) in enumerate(steps + faults):
            try:
                visit(after, faults_left - (number >= len(steps)))
            except AssertionError as error:
                error.__notes__ = [description, *getattr(error, "__notes__", [])]
                raise
        path.remove((world, faults_left))

    visit(_initial_state(library, batch_count, is_known=is_known), faults_max)
    return len(seen)


def _initial_state(library: Library, batch_count: int, *, is_known: bool) -> SystemState:
    batches = tuple(Batch(2 * number, 2) for number in range(batch_count + is_known))
    if not is_known:
        return SystemState(Producer(library, batches))
    client = Producer(library, batches).send(batches[0]).receive(Code.STORED)
    return SystemState(client, producer_state=((0, 0, 2),), stored=client.delivered)
