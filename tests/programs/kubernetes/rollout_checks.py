"""The example manifests and the guide's commands, in a namespace that enforces "restricted"."""

import copy
import json
import os
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count
from typing import Any

import pytest
import yaml

from tests import ROOT
from tests.programs.image.docker import cluster_at, run
from tests.programs.kubernetes import node
from tests.programs.kubernetes.clients import java_clients
from tests.support.servers import databases
from tests.support.servers.hosts import Host

ROLLOUTS = int(os.environ.get("ROLLOUTS", "2"))

METADATA_AGE_S = 5

_numbers = count()


@dataclass(frozen=True)
class Namespace:
    """A namespace, and the store of its brokers."""

    name: str
    store: str

    @property
    def bootstrap(self) -> str:
        return f"tidings.{self.name}.svc:9092"

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        return run("kubectl", f"--namespace={self.name}", *arguments, stdin=stdin)

    def manifest(self, file: str) -> list[Any]:
        """Return an example with the values that a user fills in."""
        text = (ROOT / "examples" / file).read_text()
        text = text.replace("image: tidings", f"image: {node.IMAGE}")
        # Two cores must hold up to six brokers.
        text = text.replace("log.example", node.ADDRESS).replace("cpu: 500m", "cpu: 100m")
        secret, *others = yaml.safe_load_all(text)
        for name in ("ORDER", "BLOBS"):
            secret["stringData"][f"TIDINGS_SERVE_{name}"] = self.store
        return [secret, *others]

    def apply(self, objects: list[Any], workload: str = "statefulset") -> None:
        output = self.kubectl("apply", "--filename=-", stdin=yaml.safe_dump_all(objects))
        assert "Warning" not in output
        self.wait_for(workload)

    def wait_for(self, workload: str = "statefulset") -> None:
        sys.stdout.write(self.kubectl("rollout", "status", f"{workload}/tidings", "--timeout=350s"))

    def pods(self) -> list[Any]:
        return json.loads(self.kubectl("get", "pods", "--output=json"))["items"]

    def roll_out(self) -> None:
        """Replace every pod, and check that each got a new address and never crashed."""
        before = {pod["status"]["podIP"] for pod in self.pods()}
        self.kubectl("rollout", "restart", "statefulset/tidings")
        self.wait_for()
        statuses = [pod["status"] for pod in self.pods()]
        assert before.isdisjoint(status["podIP"] for status in statuses)
        assert [status["containerStatuses"][0]["restartCount"] for status in statuses] == [0] * 3

    def names(self, replicas: int = 3) -> list[str]:
        return [f"tidings-{n}.tidings-brokers.{self.name}.svc:9092" for n in range(replicas)]


@pytest.fixture
def namespace() -> Iterator[Namespace]:
    with databases.postgres(on=Host(node.ADDRESS)) as server:
        namespace = Namespace(f"check-{next(_numbers)}", databases.postgres_url(server.address))
        run("kubectl", "create", "namespace", namespace.name)
        levels = [f"pod-security.kubernetes.io/{mode}=restricted" for mode in ("enforce", "warn")]
        run("kubectl", "label", "namespace", namespace.name, *levels)
        yield namespace
        # pytest shows this for a check that failed.
        sys.stdout.write(namespace.kubectl("get", "events"))
        sys.stdout.write(
            namespace.kubectl("logs", "--selector=app=tidings", "--prefix", "--ignore-errors")
        )
        namespace.kubectl("delete", "statefulsets,deployments,services,pods", "--all")


def test_java_clients_survive_rollouts_and_scaling(namespace: Namespace) -> None:
    namespace.apply(namespace.manifest("kubernetes.yaml"))
    listing = namespace.kubectl(
        "exec", "tidings-0", "--", "kafka-broker-api-versions", "--bootstrap-server", "tidings:9092"
    )
    assert all(name in listing for name in namespace.names())
    with java_clients(namespace.bootstrap) as check:
        for _ in range(ROLLOUTS):
            namespace.roll_out()
            check()
        namespace.kubectl("scale", "statefulset/tidings", "--replicas=2")
        namespace.kubectl("wait", "--for=delete", "pod/tidings-2", "--timeout=120s")
        check()
    assert cluster_at(namespace.bootstrap)[0] == namespace.names(2)


def test_outside_clients_survive_a_rollout(namespace: Namespace) -> None:
    namespace.apply(namespace.manifest("kubernetes-outside.yaml"))
    addresses = [f"{node.ADDRESS}:{30090 + number}" for number in range(3)]
    with java_clients(",".join(addresses)) as check:
        namespace.roll_out()
        check()
    assert cluster_at(addresses[0])[0] == addresses
    assert cluster_at(namespace.bootstrap)[0] == namespace.names()


def test_clients_of_a_deployment_move_to_the_stateful_set(namespace: Namespace) -> None:
    *others, brokers = namespace.manifest("kubernetes.yaml")
    deployment = copy.deepcopy(brokers) | {"kind": "Deployment"}
    deployment["spec"] = {
        key: deployment["spec"][key] for key in ("replicas", "selector", "template")
    }
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    container["args"] = [word for word in container["args"] if "advertise" not in word]
    container["args"].append("--advertise=$(POD_IP):9092")
    namespace.apply([*others, deployment], "deployment")
    age = f"metadata.max.age.ms={METADATA_AGE_S * 1000}"
    with java_clients(namespace.bootstrap, age) as check:
        namespace.apply([*others, brokers])
        time.sleep(2 * METADATA_AGE_S)
        namespace.kubectl("delete", "deployment/tidings", "--cascade=foreground")
        check()
    assert cluster_at(namespace.bootstrap)[0] == namespace.names()
