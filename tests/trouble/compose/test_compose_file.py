"""Tests for reading and isolating a compose file. `make image` runs such files on an engine."""

import json
import re
import socket
import time
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.support.cli.compose_files import COMPOSE_FILES
from tidings.cli.applications.compose import settings_of
from tidings.cli.applications.search_launcher import advice_on
from tidings.errors import InvalidRequest
from tidings.trouble.compose.databases import is_store, login_of, protocol_of
from tidings.trouble.compose.isolation import LABEL, Isolation
from tidings.trouble.compose.model import Model, write_document
from tidings.trouble.compose.replaced import describe_replaced
from tidings.trouble.compose.roles import Role, declared_roles, dispensable, seems_client
from tidings.trouble.compose.startup import SERVER_SILENCE_S, SILENCE_S, Startup, needs_of
from tidings.trouble.compose.survey import (
    Behavior,
    endless_writers,
    generators,
    observed_roles,
    roles_for_requests,
    unrelayed_stores,
)

KAFKA = {"image": "apache/kafka:4.1.0"}


def model_of(volumes=None, **services) -> Model:
    """Return a model, given services in the long syntax of `docker compose config`."""
    specs = {name: {"networks": {"default": None}, **spec} for name, spec in services.items()}
    return Model({"services": specs, "networks": {"default": {}}, "volumes": volumes or {}})


def tool(script: str) -> dict:
    return {"image": "confluentinc/cp-kafka:7.6.0", "command": ["sh", "-c", script]}


@pytest.mark.parametrize(
    ("spec", "role"),
    [
        ({"image": "docker.io/bitnami/kafka@sha256:00"}, Role.KAFKA),
        ({"image": "redpandadata/redpanda", "command": ["redpanda start", "--smp 1"]}, Role.KAFKA),
        (tool("/etc/confluent/docker/run & kafka-topics --create; wait"), Role.KAFKA),
        (tool("kafka-topics --create --topic orders"), Role.JOB),
        (tool("kafka-console-consumer --topic orders"), Role.OFF),
        (tool("kafka-topics --create --topic a; kafka-console-consumer --topic a"), Role.JOB),
        (tool("sleep 30; /scripts/setup"), Role.JOB),
        ({**KAFKA, "entrypoint": ["/scripts/topics.sh"]}, Role.JOB),
        ({**KAFKA, "command": ["/program", "kafka:9092"]}, None),
        ({**KAFKA, "command": ["bin/kafka-run-class.sh", "WordCount"]}, None),
        (tool("sleep 5; java -jar /billing.jar"), None),
        ({"image": "tidings", "command": ["serve", "--port=9093"]}, Role.KAFKA),
        (tool("sleep infinity"), Role.OFF),
        (tool("connect-distributed worker.properties"), Role.SERVICE),
        (tool("zookeeper-server-start.sh z.properties"), Role.ZOOKEEPER),
        ({"image": "localhost:5000/zookeeper"}, Role.ZOOKEEPER),
        ({"image": "confluentinc/cp-schema-registry"}, Role.REGISTRY),
        ({"image": "redpandadata/console"}, Role.OFF),
        ({"image": "shop/console"}, None),
        ({"image": "shop/billing", "deploy": {"replicas": 0}}, Role.OFF),
        ({"build": {}, "environment": {"KAFKA_LISTENERS": "from a shared env_file"}}, None),
    ],
)
def test_role_follows_from_image_and_command(spec, role):
    assert declared_roles(model_of(kafka=KAFKA, other=spec), {})["other"] == role


@pytest.mark.parametrize(
    ("chosen", "message"),
    [
        ({"x": "job"}, "services are kafka"),
        ({"kafka": "y"}, "roles are"),
        ({"kafka": "off"}, "no Kafka"),
    ],
)
def test_invalid_role_is_refused(chosen, message):
    with pytest.raises(InvalidRequest, match=message):
        declared_roles(model_of(kafka=KAFKA), chosen)


@pytest.mark.parametrize(
    ("value", "is_client"),
    [
        ("kafka:9092", True),
        ("a:1,broker:1", True),
        ("/opt/kafka/bin", False),
        ("my-kafka:1", False),
    ],
)
def test_service_with_the_address_of_kafka_is_its_client(value, is_client):
    model = model_of(kafka=KAFKA | {"container_name": "broker"}, app={"environment": {"A": value}})
    assert seems_client(model.services["app"], model, declared_roles(model, {})) is is_client


PLAINTEXT_FILES = [
    case
    for case in COMPOSE_FILES
    if not re.search("SSL|SASL", str(case.values[0].get("environment")).upper())
]


@pytest.mark.parametrize("case", PLAINTEXT_FILES)
def test_broker_of_a_public_file_is_replaced_at_its_ports(case):
    environment = case.get("environment") or {}
    model = model_of(**{case["service"]: {"image": case["image"], "environment": environment}})
    roles = declared_roles(model, {})
    replaced = describe_replaced(model, roles)
    assert set(case["expected"].get("listeners", ())) <= set(replaced.ports)
    topics = {topic.name: topic.partition_count for topic in settings_of(replaced)[1]}
    assert topics.items() >= case["expected"].get("topics", {}).items()


def test_clients_of_a_secure_listener_are_refused():
    listeners = {"KAFKA_LISTENERS": "PLAINTEXT://:9092,SASL_SSL://:9094,CONTROLLER://:9093"}

    def replaced(port):
        app = {"environment": {"BROKER": f"kafka:{port}"}}
        model = model_of(kafka=KAFKA | {"environment": listeners}, app=app)
        return describe_replaced(model, declared_roles(model, {}))

    assert list(replaced(9092).ports) == [9092]
    with pytest.raises(InvalidRequest, match="TLS or SASL"):
        replaced(9094)


def test_job_that_creates_topics_in_zookeeper_is_refused():
    model = model_of(kafka=KAFKA, init=tool("kafka-topics --zookeeper zk:2181 --create"))
    with pytest.raises(InvalidRequest, match="--role init=off and a --topic"):
        describe_replaced(model, declared_roles(model, {}))


def bind(source, target, **options) -> dict:
    return {"type": "bind", "source": str(source), "target": target, **options}


def isolated(tmp_path: Path, model: Model) -> tuple[Isolation, dict]:
    isolation = Isolation(model, list(model.services.values()), "ours", tmp_path / "ours")
    specs = {n: isolation.container(d, f"ours-{n}", "image") for n, d in model.services.items()}
    return isolation, specs


def test_isolated_project_shares_no_names_or_writable_paths(tmp_path):
    for name in ("app/config", "readable", "pgdata"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "link").symlink_to("app")
    volume = {"type": "volume", "source": "rows", "target": "/rows"}
    model = model_of(
        {"rows": {"external": True, "name": "theirs"}},
        app={
            "container_name": "theirs",
            "ports": [{"target": 80, "published": "8080"}],
            "labels": {"traefik.enable": "true"},
            "restart": "always",
            "networks": {"default": {"ipv4_address": "10.0.0.2"}},
            "extra_hosts": ["host.docker.internal=host-gateway"],
            "volumes": [bind(tmp_path / "link", "/app"), volume],
        },
        db={
            "volumes": [
                bind(tmp_path / "app/config", "/config", read_only=True),
                bind(tmp_path / "readable", "/readable", read_only=True),
                bind(tmp_path / "missing", "/missing", read_only=True),
                bind(tmp_path / "pgdata", "/var/lib/postgresql/data/"),
                volume,
            ]
        },
    )
    isolation, specs = isolated(tmp_path, model)
    app = specs["app"]
    assert (app["container_name"], app["labels"], app["extra_hosts"]) == (
        "ours-app",
        {LABEL: "ours"},
        ["host.docker.internal:127.0.0.1", "host.containers.internal:127.0.0.1"],
    )
    assert app["networks"] == {"ours-net-0": {"aliases": ["app", "theirs", "ours-0.invalid"]}}
    assert app.keys().isdisjoint({"ports", "restart"})
    sources = [mount["source"] for spec in specs.values() for mount in spec["volumes"]]
    assert [source.removeprefix(f"{tmp_path}/") for source in sources] == [
        *("ours/copies/0", "ours-vol-0"),
        *("ours/copies/0/config", "readable", "ours/copies/1", "ours-vol-1", "ours-vol-0"),
    ]
    assert len(isolation.notes) == 2


@pytest.mark.parametrize(
    "spec",
    [
        {"network_mode": "host"},
        {"network_mode": "container:theirs"},
        {"privileged": True},
        {"pid": "host"},
        {"volumes_from": ["container:theirs"]},
        {"external_links": ["theirs"]},
        {"setting_of_a_future_compose": 1},
        {"networks": {"default": {"ipv4_address": "10.0.0.2"}}, "command": ["10.0.0.2:80"]},
        {"environment": {"DB": "host.docker.internal:5432"}},
        {"extra_hosts": ["db=host-gateway"]},
        {"volumes": [bind("/var/run/docker.sock", "/s", read_only=True)]},
        {"volumes": [bind("/", "/host", read_only=True)]},
        {"volumes": [bind("server.sock", "/s", read_only=True)]},
    ],
    ids=json.dumps,
)
def test_service_that_cannot_be_isolated_is_refused(spec, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with socket.socket(socket.AF_UNIX) as server:
        server.bind("server.sock")
        with pytest.raises(InvalidRequest, match=r"app cannot be isolated.*--role app=off"):
            isolated(tmp_path, model_of(app=spec))


def test_background_job_advice_with_compose_suggests_wait_n():
    def advice(script):
        return advice_on(["bash", "-c", script], is_broker_local=True, has_compose_file=True)

    assert ("`wait -n`" in advice("a & b & wait"), advice("a & b & wait -n")) == (True, "")


def test_values_are_not_interpolated_again(tmp_path):
    write_document({"password": "pa$word"}, tmp_path / "file")
    assert (tmp_path / "file").read_text() == '{"password": "pa$$word"}'


@pytest.mark.parametrize(
    ("scheme", "protocol"),
    [("pgsql", "postgresql"), ("mysql2", "mysql"), ("valkey", "redis"), ("rediss", "")],
)
def test_database_is_recognized_by_any_plaintext_url_scheme(scheme, protocol):
    model = model_of(db={}, app={"environment": {"URL": f"{scheme}://db:7000/0"}})
    database, app = model.services.values()
    assert protocol_of(database, 7000, [app]) == protocol


def test_port_has_http_if_a_service_has_its_url():
    model = model_of(app={}, caller={"environment": {"URL": "http://app:8080/orders"}})
    app, caller = model.services.values()
    assert [protocol_of(app, port, [caller]) for port in (8080, 80)] == ["http", ""]


@pytest.mark.parametrize(
    ("has_commands", "expected"), [(False, ["generator", "with_port"]), (True, ["generator"])]
)
def test_generator_is_a_writer_without_any_source(has_commands, expected):
    writer = Behavior(has_connected=True, has_records=True)
    services = {
        "generator": ({}, writer),
        "with_port": ({}, writer._replace(ports=[80])),
        "api": ({}, writer._replace(ports=[80])),
        "caller": ({"command": ["curl", "http://api"]}, Behavior()),
        "outbox": ({"environment": {"DB_HOST": "db"}}, writer),
        "db": ({}, Behavior(ports=[5432])),
        "seed": ({}, writer._replace(has_exited=True)),
        "idle": ({}, Behavior(has_connected=True)),
        "consumer": ({"depends_on": {"generator": {}}}, writer._replace(has_fetched=True)),
    }
    model = model_of(kafka=KAFKA, **{name: spec for name, (spec, _) in services.items()})
    behaviors = {name: behavior for name, (_, behavior) in services.items()}
    roles = observed_roles(model, declared_roles(model, {}), behaviors)
    assert generators(model, roles, behaviors, has_commands=has_commands) == expected


@pytest.mark.parametrize(
    ("ports", "growing", "names"), [([], ["orders"], ["app"]), ([80], ["orders"], []), ([], [], [])]
)
def test_writer_that_keeps_filling_the_input_is_a_generator(ports, growing, names):
    behaviors = {"app": Behavior(ports, has_records=True)}
    assert endless_writers({"app": Role.SERVICE}, behaviors, lambda: growing) == names


def test_consumer_waits_for_servers_that_do_not_wait_for_it():
    model = model_of(consumer={}, api={}, gateway={"depends_on": {"consumer": {}}})
    roles = dict.fromkeys(model.services, Role.SERVICE)
    assert list(needs_of(model, roles, ["consumer"], ["api", "gateway"])["consumer"]) == ["api"]


@pytest.mark.parametrize(("chosen", "must_finish"), [({}, True), ({"setup": "service"}, False)])
def test_supposed_job_need_not_finish_once_it_is_named_a_service(chosen, must_finish):
    waiting = {"depends_on": {"setup": {"condition": "service_completed_successfully"}}}
    model = model_of(kafka=KAFKA, setup={}, api=waiting)
    assert needs_of(model, declared_roles(model, chosen))["api"] == {"setup": must_finish}


@pytest.mark.parametrize(
    ("spec", "ports", "role"),
    [
        ({"image": "postgres:17", "command": ["-c", "fsync=off"]}, [], Role.DEPENDENCY),
        ({"command": ["sh", "-c", "sleep 60; exec /opt/bin/mongod --port 1"]}, [], Role.DEPENDENCY),
        ({"build": {}, "hostname": "cache"}, [], Role.DEPENDENCY),
        ({"build": {}}, [9200], Role.DEPENDENCY),
        ({"build": {}, "command": ["wait-for", "postgres", "--", "app"]}, [8080], Role.SERVICE),
    ],
)
def test_database_with_the_variables_of_its_clients_is_a_dependency(spec, ports, role):
    shared = {"environment": {"BROKER": "kafka:9092", "CACHE": "redis://cache:7000"}}
    model = model_of(kafka=KAFKA, other=spec | shared)
    roles = observed_roles(model, declared_roles(model, {}), {"other": Behavior(ports)})
    assert roles["other"] == role


def test_job_with_a_database_image_is_not_treated_as_a_database():
    job = {"image": "postgres", "command": ["psql", "-U", "postgres", "-f", "schema.sql"]}
    assert not is_store(model_of(job=job).services["job"], ())


def test_only_services_that_nothing_needs_are_turned_off_instead_of_refused():
    unsafe = {"privileged": True}
    model = model_of(
        kafka=KAFKA,
        app={"environment": {"A": "kafka:9092", "B": "http://s3:1", "C": "agent:2"}, **unsafe},
        built={"build": {}, **unsafe},
        db={"image": "mysql", **unsafe},
        s3={"image": "localstack", **unsafe},
        agent={"image": "datadog/agent", **unsafe},
        proxy={"image": "traefik", **unsafe},
        chosen={"image": "traefik", **unsafe},
        harmless={"image": "traefik"},
    )
    roles = declared_roles(model, {"chosen": "dependency"})
    assert list(dispensable(model, roles)) == ["agent", "proxy"]


@pytest.mark.parametrize(
    ("protocol", "variables", "command", "login"),
    [
        ("redis", {"P": "a"}, 'sh -c redis-server --requirepass "${P}"', ("", "a")),
        ("redis", {"REDIS_ARGS": "--requirepass a"}, "", ("", "a")),
        ("mongodb", {}, "", ("", "")),
        ("mongodb", {"MONGODB_ROOT_PASSWORD": "a"}, "", ("root", "a")),
    ],
)
def test_login_follows_from_variables_and_command(protocol, variables, command, login):
    assert login_of(protocol, lambda name: variables.get(name, ""), command) == login


def test_own_server_with_a_database_handles_requests_without_kafka():
    services = {
        "db": {"build": {}},
        "api": {"build": {}, "environment": {"URL": "mysql://db/shop"}},
        "login": {"image": "keycloak", "depends_on": {"db": {}}},
        "payment-mock": {"build": {}},
        "lazy": {"depends_on": {"kafka": {}}, "ports": [{"target": 80, "published": "8080"}]},
    }
    behaviors = dict.fromkeys(services, Behavior([80])) | {"db": Behavior([3306])}
    roles = dict.fromkeys(services, Role.DEPENDENCY)
    model, roles = model_of(kafka=KAFKA, **services), roles | {"kafka": Role.KAFKA}
    changes = roles_for_requests(model, roles, behaviors, [("localhost", 8080)])
    assert changes == {"api": Role.SERVICE, "lazy": Role.SERVICE}


@pytest.mark.parametrize(
    ("connect_role", "names"),
    [(Role.SERVICE, ["clickhouse"]), (Role.DEPENDENCY, ["clickhouse", "search"])],
)
def test_store_written_without_a_relay_is_a_doubt(connect_role, names):
    reader = Behavior(has_fetched=True)
    behaviors = {"clickhouse": Behavior([8123]), "search": Behavior([9200]), "connect": reader}
    roles = {"clickhouse": Role.SERVICE, "search": Role.DEPENDENCY, "connect": connect_role}
    model = model_of(clickhouse={}, search={}, connect={})
    assert list(unrelayed_stores(model, roles, behaviors, ())) == names


@pytest.mark.parametrize(
    ("spec", "runs_java", "age_s", "is_ready"),
    [
        ({}, False, SILENCE_S, True),
        ({}, True, SILENCE_S, False),
        ({"ports": [{"target": 80}]}, False, SILENCE_S, False),
        ({}, True, SERVER_SILENCE_S, True),
        ({"image": "postgres"}, False, SERVER_SILENCE_S, False),
    ],
)
def test_silent_container_is_awaited_if_it_may_be_slow(spec, runs_java, age_s, is_ready):
    model = model_of(slow=spec)
    container = Mock(definition=model.services["slow"], runs_java=runs_java, start_count=1)
    container.configure_mock(wait=lambda _: None, listening_ports=list, is_healthy=lambda: True)
    container.started_s = time.perf_counter() - age_s - 1
    project = Mock(model=model, started=[container.definition], routes=Mock(clients=()))
    assert Startup(project, [container], {"slow": None}, Mock()).is_ready(container) is is_ready


def test_telemetry_collector_on_the_host_is_allowed(tmp_path):
    model = model_of(app={"environment": {"JAEGER": "host.docker.internal:6831"}})
    assert "host.docker.internal:127.0.0.1" in isolated(tmp_path, model)[1]["app"]["extra_hosts"]
