"""Managing and enforcing ACLs with real clients and `tidings acls`."""

from collections.abc import Iterator

import pytest
from click.testing import CliRunner, Result
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)
from kafka import KafkaAdminClient
from kafka.admin import ACL, ACLFilter, ResourcePattern, ResourcePatternFilter
from kafka.admin import ACLOperation as Operation
from kafka.admin import ACLPermissionType as Permission
from kafka.admin import ACLResourcePatternType as Pattern
from kafka.admin import ResourceType as Kind

from tests.support.kafka.threaded_broker import Addresses, threaded_broker
from tidings.cli import main

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 60.0


@pytest.fixture(scope="module")
def shared_broker() -> Iterator[Addresses]:
    users = [("admin", "a"), ("alice", "b")]
    with threaded_broker(*users, super_users=("User:admin", "User:ANONYMOUS")) as addresses:
        yield addresses


@pytest.fixture
def broker(shared_broker: Addresses) -> Addresses:
    run_acls(shared_broker, "remove", "--all")
    return shared_broker


def client_config(broker: Addresses, name: str, password: str) -> dict[str, str]:
    return {
        "bootstrap.servers": broker.login,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-256",
        "sasl.username": name,
        "sasl.password": password,
    }


def run_acls(broker: Addresses, *arguments: str, status: int = 0) -> Result:
    result = CliRunner().invoke(main, ["acls", *arguments, "--broker", broker.open])
    assert result.exit_code == status, result.output
    return result


def error_code_of(action: object) -> int | None:
    """Call `action`; return the code of the KafkaException that it raises, or None."""
    try:
        action()
    except KafkaException as error:
        return error.args[0].code()
    return None


def test_acl_created_with_confluent_kafka_takes_effect(broker: Addresses) -> None:
    admin = AdminClient(client_config(broker, "admin", "a"))
    admin.create_topics([NewTopic("news", 1)])["news"].result(WAIT_TIMEOUT_S)
    alice = client_config(broker, "alice", "b")

    def produce() -> int | None:
        outcomes = []
        producer = Producer(alice)
        producer.produce("news", b"x", callback=lambda error, _: outcomes.append(error))
        producer.flush(WAIT_TIMEOUT_S)
        return outcomes[0] and outcomes[0].code()

    assert produce() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    binding = AclBinding(
        ResourceType.TOPIC,
        "ne",
        ResourcePatternType.PREFIXED,
        "User:alice",
        "*",
        AclOperation.WRITE,
        AclPermissionType.ALLOW,
    )
    admin.create_acls([binding])[binding].result(WAIT_TIMEOUT_S)
    assert produce() is None
    consumer = Consumer({**alice, "group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["news"])
    message = consumer.poll(WAIT_TIMEOUT_S)
    assert message.error().code() == KafkaError.GROUP_AUTHORIZATION_FAILED
    consumer.close()
    match_all = AclBindingFilter(
        ResourceType.ANY,
        None,
        ResourcePatternType.ANY,
        None,
        None,
        AclOperation.ANY,
        AclPermissionType.ANY,
    )
    assert admin.describe_acls(match_all).result(WAIT_TIMEOUT_S) == [binding]
    unauthorized = AdminClient(alice)
    # Use DeleteAcls, because confluent-kafka ignores DescribeAcls errors.
    denied = unauthorized.delete_acls([match_all])[match_all]
    assert (
        error_code_of(lambda: denied.result(WAIT_TIMEOUT_S))
        == KafkaError.CLUSTER_AUTHORIZATION_FAILED
    )
    assert admin.delete_acls([match_all])[match_all].result(WAIT_TIMEOUT_S) == [binding]


def test_kafka_python_creates_describes_and_deletes_acls(broker: Addresses) -> None:
    admin = KafkaAdminClient(bootstrap_servers=broker.open)
    acl = ACL("User:bob", "*", Operation.READ, Permission.ALLOW, ResourcePattern(Kind.GROUP, "g"))
    assert admin.create_acls([acl])["succeeded"] == [acl]
    any_resource = ResourcePatternFilter(Kind.ANY, None, Pattern.ANY)
    acl_filter = ACLFilter("User:bob", None, Operation.ANY, Permission.ANY, any_resource)
    described, _ = admin.describe_acls(acl_filter)
    assert described == [acl]
    admin.delete_acls([acl_filter])
    assert admin.describe_acls(acl_filter)[0] == []
    admin.close()


def test_acls_command_adds_lists_and_removes_acls(broker: Addresses) -> None:
    run_acls(
        broker,
        "add",
        "--principal",
        "user:alice",
        "--allow",
        "read,Describe_Configs",
        "--topic",
        "a",
    )
    run_acls(broker, "add", "--principal", "*", "--deny", "all", "--prefixed", "--group", "g")
    header = ["RESOURCE", "NAME", "PATTERN", "PRINCIPAL", "HOST", "PERMISSION", "OPERATION"]
    topics = [
        ["topic", "a", "literal", "User:alice", "*", "allow", "read"],
        ["topic", "a", "literal", "User:alice", "*", "allow", "describe-configs"],
    ]
    group = ["group", "g", "prefixed", "User:*", "*", "deny", "all"]
    assert parse_table(run_acls(broker, "list")) == [header, *topics, group]
    assert parse_table(run_acls(broker, "list", "--group", "gang")) == [header, group]
    assert parse_table(run_acls(broker, "list", "--principal", "alice")) == [header, *topics]
    assert parse_table(run_acls(broker, "remove", "--principal", "alice", "--topic", "a")) == [
        header,
        *topics,
    ]
    assert '"pattern":"prefixed"' in run_acls(broker, "list", "--json").output
    assert parse_table(run_acls(broker, "remove", "--all")) == [header, group]


def parse_table(result: Result) -> list[list[str]]:
    return [line.split() for line in result.output.splitlines()]


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (["add", "--principal", "a", "--allow", "read"], "Specify a resource"),
        (["add", "--principal", "a", "--topic", "t"], "Specify operations"),
        (
            ["add", "--principal", "a", "--topic", "t", "--allow", "eat"],
            "'eat' is not an operation",
        ),
        (["add", "--principal", "a", "--topic", "t", "--deny", "all", "--host", "h"], "not an IP"),
        (
            ["add", "--principal", "a", "--group", "g", "--allow", "write"],
            "write does not apply to a",
        ),
        (["remove"], "--principal or --all"),
        (["remove", "--all", "--topic", "t"], "--principal or --all"),
    ],
)
def test_acls_command_rejects_invalid_options(broker: Addresses, arguments, reason) -> None:
    assert reason in run_acls(broker, *arguments, status=2).output
