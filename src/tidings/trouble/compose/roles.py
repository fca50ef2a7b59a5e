"""Infers the role of each service from its compose file."""

import re
from collections.abc import Mapping
from enum import StrEnum

from tidings.errors import InvalidRequest
from tidings.trouble.compose.databases import is_store
from tidings.trouble.compose.isolation import why_not_isolated
from tidings.trouble.compose.model import Definition, Model


class Role(StrEnum):
    """The values of `--role`."""

    SERVICE = "service"
    """A service under test, which trouble kills, stops, pauses and restarts."""
    DEPENDENCY = "dependency"
    """A server that starts each run in the same state, and that services reach through a relay."""
    JOB = "job"
    """Prepares something, and exits."""
    KAFKA = "kafka"
    ZOOKEEPER = "zookeeper"
    REGISTRY = "registry"
    OFF = "off"


REPLACED = (Role.KAFKA, Role.ZOOKEEPER, Role.REGISTRY)

STARTED = (None, Role.SERVICE, Role.DEPENDENCY, Role.JOB)

Roles = dict[str, Role | None]
"""The role of each service; None if only the service's behavior can show its role."""

_KAFKA_IMAGES = (
    *("kafka", "kafka-native", "cp-kafka", "cp-server", "cp-enterprise-kafka", "confluent-local"),
    *("redpanda", "kafka-kraft", "tidings"),
)
_CLIENT_IMAGES = ("kcat", "kafkacat", "cp-kcat", "cp-kafkacat")

_DASHBOARD_IMAGES = (
    *("kafka-ui", "kafdrop", "akhq", "kowl", "kouncil", "kafka-manager", "cmak", "kafka-magic"),
    *("kafka-topics-ui", "schema-registry-ui", "kafka-connect-ui", "debezium-ui", "zoonavigator"),
    *("cp-enterprise-control-center", "cp-enterprise-control-center-next-gen", "conduktor-console"),
    *("kafka-exporter", "kafka-lag-exporter", "kminion", "node-exporter", "cadvisor", "promtail"),
    *("pgadmin4", "pgweb", "adminer", "phpmyadmin", "mongo-express", "redisinsight"),
    *("redis-commander", "grafana", "prometheus", "kibana", "portainer", "portainer-ce"),
    *("grafana-oss", "grafana-enterprise", "alertmanager", "postgres-exporter", "redis_exporter"),
    *("mysqld-exporter", "mongodb_exporter", "cp-ksql-cli", "cp-ksqldb-cli", "ksqldb-cli"),
)
"""The images of dashboards and admin tools, which no service needs."""

_AGENT_IMAGE = re.compile(
    r"opentelemetry-collector|datadog|grafana/(?:alloy|agent)|(?:file|metric)beat|autoheal|dozzle"
)
"""Matches the images that watch other containers. Services work without them."""

_REDPANDA_CONSOLE = re.compile(r"(?:redpandadata|vectorized)/console\b")

_BROKER_WORD = re.compile(r"(?:kafka|broker)(?:[-_]?(?:broker|server))?[-_]?[0-9]*")
_BROKER_VARIABLE = re.compile(
    r"KAFKA_(?:CFG_)?(?:ADVERTISED_LISTENERS|ADVERTISED_HOST_NAME|LISTENERS|PROCESS_ROLES)"
)
_STARTS_BROKER = re.compile(
    r"kafka-server-start|start-kafka|docker/run\b|/run\.sh|(?:^|redpanda\s+)start\b|--kafka-addr"
    r"|(?:^|tidings\s+)serve\b"
)
_STARTS_CLIENT = re.compile(r"connect-(?:distributed|standalone|mirror)|kafka-mirror-maker")
_RUNS_SCRIPT = re.compile(r"^(?:\S*/)?(?:ba|a)?sh\s|^\S+\.sh\b")
_RUNS_APPLICATION = re.compile(r"kafka-run-class|\bjava\s")
USES_TOOL = re.compile(r"kafka-(?:topics|configs|acls|console|consumer)|\brpk\s+(?:-|topic)")
_WATCHES = re.compile("kafka-console-consumer")
IDLES = re.compile(r"tail -[fF] /dev/null|sleep (?:infinity|inf\b|[0-9]{4})|kafka-console-consumer")
"""Matches a command that keeps its container running when it has finished."""


def declared_roles(model: Model, chosen: Mapping[str, str]) -> Roles:
    """Return the roles that the user has chosen, or that follow from the file.

    Raises:
        InvalidRequest: A chosen service or role does not exist, or the file has no Kafka.
    """
    services = model.services
    awaited = {name for other in services.values() for name, ends in other.needs.items() if ends}
    roles = {
        name: _role_of(definition) or (Role.JOB if name in awaited else None)
        for name, definition in services.items()
    }
    for name, role in chosen.items():
        if name not in services:
            raise InvalidRequest(f"--role {name}: the services are {', '.join(services)}")
        if role not in tuple(Role):
            raise InvalidRequest(f"--role {name}={role}: the roles are {', '.join(Role)}")
        roles[name] = Role(role)
    if Role.KAFKA not in roles.values():
        raise InvalidRequest(
            "the compose file has no Kafka broker to replace. If one of its services is the "
            "broker, add --role NAME=kafka. If it is in another file, add --compose FILE. If "
            "it has a profile, set COMPOSE_PROFILES."
        )
    return roles


def _role_of(definition: Definition) -> Role | None:
    image, command = definition.image_name, definition.command
    is_dashboard = image in _DASHBOARD_IMAGES and "build" not in definition.spec
    is_dashboard |= bool(_REDPANDA_CONSOLE.search(definition.spec.get("image", "")))
    if is_dashboard or not definition.replica_count:
        return Role.OFF
    if image in ("zookeeper", "cp-zookeeper") or "zookeeper-server-start" in command:
        return Role.ZOOKEEPER
    if image in ("schema-registry", "cp-schema-registry") and not command:
        return Role.REGISTRY
    is_configured = any(map(_BROKER_VARIABLE.fullmatch, definition.environment))
    if "build" in definition.spec or not _BROKER_WORD.search(f"{definition.name} {image}"):
        # Services may share the broker's variables through an `env_file`.
        is_configured &= bool(_BROKER_WORD.fullmatch(definition.name))
    is_kafka_image = image in _KAFKA_IMAGES and "build" not in definition.spec
    if image in _CLIENT_IMAGES or (is_kafka_image and command):
        return _role_of_command(command, is_configured=is_configured)
    return Role.KAFKA if is_kafka_image or is_configured else None


def _role_of_command(command: str, *, is_configured: bool) -> Role | None:
    """Infer the role of a container with a Kafka image from its command; None if unclear."""
    if _STARTS_CLIENT.search(command):
        return Role.SERVICE
    is_tool = USES_TOOL.search(command)
    if _STARTS_BROKER.search(command) or (is_configured and not is_tool):
        return Role.KAFKA
    if USES_TOOL.search(_WATCHES.sub("", command)):
        return Role.JOB
    if IDLES.search(command):
        return Role.OFF
    # A script may sleep for longer than a survey watches it, before it creates the topics.
    is_script = _RUNS_SCRIPT.search(command) and not _RUNS_APPLICATION.search(command)
    return Role.JOB if is_script else None


def with_role(model: Model, roles: Roles, *wanted: Role | None) -> list[Definition]:
    """Return the services that have one of the wanted roles."""
    return [definition for name, definition in model.services.items() if roles[name] in wanted]


def seems_client(definition: Definition, model: Model, roles: Roles) -> bool:
    """Whether the compose file suggests that a service is a Kafka client.

    The service's behavior may not show that, since it may connect only when it gets a request.
    """
    # A database may share the variables of its clients through an `env_file`.
    return not is_store(definition, list(model.services.values())) and any(
        definition.names(broker) or (broker.name in definition.needs and "build" in definition.spec)
        for broker in with_role(model, roles, Role.KAFKA)
    )


def dispensable(model: Model, roles: Roles) -> dict[str, str]:
    """Return the services that can be left out, each with the reason why it cannot be isolated.

    A service can be left out if it cannot be isolated and the test does not need it.
    """
    started = with_role(model, roles, *STARTED)

    def is_needed(service: Definition) -> bool:
        if _AGENT_IMAGE.search(service.spec.get("image", "")):
            return False
        # The team's own code may have Kafka's address built in.
        may_be_tested = "build" in service.spec or seems_client(service, model, roles)
        may_be_tested |= any(roles.get(name) is Role.KAFKA for name in service.needs)
        return (
            may_be_tested
            or is_store(service, started)
            or any(other.names(service) for other in started)
        )

    return {
        service.name: problem
        for service in with_role(model, roles, None)
        if (problem := why_not_isolated(service, model)) and not is_needed(service)
    }
