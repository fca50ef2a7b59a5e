"""Makes the trouble of a plan: stands between a broker's connections and its handlers."""

import logging
from collections.abc import Callable, Sequence
from typing import NamedTuple

from tidings.kafka.broker import Broker
from tidings.kafka.server.listening import Listening
from tidings.kafka.server.request_handler import (
    REQUEST_HANDLER,
    Begun,
    Peer,
    Pending,
    RequestHandler,
)
from tidings.protocol.wire.codec import Buffers
from tidings.testing.trouble import fetches, frames
from tidings.testing.trouble.consequences import Consequences
from tidings.testing.trouble.drawing import Drawing
from tidings.testing.trouble.expiry import Absent
from tidings.testing.trouble.history import Event, Recorder, What
from tidings.testing.trouble.history.events import NO_OFFSET
from tidings.testing.trouble.kinds import RESTARTS, End
from tidings.testing.trouble.moments import At, Moment, Moments, read_request
from tidings.testing.trouble.nodes import ThreeNodes, with_nodes
from tidings.testing.trouble.plan import CALM, Plan
from tidings.testing.trouble.scene import LITTLE_BYTES, Scene

logger = logging.getLogger(__name__)

HAPPENED_MAX = 10_000
"""How many events of a run are kept; the first ones."""


class Happened(NamedTuple):
    """An event of a run."""

    name: str
    """As in a plan."""
    kind: str
    words: str


class _Run:
    """The trouble since the last reset."""

    def __init__(
        self, plan: Plan | None, *, is_endless: bool = False, is_recorded: bool = False
    ) -> None:
        """Without a plan the broker is as always."""
        self.plan = plan
        self.is_recorded = is_recorded
        self.has_trouble = plan not in (None, CALM)
        self.drawing = Drawing(plan or CALM, is_endless=is_endless)
        self.moments = Moments()
        self.consequences = Consequences()
        self.absent = Absent()
        self.happened: list[Happened] = []
        # Whether batches come one by one.
        self.reads_little = False

    def read_little(self) -> None:
        """Let batches come one by one from now on."""
        self.reads_little = True


class Trouble:
    """The trouble of a broker. Use it in the broker's thread only."""

    def __init__(
        self, cut_node: Callable[[int], None], inner: RequestHandler = REQUEST_HANDLER
    ) -> None:
        """Make none yet. `cut_node` ends all connections to a port."""
        self._cut_node = cut_node
        self._run = _Run(None)
        self._inner = inner
        self._recorder: Recorder | None = None

    @property
    def happened(self) -> Sequence[Happened]:
        """What has happened in this run."""
        return self._run.happened

    @property
    def is_recorded(self) -> bool:
        """Whether the history of this run is wanted from its beginning."""
        return self._run.is_recorded

    def begin(
        self, plan: Plan | None, *, is_endless: bool = False, is_recorded: bool = False
    ) -> None:
        """Begin a run with the next life of the broker. None: end the trouble."""
        self._run = _Run(plan, is_endless=is_endless, is_recorded=is_recorded)

    def add_restarts(self, end: End) -> None:
        """Let the trouble of this run end the application as well, with `end`."""
        self._run.drawing.add_kinds([kind(end) for kind in RESTARTS])

    def begin_again(self) -> None:
        """Begin the same run again, without the recorder."""
        self._run = _Run(self._run.plan, is_recorded=self._run.is_recorded)
        self._inner, self._recorder = REQUEST_HANDLER, None

    def begin_life(self, broker: Broker, first: Listening) -> Sequence[Listening]:
        """Prepare a broker before clients can connect; return where it listens, besides `first`."""
        if self._run.plan is None:
            return [first]
        listening = with_nodes(first)
        ports = [each.address.port for each in listening]
        broker.brokers = ThreeNodes(broker.settings.node_id, ports)
        return listening

    def record(self, recorder: Recorder) -> None:
        """Record what is carried out, and the trouble."""
        self._inner, self._recorder = recorder.request_handler, recorder

    @property
    def request_handler(self) -> RequestHandler:
        """The broker's request handler, with trouble."""
        return RequestHandler(self._answer, self._begin)

    def _begin(self, broker: Broker, peer: Peer, pending: Pending) -> Begun | None:
        return None if self._run.has_trouble else self._inner.begin(broker, peer, pending)

    async def _answer(
        self, broker: Broker, peer: Peer, pending: Pending, answer_bytes_max: int
    ) -> Buffers:
        run, inner = self._run, self._inner
        asked = None if run.plan is None else read_request(pending)
        if asked is None:
            return await inner.answer(broker, peer, pending, answer_bytes_max)
        for number, words in run.consequences.of(broker.log.state, asked):
            event = run.happened[number]
            run.happened[number] = event._replace(words=f"{event.words}; {words}")
        if asked.module == "fetch":
            if not await fetches.wait_for_records(broker.log, asked.request):
                pending = frames.without_waiting(pending)
            if run.reads_little:
                answer_bytes_max = LITTLE_BYTES
        elif asked.module == "join_group":
            await run.absent.expire(broker, asked)
        state = broker.log.state
        # All moments are taken, though only one thing happens to a request.
        taken = [(run.drawing.take(broker, each), each) for each in run.moments.find(state, asked)]
        drawn, moment = next((each for each in taken if each[0]), (None, None))
        if moment is None or drawn is None:
            return await inner.answer(broker, peer, pending, answer_bytes_max)
        event = Happened(drawn.name, drawn.kind.name, drawn.kind.words(moment))
        if len(run.happened) < HAPPENED_MAX:
            run.consequences.expect(state, len(run.happened), moment)
            run.happened.append(event)
        if moment.at is At.JOIN:
            run.absent.note(asked)
        logger.info("trouble: %s", event.words)
        self._note(event, moment)
        scene = Scene(
            broker,
            peer,
            pending,
            moment,
            answer_bytes_max=answer_bytes_max,
            inner=inner,
            cut_node=self._cut_node,
            read_little=run.read_little,
        )
        return await drawn.kind.happen(scene)

    def _note(self, event: Happened, moment: Moment) -> None:
        """Add an event to the history, if there is one."""
        if self._recorder is None:
            return
        has_partition = bool(moment.partition.topic)
        self._recorder.note(
            Event(
                at=self._recorder.now(),
                what=What.TROUBLE,
                client=moment.asked.client_id,
                group=moment.subject if moment.at in (At.JOIN, At.COMMIT) else "",
                topic=moment.partition.topic,
                partition=moment.partition.partition,
                first=moment.offset if has_partition else NO_OFFSET,
                last=moment.end - 1 if has_partition else NO_OFFSET,
                kind=event.kind,
                words=event.words,
            )
        )
