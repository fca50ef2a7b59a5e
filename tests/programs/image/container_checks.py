"""Volumes, users, addresses and the lifetime of a container, and the example Compose files."""

import contextlib
import json
import os
import re
import shutil
import socket
import tarfile
from http.client import HTTPConnection

import pytest

from tests import ROOT
from tests.programs.image.docker import IMAGE, TIMEOUT_S, Project, cluster_at, consume, produce, run
from tests.programs.image.run import IS_ISOLATED
from tidings.clock import SystemClock
from tidings.kafka_config.images import IMAGES, VOLUMES
from tidings.testing.authority import Authority

ADDRESS = "127.0.0.1:9092"
BROKER = {"ports": [f"{ADDRESS}:9092"]}
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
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


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"environment": {"KAFKA_LOG_DIRS": "/var/lib/kafka/data"}},
        {"working_dir": "/opt/kafka/bin"},
        HARDENED,
    ],
    ids=["plain", "log.dirs", "working_dir", "hardened"],
)
def test_replaced_container_keeps_records_without_a_mount(project, options):
    project.write({"kafka": BROKER | options})
    project.up()
    produce(ADDRESS, b"kept")
    project.up("--force-recreate")
    assert consume(ADDRESS) == [b"kept"]


def test_volume_that_is_mounted_later_replaces_the_anonymous_one(project):
    project.write({"kafka": BROKER})
    project.up()
    project.write({"kafka": BROKER | {"volumes": ["records:/var/lib/kafka/data"]}})
    check_record_survives_a_new_container(project)


@pytest.mark.parametrize("options", [{}, HARDENED], ids=["plain", "hardened"])
@pytest.mark.parametrize(
    "layout",
    [
        ("/data", ".", ""),
        ("/var/lib/kafka/data", ".", ""),
        ("/var/lib/kafka", ".", ""),
        ("/var/lib/kafka", "data", "/var/lib/kafka/data"),
        ("/bitnami", "kafka", ""),
    ],
)
def test_volume_of_a_released_image_opens(project, tmp_path, bind_mount, layout, options):
    volume, parent, log_dirs = layout
    with tarfile.open(ROOT / "tests/released/level_7.tar.xz") as archive:
        archive.extractall(tmp_path)
    (tmp_path / "bind" / parent).mkdir(parents=True)
    (tmp_path / "folder").rename(tmp_path / "bind" / parent / "tidings-data")
    service = bind_mount(10001, volume) | {"environment": {"KAFKA_LOG_DIRS": log_dirs}}
    project.write({"kafka": BROKER | options | service})
    project.up()
    assert cluster_at(ADDRESS)[1] == {"news": 8}
    produce(ADDRESS, b"new")
    assert project.shell("kafka", f"find {volume} ! -uid 10001") == ""


@pytest.fixture
def secrets(tmp_path, bind_mount):
    """Return a function that mounts a keystore and the files that go with it, for one user only."""

    def mount(uid, target):
        folder = tmp_path / "bind"
        folder.mkdir()
        authority = Authority(tmp_path, SystemClock())
        shutil.copy(authority.issue("broker", ["localhost"]), folder / "broker.pem")
        shutil.copy(authority.certificate, folder / "ca.pem")
        (folder / "jaas.conf").write_text(
            f'KafkaServer {{ {PLAIN} user_ann="secret"; }};\n'
            f'KafkaClient {{ {PLAIN} username="ann" password="secret"; }};\n'
        )
        (folder / "client.properties").write_text(
            f"security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nssl.truststore.location={target}/ca.pem"
        )
        variables = {
            "KAFKA_ADVERTISED_LISTENERS": "SASL_SSL://localhost:9092",
            "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN",
            "KAFKA_SSL_KEYSTORE_LOCATION": f"{target}/broker.pem",
            "KAFKA_OPTS": f"-Djava.security.auth.login.config={target}/jaas.conf",
        }
        return bind_mount(uid, target) | {"environment": variables}

    return mount


@pytest.mark.parametrize("uid", [1000, 1001, 10001])
def test_private_secrets_serve_a_broker_with_earlier_data_and_its_tools(project, secrets, uid):
    project.write({"kafka": BROKER})
    project.up()
    produce(ADDRESS, b"kept")
    project.write({"kafka": secrets(uid, "/etc/kafka/secrets")})
    project.up()
    tool = "kafka-topics --bootstrap-server :9092 --list"
    config = "--command-config /etc/kafka/secrets/client.properties"
    copies = project.shell("kafka", "ls /dev/shm")
    assert project.shell("kafka", f"{tool} {config}") == "checks\n"
    assert project.shell("kafka", "ls /dev/shm") == copies


def test_private_secrets_without_new_privileges_suggest_a_working_user(project, secrets):
    service = HARDENED | secrets(1000, "/etc/kafka/secrets")
    project.write({"kafka": service})
    assert '`user: "1000"`' in project("run", "--rm", "kafka", status=2)
    project.write({"kafka": service | {"user": "1000"}})
    project.up()


@pytest.mark.parametrize("user", ["", "appuser", "1001"])
def test_start_script_can_write_where_kafkas_images_allow_it(project, user):
    folders = " ".join(folder for image in IMAGES for folder in image.writable_folders)
    script = f"""
        for folder in {folders}; do touch $$folder/written; done
        sed -i 1d /etc/confluent/docker/configure; echo true >> /etc/confluent/docker/ensure
        . /etc/kafka/docker/configure
        exec /etc/kafka/docker/run KAFKA_CREATE_TOPICS=orders:2:1
    """
    project.write({"kafka": BROKER | {"user": user, "command": ["bash", "-ec", script]}})
    project.up()
    assert cluster_at(ADDRESS)[1] == {"orders": 2}
    project("stop")
    assert project.exit_status("kafka") == 0


def test_image_declares_what_the_docs_say():
    (image,) = json.loads(run("docker", "image", "inspect", IMAGE))
    config = image["Config"]
    assert (config["User"], config["WorkingDir"]) == ("10001", "/data")
    assert list(config["Volumes"]) == ["/data"]
    assert config.get("StopSignal") in (None, "", "SIGTERM")


def test_containers_for_tools_are_healthy(project):
    shared = {"environment": {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:9092"}}
    project.write(
        {
            "sleep": {"command": ["sleep", "infinity"]},
            "tail": {"entrypoint": ["tail", "-f", "/dev/null"], "init": True, **shared},
            "shell": {"entrypoint": ["/bin/sh"], "tty": True, **shared},
            "script": {"command": ["sh", "-c", "echo ready; sleep 1d; true"], **shared},
        }
    )
    project.up()


def test_container_whose_broker_failed_is_unhealthy(project):
    script = "/etc/confluent/docker/run; exec sleep infinity"
    impatient = {"start_period": "1s", "retries": 3}
    variables = {"KAFKA_LISTENERS": "nonsense"}
    service = {"command": ["sh", "-c", script], "environment": variables, "healthcheck": impatient}
    project.write({"kafka": service})
    assert "unhealthy" in project("up", "--wait", status=1)


@pytest.mark.parametrize("listener", ["", "PLAINTEXT://kafka:9092"])
def test_published_console_and_registry_are_reachable(project, listener):
    ports = ["127.0.0.1:8092:8092", "127.0.0.1:8081:8081"]
    project.write({"kafka": {"ports": ports, "environment": {"KAFKA_LISTENERS": listener}}})
    project.up()
    for port, path in ((8092, "/api/topics"), (8081, "/subjects")):
        with contextlib.closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as http:
            http.request("GET", path)
            assert http.getresponse().status == 200
    project.shell("kafka", "nc -z localhost 8081")


@pytest.mark.skipif(IS_ISOLATED not in os.environ, reason="it would use this machine's own network")
@pytest.mark.parametrize("host", ["127.0.0.1", "0.0.0.0"])
def test_host_network_serves_http_only_beside_kafka_and_leaves_other_ports(project, host):
    def listening():
        return {line.split()[3] for line in run("ss", "--no-header", "-ltn").splitlines()}

    before = listening()
    variables = {"KAFKA_LISTENERS": f"PLAINTEXT://{host}:9092", "TIDINGS_SERVE_REST_PROXY": "true"}
    project.write({"kafka": {"network_mode": "host", "environment": variables}})
    project.up()
    added = listening() - before
    assert {address.rpartition(":")[0] for address in added} == {host, "[::1]"}
    assert {f"{host}:8092", f"{host}:8082"} < added
    for port in (8081, 8181):
        socket.create_server(("127.0.0.1", port)).close()


def test_documented_compose_change_works(project):
    page = (ROOT / "docs/guides/containers.md").read_text()
    (change,) = re.findall(r"```diff\n(.*?)```", page, re.DOTALL)
    lines = [line[1:] for line in change.splitlines() if not line.startswith("-")]
    project.file.write_text("\n".join(lines).replace("image: tidings", f"image: {IMAGE}"))
    project.up()
    produce(ADDRESS, b"one")
    (command,) = re.findall(r"^docker compose (exec .*)", page, re.MULTILINE)
    assert project("exec", "-T", *command.split()[1:]) == "checks\n"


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
