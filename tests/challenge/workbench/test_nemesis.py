import asyncio

import pytest

from tests.support.challenge.in_process import FakeCluster, Log, make_network, make_settings
from tidings.challenge.workbench.cluster import NodeState
from tidings.challenge.workbench.nemesis import make_nemesis, run_nemesis
from tidings.challenge.workbench.schedule import PlannedFault
from tidings.challenge.workbench.settings import Fault
from tidings.testing.loop import run
from tidings.types import Json

SCHEDULE = [
    PlannedFault(1.0, 3.0, "first"),
    PlannedFault(4.0, 9.0, "second"),
    PlannedFault(20.0, 30.0, "third"),
]


class FakeNemesis:
    """A fake fault that records its calls and their times."""

    def __init__(self) -> None:
        self.calls: list[tuple[float, Json]] = []

    async def begin(self, target: Json) -> None:
        self.calls.append((asyncio.get_running_loop().time(), target))

    async def end(self) -> None:
        self.calls.append((asyncio.get_running_loop().time(), "end"))


def run_schedule(duration_s: float) -> list[tuple[float, Json]]:
    async def main() -> FakeNemesis:
        nemesis, finished = FakeNemesis(), asyncio.Event()
        started_s = asyncio.get_running_loop().time()
        async with asyncio.TaskGroup() as group:
            group.create_task(run_nemesis(nemesis, SCHEDULE, started_s, finished))
            await asyncio.sleep(duration_s)
            finished.set()
        return nemesis

    return run(main()).calls


def test_faults_follow_the_schedule() -> None:
    assert run_schedule(15.0) == [(1.0, "first"), (3.0, "end"), (4.0, "second"), (9.0, "end")]


def test_active_fault_is_healed_when_operations_end() -> None:
    assert run_schedule(5.0)[-2:] == [(4.0, "second"), (5.0, "end")]


def test_unstarted_fault_is_not_healed() -> None:
    assert run_schedule(0.5) == []


@pytest.mark.parametrize(
    ("fault", "target", "names"),
    [
        (Fault.PARTITION, {"n0": ["n1"]}, ("start-partition", "stop-partition")),
        (Fault.LOSS, 0.5, ("start-loss", "stop-loss")),
        (Fault.SLOW, 10.0, ("start-slow", "stop-slow")),
        (Fault.DUPLICATE, 1.0, ("start-duplicate", "stop-duplicate")),
        (Fault.KILL, ["n1"], ("kill", "start")),
        (Fault.PAUSE, ["n1"], ("pause", "resume")),
    ],
)
def test_nemesis_records_its_actions_and_their_targets(
    fault: Fault, target: Json, names: tuple[str, str]
) -> None:
    actions: list[tuple[str, Json]] = []

    async def main() -> None:
        network = make_network()
        cluster = FakeCluster(make_settings(node_count=2), network, lambda _: Log().handle)
        await cluster.start()
        nemesis = make_nemesis(
            fault,
            network=network,
            cluster=cluster,
            note=lambda f, value: actions.append((f, value)),
        )
        await nemesis.begin(target)
        await nemesis.end()
        assert cluster.in_state(NodeState.RUNNING) == ["n0", "n1"]

    run(main())
    assert [name for name, _ in actions] == list(names)
    assert actions[0][1] == target


def test_nemesis_skips_stopped_node() -> None:
    actions: list[tuple[str, Json]] = []

    async def main() -> None:
        network = make_network()
        cluster = FakeCluster(make_settings(node_count=3), network, lambda _: Log().handle)
        await cluster.start()
        await cluster.kill("n1")
        pause = make_nemesis(
            Fault.PAUSE, network=network, cluster=cluster, note=lambda f, v: actions.append((f, v))
        )
        await pause.begin(["n1", "n2"])
        assert cluster.states["n1"] is NodeState.DOWN

    run(main())
    assert actions == [("pause", ["n2"])]
