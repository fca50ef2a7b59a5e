"""The broker of `run` and `trouble`: the settings of `serve`, with defaults for tests."""

import copy
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import cast

import click
from click.core import ParameterSource

import tidings
from tidings.cli.applications.usage import HttpUsage
from tidings.cli.broker.serve import serve, validated_settings, web_parts
from tidings.cli.broker.serve_output import prepare_files
from tidings.cli.settings.resolution import is_given, settings_of, variable_of
from tidings.cli.settings.security_builder import secret_files
from tidings.cli.settings.serve import FIELDS
from tidings.cli.settings.topics import declared_topics
from tidings.inputs.addresses import reachable_host, write_address
from tidings.inputs.config_type import InvalidConfig
from tidings.inputs.file_permissions import warn_of_readable
from tidings.inputs.paths import MEMORY_URL
from tidings.inputs.setting_keys import ResolvedValue
from tidings.kafka.configs.group_configs import GroupConfigRules
from tidings.kafka.serve import Ready
from tidings.kafka.server.listeners import Listening
from tidings.kafka.web.exposure import warn_of_open_listeners
from tidings.kafka.web.guard import WebAddress
from tidings.kafka.web.parts import WebPart
from tidings.services.registry import web_part as registry
from tidings.system import extras
from tidings.testing.broker_thread import Hosting
from tidings.testing.real_broker import TroubleThread
from tidings.testing.schema_registry import RegistryAddress
from tidings.trouble.environment import BROKER_VARIABLES, REGISTRY_VARIABLES, SPRING_REFERENCES

DEFAULTS = {
    "port": 0,
    "console_port": 0,
    "rest_proxy_port": 0,
    "schema_registry_port": 0,
    "tables_port": 0,
    "log_level": "error",
    "shutdown_timeout": 0,
    # Tests write records with old timestamps, and wait for consumers to fail.
    "retention_ms": -1,
    "group_session_timeout_min_ms": 1,
}
"""The defaults that differ from those of `serve`."""

STORAGE = ("data", "store", "order", "blobs")

_SHOWN = ("topic", "queue", "config", "port", "schema_registry_port", "partitions", "log_level")
"""The settings that the help lists."""


def broker_options(defaults: Mapping[str, object]) -> Iterator[click.Parameter]:
    """Yield the options of `serve`, with other defaults."""
    for setting in serve.params:
        option = copy.copy(cast("click.Option", setting))
        option.default = defaults.get(str(option.name), option.default)
        option.hidden = option.name not in _SHOWN
        yield option


def default_to_memory(context: click.Context, values: dict[str, object]) -> None:
    """Select memory, unless the command line or its config file names other storage.

    Raises:
        UsageError: A variable that was meant for `serve` would expose real data to tests.
    """
    for key in STORAGE:
        if context.get_parameter_source(key) is ParameterSource.ENVIRONMENT:
            raise click.UsageError(
                f"{variable_of(key)} in the environment would let the command change stored data. "
                f"Unset it, or confirm it with --{key}."
                + (" For a temporary broker, add --data memory:" if key == "data" else "")
            )
    if not any(is_given(context, key) for key in (*STORAGE, "memory")):
        values["memory"] = True


def lasting_option(context: click.Context, values: Mapping[str, object]) -> str:
    """Return an option that only a broker without resets can honor; empty if there is none."""
    keys = [key for key in (*STORAGE, "trouble", "metrics_port") if is_given(context, key)]
    keys = [key for key in keys if values[key] != MEMORY_URL]
    if not (values["memory"] or values["data"] == MEMORY_URL):
        keys.append("no_memory")
    return f"--{keys[0].replace('_', '-')}" if keys else ""


def registry_stand_ins(values: Mapping[str, object]) -> list[WebPart]:
    """Return a part that names the missing extra, if it is missing.

    Without it, the command would use whichever registry its variables named before.
    """
    lacks_registry = values["schema_registry"] and not extras.REGISTRY.is_installed()
    host = str(values["schema_registry_host"])
    return [registry.missing_registry_part(host)] if lacks_registry else []


def variables_for(
    listening: Sequence[Listening],
    parts: Mapping[str, WebAddress],
    more_names: Sequence[str],
    registry_names: Sequence[str],
) -> dict[str, str]:
    """Return the variables in which a command finds a broker and its schema registry."""
    listener = listening[0].advertised
    address = write_address(listener.host, listener.port)
    variables = dict.fromkeys((*BROKER_VARIABLES, "TIDINGS_BROKER", *more_names), address)
    if web := parts.get(registry.NAME):
        scheme = "https" if web.is_encrypted else "http"
        url = f"{scheme}://{write_address(reachable_host(web.host), web.port)}"
        variables |= dict.fromkeys(
            (*REGISTRY_VARIABLES, "TIDINGS_SCHEMA_REGISTRY", *registry_names), url
        )
    return SPRING_REFERENCES | variables


class TemporaryBroker:
    """The description of a broker in memory, which can be reset."""

    def __init__(self, context: click.Context, values: dict[str, object]) -> None:
        """Validate the values of `broker_options`.

        Raises:
            UsageError, InvalidRequest: A setting is invalid.
        """
        self.context = context
        self.values = values
        self.settings = validated_settings(context, values, None)
        self.host_names: Sequence[str] = ()
        """Further names under which clients reach the HTTP services."""
        self.has_three_nodes = False
        self.http_usage = HttpUsage()

    def fall_back_to(self, defaults: Mapping[str, ResolvedValue]) -> None:
        """Use values for the broker's settings that the user has not given, by key.

        Raises:
            UsageError: A value is invalid.
        """
        for setting in settings_of(self.context.command):
            if setting.key in defaults and not is_given(self.context, setting.key):
                place, text = defaults[setting.key]
                try:
                    value = setting.type_cast_value(self.context, text)
                except click.BadParameter as error:
                    error.param_hint = place
                    raise
                self.settings = replace(self.settings, **{FIELDS[setting.key]: value})

    def declare(self, topics: Mapping[str, int | None]) -> None:
        """Create topics with these partition counts at the start, and after each reset."""
        declared = declared_topics(topics)
        self.settings = replace(
            self.settings, declared_topics=(*declared, *self.settings.declared_topics)
        )

    def declare_group_configs(self, configs: Sequence[tuple[str, str, str]]) -> None:
        """Set these groups, names and values at the start, and after each reset.

        Raises:
            UsageError: A config is invalid.
        """
        by_group: dict[str, dict[str, str]] = {}
        for group, name, value in configs:
            by_group.setdefault(group, {})[name] = value
        rules = GroupConfigRules(self.settings)
        for group, own in by_group.items():
            try:
                rules.check(rules.parse(own))
            except InvalidConfig as error:
                raise click.UsageError(f"group {group}: {error}") from error
        self.settings = replace(self.settings, declared_group_configs=tuple(by_group.items()))

    @contextmanager
    def running(self, *, has_trouble: bool) -> Iterator[TroubleThread]:
        """Run the broker until the block ends. Trouble serves the schema registry itself.

        Raises:
            InvalidRequest: An address cannot be bound, or a service is not available.
        """
        settings, values = self.settings, self.values
        if settings.is_secure:
            from tidings.kafka.server.secure_listeners import check_security  # noqa: PLC0415 -- slow

            check_security(settings)
        warn_of_readable(secret_files(values, settings))
        address = next(
            (RegistryAddress(p.host, p.port, p.names) for p in self._parts() if _is_registry(p)),
            None,
        )

        def parts() -> list[WebPart]:
            return [part for part in self._parts() if not (has_trouble and _is_registry(part))]

        thread = TroubleThread(settings, None, Hosting(parts, address, "--port"))
        thread.trouble.has_three_nodes = self.has_three_nodes
        thread.start()
        try:
            addresses = dict(thread.parts)
            if has_trouble and address and (address.port or values["ready_file"]):
                port = thread.registry_port()
                addresses[registry.NAME] = WebAddress(address.host, port, is_encrypted=False)
            ready = Ready(tidings.__version__, thread.listening, None, addresses, None, thread.stop)
            prepare_files(cast("Path | None", values["ready_file"]), ready)
            warn_of_open_listeners(settings, thread.listening)
            yield thread
        finally:
            thread.stop()

    def _parts(self) -> list[WebPart]:
        parts = web_parts(self.context, self.values, self.settings)
        parts += registry_stand_ins(self.values)
        return self.http_usage.observe(
            part._replace(names=(*part.names, *self.host_names)) for part in parts
        )


def _is_registry(part: WebPart) -> bool:
    return part.name == registry.NAME and extras.REGISTRY.is_installed()
