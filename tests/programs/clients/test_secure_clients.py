"""Unmodified clients on secure listeners: TLS, SASL authentication and ACLs."""

import asyncio
import gc
import logging
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import aiokafka
import kafka
import pytest
from aiokafka.errors import KafkaError as AiokafkaError
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from kafka.errors import KafkaError as KafkaPythonError

from tests.support.clients.client_run import run_scenarios
from tests.support.clients.releases import RELEASES
from tests.support.clients.scenarios import EXPECTED
from tests.support.servers import dependencies
from tests.support.servers.skipping import skip_if_missing
from tests.support.sweeps import combinations, sample
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker
from tidings.testing.security import ClientSettings, Security

pytestmark = [
    pytest.mark.real,
    # After a failed login, clients leak their sockets until garbage collection.
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

TOPIC = "orders"

NON_PYTHON_CLIENTS = ["Java-4.4.0", "franz-go-1.22.6", "KafkaJS-2.2.4"]
"""Clients in other languages. kcat is omitted: like confluent-kafka, it uses librdkafka."""

BOOTSTRAP_TIMEOUTS_MS = [30_000]
"""A stack of bootstrap timeouts for kafka-python; the last one applies."""

SECURITY_CONFIGS = {
    "SSL": Security(protocol="SSL"),
    "PLAIN": Security(mechanism="PLAIN"),
    "SCRAM-SHA-256": Security(mechanism="SCRAM-SHA-256"),
    "SCRAM-SHA-512": Security(mechanism="SCRAM-SHA-512"),
    "OAUTHBEARER": Security(mechanism="OAUTHBEARER"),
    "without TLS": Security(protocol="SASL_PLAINTEXT"),
}


@pytest.fixture(scope="module", params=SECURITY_CONFIGS)
def secure_broker(request: pytest.FixtureRequest) -> Iterator[RunningBroker]:
    with broker(security=SECURITY_CONFIGS[request.param]) as running:
        yield running


def with_confluent_kafka(settings: ClientSettings) -> bytes | None:
    """Produce a record and read it back; return None if authentication fails."""
    auth_errors = []

    def on_error(error: KafkaError) -> None:
        if error.code() in (KafkaError._AUTHENTICATION, KafkaError._SSL):
            auth_errors.append(error)

    config = {**settings.confluent_kafka, "error_cb": on_error, "log_level": 0}
    producer = Producer(config)
    producer.produce(TOPIC, b"apples")
    while len(producer) and not auth_errors:
        producer.poll(0.1)
    if auth_errors:
        producer.purge()
        return None
    consumer = Consumer({**config, "group.id": "confluent", "auto.offset.reset": "earliest"})
    consumer.subscribe([TOPIC])
    try:
        (message,) = consumer.consume(1, timeout=30)
        return message.value()
    except KafkaException:
        return None
    finally:
        consumer.close()


def with_aiokafka(settings: ClientSettings) -> bytes | None:
    async def main() -> bytes | None:
        config = settings.aiokafka
        producer = aiokafka.AIOKafkaProducer(**config)
        try:
            await producer.start()
            await producer.send_and_wait(TOPIC, b"apples")
        except AiokafkaError:
            return None
        finally:
            await producer.stop()
        consumer = aiokafka.AIOKafkaConsumer(TOPIC, auto_offset_reset="earliest", **config)
        async with consumer:
            return (await consumer.getone()).value

    return asyncio.run(main())


def with_kafka_python(settings: ClientSettings) -> bytes | None:
    # kafka-python reports an authentication failure only after this timeout.
    config = {**settings.kafka_python, "bootstrap_timeout_ms": BOOTSTRAP_TIMEOUTS_MS[-1]}
    try:
        producer = kafka.KafkaProducer(**config)
        producer.send(TOPIC, b"apples").get(30)
        producer.close()
    except KafkaPythonError:
        return None
    consumer = kafka.KafkaConsumer(TOPIC, auto_offset_reset="earliest", **config)
    try:
        return next(consumer).value
    finally:
        consumer.close()


CLIENTS = [with_confluent_kafka, with_aiokafka, with_kafka_python]


def fails_to_connect(client: Client, settings: ClientSettings) -> bool:
    BOOTSTRAP_TIMEOUTS_MS.append(1000)
    try:
        return client(settings) is None
    finally:
        BOOTSTRAP_TIMEOUTS_MS.pop()
        gc.collect()


Client = Callable[[ClientSettings], bytes | None]


@pytest.mark.extended
@pytest.mark.parametrize("client", CLIENTS)
def test_client_authenticates_with_each_mechanism(
    secure_broker: RunningBroker, client: Client
) -> None:
    assert client(secure_broker.client("alice")) == b"apples"


@pytest.fixture(autouse=True)
def silence_client_logs(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL, "aiokafka")
    caplog.set_level(logging.CRITICAL, "kafka")


@pytest.mark.extended
@pytest.mark.parametrize("client", sample(CLIENTS[1:2], sweep=CLIENTS))
def test_wrong_credentials_fail_authentication(client: Client) -> None:
    with broker(security=Security(users={"alice": "secret"})) as secure_broker:
        assert fails_to_connect(client, secure_broker.client("alice", password="Secret"))
        assert fails_to_connect(client, secure_broker.client("bob", password="secret"))
        secure_broker.set_password("alice", "new")
        assert fails_to_connect(client, secure_broker.client("alice", password="secret"))
        assert client(secure_broker.client("alice")) == b"apples"


@pytest.mark.extended
@pytest.mark.parametrize("client", sample(CLIENTS[2:], sweep=CLIENTS))
def test_client_rejects_expired_broker_certificate(client: Client) -> None:
    with broker(security="SSL") as secure_broker:
        with secure_broker.expired_certificate():
            assert fails_to_connect(client, secure_broker.client())
        assert client(secure_broker.client()) == b"apples"


@pytest.mark.extended
@pytest.mark.parametrize("client", sample(CLIENTS[:1], sweep=CLIENTS))
def test_expired_oauth_token_fails_authentication(client: Client) -> None:
    with broker(security=Security(mechanism="OAUTHBEARER")) as secure_broker:
        with secure_broker.expired_tokens():
            assert fails_to_connect(client, secure_broker.client("alice"))
        assert client(secure_broker.client("alice")) == b"apples"


def produce_error(producer: Producer) -> str | None:
    """Produce a record; return the error name, or None on success."""
    errors: list[KafkaError | None] = []
    try:
        producer.produce(TOPIC, b"pears", on_delivery=lambda error, _: errors.append(error))
    except KafkaException as exception:
        # The client fails immediately if it has cached an authorization failure.
        return exception.args[0].name()
    producer.flush(30)
    (error,) = errors
    return None if error is None else error.name()


def test_revoked_permission_takes_effect_immediately() -> None:
    users = {"alice": "a", "bob": "b"}
    with broker(security=Security(users=users)) as secure_broker:
        alice, bob = (Producer(secure_broker.client(name).confluent_kafka) for name in users)
        assert produce_error(alice) is None
        secure_broker.deny("alice", "WRITE", topic=TOPIC)
        assert produce_error(alice) == "TOPIC_AUTHORIZATION_FAILED"
        assert produce_error(bob) is None
        secure_broker.allow("alice", "write", topic=TOPIC)
        # librdkafka caches the authorization failure, so use a new producer.
        alice = Producer(secure_broker.client("alice").confluent_kafka)
        assert produce_error(alice) is None


def test_regular_user_needs_acls_if_super_users_are_configured() -> None:
    security = Security(users={"admin": "x", "alice": "a"}, super_users=["admin"])
    with broker(security=security) as secure_broker:
        admin, alice = (
            Producer(secure_broker.client(name).confluent_kafka) for name in security.users
        )
        assert produce_error(admin) is None
        assert produce_error(alice) == "TOPIC_AUTHORIZATION_FAILED"
        secure_broker.allow("alice", "Write", topic="*")
        secure_broker.allow("alice", "IdempotentWrite")
        alice = Producer(secure_broker.client("alice").confluent_kafka)
        assert produce_error(alice) is None
        secure_broker.deny("alice", "WRITE", topic="*")
        assert produce_error(alice) == "TOPIC_AUTHORIZATION_FAILED"


@pytest.mark.extended
def test_java_tool_authenticates_with_properties_file(tmp_path: Path) -> None:
    with skip_if_missing():
        java = dependencies.java("-cp", f"{dependencies.kafka_jars()}/*")
    with broker(security="SSL") as secure_broker:
        secure_broker.create_topic(TOPIC)
        config = secure_broker.client("alice").properties
        file = tmp_path / "client.properties"
        file.write_text("\n".join(f"{name}={value}" for name, value in config.items()))
        process = subprocess.run(
            [
                *java,
                "org.apache.kafka.tools.TopicCommand",
                *("--bootstrap-server", secure_broker.bootstrap_servers),
                *("--command-config", str(file), "--list"),
            ],
            capture_output=True,
            text=True,
            check=False,
        )
        assert TOPIC in process.stdout.splitlines(), process.stderr


SCENARIOS = ("produce-none", "idempotent", "admin-topics")


@pytest.mark.extended
@pytest.mark.parametrize(
    ("client", "mechanism"),
    combinations(NON_PYTHON_CLIENTS, ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"]),
)
def test_non_python_client_passes_scenarios_over_sasl(client: str, mechanism: str) -> None:
    with skip_if_missing():
        command = RELEASES[client].command()
    with broker(security=Security(mechanism=mechanism), auto_create_topics=False) as secure_broker:
        address = secure_broker.bootstrap_servers
        results = run_scenarios(command, address, "news", SCENARIOS, secure_broker.client("alice"))
    supported = {name: result for name, result in results.items() if "unsupported" not in result}
    assert "produce-none" in supported
    assert supported == {name: {"scenario": name, "observed": EXPECTED[name]} for name in supported}
