"""Public Compose files, with only the image changed."""

import socket

import pytest

from tests.programs.image.docker import cluster_at, consume, produce
from tests.support.cli.compose_files import COMPOSE_FILES, warned_settings

SUPPORTED = [param for param in COMPOSE_FILES if "listeners" in param.values[0]["expected"]]
UNSUPPORTED = [param for param in COMPOSE_FILES if param not in SUPPORTED]


def service_of(case, folder):
    """Return a case's original service definition, with its ports bound to loopback."""
    service = {
        "hostname": case.get("hostname", case["service"]),
        "environment": case["environment"],
        "ports": [f"127.0.0.1:{ports}" for ports in case.get("ports", [])],
        "volumes": [],
    }
    if "health_check" in case:
        service["healthcheck"] = {"test": case["health_check"], "interval": "3s"}
    if "needs" in case["expected"]:
        name, _, value = case["expected"]["needs"].partition(": ")
        service[name] = value
    for target, kind in case.get("volumes", {}).items():
        source = folder / kind  # Docker creates a missing folder, which then belongs to root.
        if kind == "socket":
            with socket.socket(socket.AF_UNIX) as stand_in:
                stand_in.bind(str(source))
        service["volumes"].append(f"{'records' if kind == 'volume' else source}:{target}")
    return service


@pytest.mark.parametrize("case", SUPPORTED)
def test_single_broker_compose_file_works_unchanged(project, tmp_path_factory, case):
    name, expected = case["service"], case["expected"]
    project.write({name: service_of(case, tmp_path_factory.mktemp("mounts"))})
    project.up()
    assert warned_settings(project("logs")) == sorted(expected.get("warnings", []))
    reachable = []
    for public, port in (map(int, ports.split(":")) for ports in case["ports"]):
        if port not in expected["listeners"] or is_bound_to_loopback(case, port):
            continue
        advertised = expected["listeners"][port] or f"localhost:{port}"
        assert cluster_at(f"127.0.0.1:{public}") == ([advertised], expected.get("topics", {}))
        if advertised in (f"localhost:{public}", f"127.0.0.1:{public}"):
            reachable.append(advertised)
    if reachable:
        produce(reachable[0], b"one")
        assert consume(reachable[0]) == [b"one"]
    else:
        # No listener is reachable from the host, so run the clients in the container.
        address = next(iter(expected["listeners"].values()))
        script = (
            f"tidings topics create checks -b {address}; echo one | tidings produce checks -b "
            f"{address}; tidings consume checks -b {address}"
        )
        assert project.shell(name, script).endswith("one\n")


def is_bound_to_loopback(case, port):
    return f"://localhost:{port}" in case["environment"].get("KAFKA_LISTENERS", "")


@pytest.mark.parametrize("case", UNSUPPORTED)
def test_unsupported_compose_file_causes_error_or_warning(project, tmp_path, case):
    name, expected = case["service"], case["expected"]
    idle = {"entrypoint": ["sleep", "infinity"], "healthcheck": {"disable": True}}
    siblings = dict.fromkeys(case.get("siblings", []), idle)
    project.write({name: service_of(case, tmp_path) | {"depends_on": list(siblings)}, **siblings})
    if "refused" in expected:
        project("up", "--detach")
        assert project.exit_status(name) == 2
        assert expected["refused"] in project("logs", name)
    else:
        project.up()
        assert warned_settings(project("logs", name)) == sorted(expected["warnings"])
