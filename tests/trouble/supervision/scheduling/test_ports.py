"""Each instance of a service gets a port of its own in place of a fixed port."""

from pathlib import Path

import pytest

from tests.support.servers.ports import free_port
from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.table_service import SERVICE, run_trouble, shorten_runs
from tests.trouble.supervision.guards.test_unnamed_stores import needs_fence
from tidings.system.fence import Binding, OtherPort, Server
from tidings.trouble.cluster.moments import At
from tidings.trouble.supervision import feeder, phases
from tidings.trouble.supervision.scheduling.ports import InstancePorts, PortPool


def test_first_instance_keeps_a_port_and_each_other_reaches_its_own() -> None:
    ports, health = InstancePorts(PortPool()), Binding(8080, is_tcp=True)
    first, second, third = (ports.replacement(health, instance) for instance in (1, 0, 2))
    assert (first, len({second, third, None, OtherPort(8080)})) == (None, 4)
    assert [ports.replacement(health, instance) for instance in (0, 1)] == [second, None]
    calls = (
        (Server("127.0.0.1", 8080), 0),
        (Server("127.0.0.1", 8080), 3),
        (Server("192.0.2.1", 8080), 0),
    )
    assert [ports.replacement(*call) for call in calls] == [second, None, None]
    assert [ports.replacement(Binding(0, is_tcp=True), n) for n in range(2)] == [None, None]


@pytest.mark.extended
@pytest.mark.real
@needs_fence
def test_instances_with_a_health_port_pass_or_get_advice(monkeypatch, tmp_path: Path) -> None:
    shorten_runs(monkeypatch, tmp_path)
    monkeypatch.setattr(phases, "SETTLE_S", 0)
    monkeypatch.setattr(feeder, "PACE_S", 0)
    address = "127.0.0.1", free_port()
    health = (
        f"import socket; health = socket.create_server({address}); health.settimeout(60)\n"
        f"socket.create_connection({address}); health.accept()\n"
    )
    monkeypatch.setattr("tests.support.trouble.table_service.SERVICE", health + SERVICE)
    options, step = ("--instances=2", "--seed=1"), "send(order); commit(order)"
    with forced(kind_named("killed application", "before", At.COMMIT)):
        fenced = run_trouble(*options, step=step)
        unfenced = run_trouble(*options, "--no-fence", "--idle-timeout=2", step=step)
    assert fenced.exit_code == 0, fenced.output
    assert (unfenced.exit_code, "TROUBLE_INSTANCE" in unfenced.output) == (2, True), unfenced.output
