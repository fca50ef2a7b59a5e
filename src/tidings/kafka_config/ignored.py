"""Sorts the properties that have no effect: harmless ones are listed, and others get a warning."""

import re
from typing import NamedTuple

from tidings.inputs.config_type import Treatment
from tidings.inputs.setting_keys import key_of
from tidings.kafka.configs.broker_configs import BROKER_CONFIGS
from tidings.kafka_config.properties import Properties

_HARMLESS = re.compile(
    # The JVM, its logging, and the scripts of the images.
    r"opts$|^jmx_|log4j|^(version|home|debug|skip_kraft_storage_init|client_listener_name)$"
    # Controllers and ZooKeeper.
    r"|controller|^zookeeper_|kraft|^metadata_|^(process_roles|cluster_id|broker_id|node_id)$"
    r"|^broker_(heartbeat|session|id_generation)|^reserved_broker_max_id$"
    # Replication, and the topics in which Kafka keeps its own state.
    r"|inter_broker|^replica_|replication_factor$|_min_isr$|leader_|^controlled_shutdown"
    r"|^(offsets_topic|transaction_state_log|share_coordinator)_"
    # Threads and buffers.
    r"|_threads|_buffer_bytes$|^queued_max_|^log_flush_"
    # Every group protocol is available, and clients choose theirs.
    r"|^group_coordinator_rebalance_protocols$|^unstable_(api|feature)_versions_enable$"
    # Confluent's additions.
    r"|^confluent_(support|metrics|license|balancer|telemetry)|^rest_bootstrap_servers$"
    # `reject_unused` has found that these protect no listener.
    r"|(^|_)(ssl|tls|sasl)_|^java_security_auth"
)

_HARMLESS_VALUES = {
    "log_cleaner_enable": "true",
    "group_share_enable": "true",
    "host_name": "0.0.0.0",  # noqa: S104 -- not bound here
    **{key_of(name): config.default for name, config in BROKER_CONFIGS.items()},
}
"""The values that describe what Tidings does anyway."""

_WITHOUT_EFFECT = {
    key_of(name)
    for name, config in BROKER_CONFIGS.items()
    if config.treatment is Treatment.ACCEPTED
}

_ADVICE = {
    "advertised_port": "Set KAFKA_ADVERTISED_LISTENERS",
    "allow_everyone_if_no_acl_found": "As in Kafka, ACLs need authorizer.class.name",
    "super_users": "As in Kafka, ACLs need authorizer.class.name",
    "broker_id_command": "Set KAFKA_BROKER_ID",
    "custom_init_script": "Run the script in the container's command",
    "default_user": "Set KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS",
    "hostname_command": "Set KAFKA_ADVERTISED_LISTENERS",
    "port_command": "Set KAFKA_ADVERTISED_LISTENERS",
    "rack_command": "Set KAFKA_BROKER_RACK",
    "java_agent": "For Prometheus metrics, set TIDINGS_SERVE_METRICS_PORT",
    "metric_reporters": "For Prometheus metrics, set TIDINGS_SERVE_METRICS_PORT",
    "init_scripts": "Run the scripts in the container's command",
    "docker_socket": "If Docker publishes another port than Kafka's, set KAFKA_ADVERTISED_PORT",
}


class Ignored(NamedTuple):
    """The properties that have no effect. Values are left out, because they may be secret."""

    harmless: list[str]
    """The sources of the properties that concern only Kafka's internals."""
    warnings: list[str]
    """A message for each property that might have changed what clients see."""


def sort_unused(properties: Properties) -> Ignored:
    """Sort the unused properties. An unknown one gets a warning."""
    ignored = Ignored([], [])
    for key, (value, source) in properties.unused():
        if (
            _HARMLESS.search(key)
            or key in _WITHOUT_EFFECT
            or _HARMLESS_VALUES.get(key) == value.lower()
        ):
            ignored.harmless.append(source)
        else:
            advice = _ADVICE.get(key, "Check whether your clients rely on it")
            ignored.warnings.append(f"{source} has no effect. {advice}")
    return ignored
