"""Volumes, users, addresses and the lifetime of a container, and the example Compose files."""

import os

import pytest

from tests import ROOT
from tests.programs.image.docker import IMAGE, Project, cluster_at, consume, produce, run
from tidings.cli.settings.kafka.images import VOLUMES

ADDRESS = "127.0.0.1:9092"
BROKER = {"ports": [f"{ADDRESS}:9092"]}
HARDENED = {"read_only": True, "cap_drop": ["ALL"], "security_opt": ["no-new-privileges"]}


def check_record_survives_a_new_container(project):
    project.up()
    produce(ADDRESS, b"kept")
    project("stop")
    assert project.exit_status("kafka") == 0, "the broker did not exit cleanly on SIGTERM"
    project("down")
    project.up()
    assert consume(ADDRESS) == [b"kept"]


@pytest.mark.parametrize("volume", ["/data", *VOLUMES])
def test_volume_persists_data_with_read_only_root_filesystem(project, volume):
    project.write({"kafka": BROKER | HARDENED | {"volumes": [f"records:{volume}"]}})
    check_record_survives_a_new_container(project)


def test_existing_data_volume_is_preferred_to_a_new_empty_volume(project):
    project.write({"kafka": BROKER | {"volumes": ["records:/data"]}})
    project.up()
    produce(ADDRESS, b"kept")
    project("down")
    project.write({"kafka": BROKER | {"volumes": ["records:/data", "/bitnami"]}})
    project.up()
    assert consume(ADDRESS) == [b"kept"]


@pytest.fixture
def bind_mount(tmp_path):
    """Return a function that creates a bind mount accessible only to a given uid."""

    def mount(uid, target):
        folder = tmp_path / "bind"
        folder.mkdir()
        run_as_root(folder, f"chown {uid} /bind; chmod 700 /bind")
        return {"volumes": [f"{folder}:{target}"]}

    def run_as_root(folder, script):
        run("docker", "run", "--rm", "--user=0", f"-v{folder}:/bind", IMAGE, "sh", "-ec", script)

    yield mount
    run_as_root(tmp_path, f"chown -R {os.getuid()} /bind")


@pytest.mark.parametrize(
    ("uid", "target"), [(1000, "/var/lib/kafka/data"), (1001, "/bitnami"), (10001, "/data")]
)
def test_broker_runs_as_the_owner_of_a_bind_mount(project, bind_mount, uid, target):
    project.write({"kafka": BROKER | bind_mount(uid, target)})
    check_record_survives_a_new_container(project)
    assert project.shell("kafka", "grep ^Uid: /proc/1/status").split()[1:] == [str(uid)] * 4


@pytest.mark.parametrize(("uid", "options"), [(0, {}), (1234, {}), (1000, HARDENED)])
def test_bind_mount_permission_error_suggests_a_working_user(project, bind_mount, uid, options):
    service = BROKER | options | bind_mount(uid, "/kafka")
    project.write({"kafka": service})
    assert f'`user: "{uid}"`' in project("run", "--rm", "kafka", status=2)
    project.write({"kafka": service | {"user": str(uid)}})
    project.up()
    produce(ADDRESS, b"one")


def test_advertised_address_is_reachable_from_host_and_containers(project):
    script = """
        kafka-topics --bootstrap-server kafka:9092 --create --topic checks
        kafka-configs --bootstrap-server kafka:9092 --alter --topic checks \\
            --add-config retention.ms=-1
        echo inside | kafka-console-producer.sh --broker-list kafka:9092 --topic checks
        /opt/kafka/bin/kafka-console-consumer.sh --bootstrap-server kafka:9092 --topic checks \\
            --from-beginning --max-messages 1
    """
    init = {"entrypoint": ["/bin/sh", "-ec"], "command": [script], "profiles": ["init"]}
    project.write({"kafka": BROKER, "init": init})
    project.up()
    assert "inside\n" in project("run", "--rm", "init")
    assert cluster_at(ADDRESS) == (["localhost:9092"], {"checks": 1})
    assert consume(ADDRESS) == [b"inside"]


@pytest.mark.skipif(IMAGE != "tidings", reason="the examples use the image `tidings`")
@pytest.mark.parametrize(
    ("name", "ports", "service"),
    [("compose-single.yaml", [9092], "kafka"), ("compose.yaml", [9092, 9093, 9094], "broker-2")],
)
def test_example_compose_file_keeps_records_across_recreation(name, ports, service):
    project = Project(ROOT / "examples" / name)
    try:
        project.up()
        project.shell(service, f"cub kafka-ready -b {service}:19092 {len(ports)} 60")
        assert [int(address[-4:]) for address in cluster_at(ADDRESS)[0]] == ports
        produce(ADDRESS, b"kept")
        project("down")
        project.up()
        assert consume(f"127.0.0.1:{ports[-1]}") == [b"kept"]
        assert project.shell(service, f"tidings consume checks -b {service}:19092") == "kept\n"
    finally:
        project("down", "--volumes", "--timeout=0")
