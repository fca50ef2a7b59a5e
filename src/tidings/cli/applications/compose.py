"""Applies the options of --compose, and gives our broker the settings of the file's Kafka."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from tidings.cli.applications.temporary_broker import TemporaryBroker
from tidings.cli.output import say, say_text
from tidings.cli.settings.serve import FIELDS
from tidings.errors import InvalidRequest
from tidings.inputs.addresses import reachable_host
from tidings.inputs.setting_keys import ResolvedValue
from tidings.kafka.settings import DeclaredTopic, ListenerSettings
from tidings.kafka_config.environment import add_variables
from tidings.kafka_config.properties import Properties
from tidings.kafka_config.topics import translate_topics
from tidings.kafka_config.translation import translate_configs
from tidings.system import extras
from tidings.trouble.compose.engine import EngineError
from tidings.trouble.compose.gateway import HOST
from tidings.trouble.compose.replaced import Replaced
from tidings.trouble.compose.system import ComposeSystem

LISTENER = "CONTAINERS"
"""The broker's listener for the containers that get no trouble."""

_APPLIED = ("auto_create", "partitions", "topic_defaults")
"""The settings that are taken from the file. Others suit a deployment rather than a test."""


@contextmanager
def opened_compose(
    files: Sequence[Path], roles: Sequence[str], broker: TemporaryBroker, *, builds: bool
) -> Iterator[ComposeSystem]:
    """Provide the services of compose files. `roles` are the values of --role.

    Raises:
        InvalidRequest, UsageError: A file is invalid, or needs what Tidings does not support.
    """
    try:
        chosen = dict(choice.partition("=")[::2] for choice in roles)
        system = ComposeSystem(files, chosen, partial(say, err=True))
        _configure(broker, system)
        with system.opened(builds=builds):
            yield system
    except EngineError as error:
        if error.output:  # An error message has only one line.
            say_text(error.output, keep="\n\t", err=True)
        raise


def settings_of(replaced: Replaced) -> tuple[Mapping[str, ResolvedValue], list[DeclaredTopic]]:
    """Return the settings and the topics of the brokers in a file."""
    properties = Properties()
    for broker in replaced.brokers:
        add_variables(properties, broker.environment)
    topics = [topic._replace(replication_factor=1) for topic in translate_topics(properties)]
    configs = translate_configs(properties, FIELDS)
    return {key: value for key, value in configs.items() if key in _APPLIED}, topics


def _configure(broker: TemporaryBroker, system: ComposeSystem) -> None:
    replaced = system.replaced
    defaults, topics = settings_of(replaced)
    broker.fall_back_to(defaults)
    settings = broker.settings
    if settings.is_secure:
        raise InvalidRequest("--compose does not support a broker with TLS or SASL")
    if system.needs_registry:
        extras.REGISTRY.require("Replacing the schema registry")
    if broker.values["schema_registry"] and extras.REGISTRY.is_installed():
        system.registry_host = reachable_host(str(broker.values["schema_registry_host"]))
    broker.host_names = replaced.host_names
    broker.settings = replace(
        settings,
        listeners=(*settings.listeners, ListenerSettings(LISTENER, HOST, 0, replaced.host)),
        declared_topics=(*settings.declared_topics, *topics),
    )
