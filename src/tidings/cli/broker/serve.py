"""`tidings serve`: the broker."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

import click
from click.core import ParameterSource

from tidings.cli.broker.serve_output import prepare_files, report_ready
from tidings.cli.logs import logs
from tidings.cli.settings.cluster import cluster_location
from tidings.cli.settings.console import console_part
from tidings.cli.settings.http_addresses import anonymous_access, http_defaults
from tidings.cli.settings.ignored_settings import check_ignored_settings
from tidings.cli.settings.listener_overrides import Serving, own_settings
from tidings.cli.settings.listeners import UNNAMED, ListenerAddresses, Protocols, named_listeners
from tidings.cli.settings.memory import fit_into_memory
from tidings.cli.settings.registry import chosen_registry, registry_parts
from tidings.cli.settings.resolution import PREFIX, is_given, origin, settings_of
from tidings.cli.settings.rest_proxy import rest_proxy_parts
from tidings.cli.settings.security import PER_LISTENER
from tidings.cli.settings.security_builder import (
    check_first_users,
    check_super_users,
    login_settings,
    secret_files,
    secured,
    tls_settings,
)
from tidings.cli.settings.serve import FIELDS, SERVE_SETTINGS
from tidings.cli.settings.sources import SOURCE_OPTIONS, kafka_translation
from tidings.cli.settings.tables import tables_parts
from tidings.cli.settings.topics import TopicCounts, declared_topics
from tidings.errors import Corrupt, InvalidRequest, TidingsError
from tidings.inputs.file_permissions import warn_of_readable
from tidings.inputs.paths import MEMORY_URL
from tidings.inputs.urls import check_password
from tidings.kafka import serve as broker
from tidings.kafka.configs.group_configs import SESSION_CONFIGS, defaults_of_groups
from tidings.kafka.settings import (
    CLUSTER_DEFAULTS,
    DECLARED_CONFIGS,
    SEPARATE_STORES_DEFAULTS,
    BrokerSettings,
)
from tidings.kafka.web.parts import WebPart
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.system.shell import shell_line

if TYPE_CHECKING:
    from tidings.deployment.location import ClusterLocation
    from tidings.trouble.planning.plan import Plan

_CONTEXT = {"auto_envvar_prefix": PREFIX, "show_default": True}


@click.command(cls=Serving, context_settings=_CONTEXT)
@click.pass_context
def serve(context: click.Context, /, *, config: Path | None, **values: object) -> None:
    """Run a broker until SIGTERM or Ctrl-C.

    A setting can be an option (--port 9093), an environment variable (TIDINGS_SERVE_PORT=9093) or a
    line in a TOML file (port = 9093), in that order of precedence. Sizes and durations accept units
    (64MiB, 7d, 500ms). --listener-name-NAME-ssl-… and -sasl-… override the TLS and SASL settings
    for one listener.
    """
    del config
    form, is_container = str(values["log_format"]), bool(values["kafka_environment"])
    run_broker(context, values, partial(report_ready, form, is_container=is_container))


def run_broker(
    context: click.Context,
    values: dict[str, object],
    on_ready: Callable[[broker.Ready], None],
    adapt_parts: Callable[[list[WebPart]], list[WebPart]] = lambda parts: parts,
    *,
    intercept: Callable[[broker.Interceptor | None], broker.Interceptor] | None = None,
) -> None:
    """Run the broker that the values of `serve`'s settings describe, until it is stopped.

    `intercept` wraps the interceptor that the settings select, if any.

    Raises:
        ClickException: A setting is invalid, or the broker failed.
    """

    def prepare(ready: broker.Ready) -> None:
        prepare_files(cast("Path | None", values["ready_file"]), ready)
        on_ready(ready)

    _check_passwords(values)
    location: ClusterLocation | Path | None = cluster_location(context, values)
    try:
        with logs(str(values["log_format"]), str(values["log_level"])):
            location = location or _data(context, values)
            settings = validated_settings(context, values, location)
            parts = adapt_parts(web_parts(context, values, settings))
            warn_of_readable(secret_files(values, settings))
            between = _trouble(values, location)
            if intercept is not None:
                between = intercept(between)
            broker.run(settings, location, on_ready=prepare, parts=parts, between=between)
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    except TidingsError as error:
        raise click.ClickException(str(error)) from error
    except BaseExceptionGroup as group:
        expected, unknown = group.split(TidingsError)
        if expected is None or unknown is not None:
            raise
        raise click.ClickException(
            f"The broker had to stop: {_reasons(expected, location)}"
        ) from group


def web_parts(
    context: click.Context, values: dict[str, object], settings: BrokerSettings
) -> list[WebPart]:
    """Return the HTTP services of a broker.

    Raises:
        InvalidRequest: A requested service is not available.
    """
    values = values | http_defaults(context, values, settings)
    registry = chosen_registry(context, values)
    parts = [
        *console_part(context, values, settings, registry),
        *registry_parts(context, values, registry),
        *rest_proxy_parts(values, registry),
        *tables_parts(context, values),
    ]
    return [part._replace(anonymous=anonymous_access(context, values)) for part in parts]


def _trouble(values: dict[str, object], location: object) -> broker.Interceptor | None:
    """Return the fault injector for --trouble, or None.

    Raises:
        UsageError: The broker belongs to a cluster.
    """
    plan = cast("Plan | None", values["trouble"])
    if plan is None:
        return None
    if not (location is None or isinstance(location, Path)):
        raise click.UsageError("--trouble works only with a single broker, not in a cluster.")
    # Imported late: few brokers use --trouble.
    from tidings.trouble.runs.continuous_mode import EndlessTrouble  # noqa: PLC0415

    return EndlessTrouble(plan)


def _check_passwords(values: dict[str, object]) -> None:
    """Validate the store URLs before an error message could reveal part of a password."""
    for key in ("order", "blobs", "store"):
        try:
            check_password(str(values[key] or ""), f"--{key}")
        except InvalidRequest as error:
            raise click.UsageError(str(error)) from error


def validated_settings(
    context: click.Context, values: dict[str, object], location: object
) -> BrokerSettings:
    """Return the validated settings of the broker."""
    settings = broker_settings(context, values | _main_listener(context, values))
    if _is_replaced(context, values, settings):
        settings = _without_unnamed(settings)
    if translation := kafka_translation(context):
        from tidings.kafka_config.startup import apply_translation  # noqa: PLC0415 -- rare

        settings = apply_translation(
            translation,
            settings,
            is_container=bool(values["kafka_environment"]),
            is_alone=location is None or isinstance(location, Path),
        )
    topics = declared_topics(cast("TopicCounts", values["topic"]))
    settings = replace(
        settings,
        declared_topics=(*topics, *settings.declared_topics),
        declared_queues=tuple(cast("TopicCounts", values["queue"]).items()),
    )
    check_first_users(settings)
    check_super_users(settings)
    check_ignored_settings(context, values, settings)
    return fit_into_memory(context, settings, is_in_memory=location is None)


def _reasons(group: BaseExceptionGroup[TidingsError], location: object) -> str:
    """Describe why the broker stopped, and suggest `tidings verify` for corrupt data."""
    reasons = list(_leaves(group))
    text = "; ".join(dict.fromkeys(str(reason) for reason in reasons))
    if not any(isinstance(reason, Corrupt) for reason in reasons):
        return text
    command = shell_line(["tidings", "verify", *[str(location)] * isinstance(location, Path)])
    return f"{text}. `{command}` shows what is damaged, and which records are lost."


def _leaves(
    error: TidingsError | BaseExceptionGroup[TidingsError],
) -> Iterator[TidingsError]:
    if isinstance(error, BaseExceptionGroup):
        for inner in error.exceptions:
            yield from _leaves(inner)
    else:
        yield error


serve.params[:] = [*SOURCE_OPTIONS, *SERVE_SETTINGS]


def _main_listener(context: click.Context, values: dict[str, object]) -> dict[str, object]:
    """Return the host and port of the unnamed listener, if --listen sets them.

    --host and --port override --listen if they come from a higher-precedence source.

    Raises:
        UsageError: --listen conflicts with a --host or --port from the same source.
    """
    endpoint = cast("ListenerAddresses", values["listen"]).get(UNNAMED)
    if endpoint is None:
        return {}
    by_key = {setting.key: setting for setting in settings_of(context.command)}
    source = _rank(context, "listen")
    overrides: dict[str, object] = {}
    for key, value in endpoint.address._asdict().items():
        if _rank(context, key) == source and values[key] != value:
            raise click.UsageError(
                f"{origin(context, by_key['listen'])} and {origin(context, by_key[key])} "
                "conflict. Remove one of them."
            )
        if _rank(context, key) > source:
            overrides[key] = value
    return overrides


def _is_replaced(
    context: click.Context, values: dict[str, object], settings: BrokerSettings
) -> bool:
    """Whether the named listeners replace the unnamed one, for example if one is secure.

    A user who configures encryption or logins does not expect an unsecured listener as well.
    """
    is_wanted = UNNAMED in cast("ListenerAddresses", values["listen"])
    is_wanted |= is_given(context, "port")
    translation = kafka_translation(context)
    if translation and "listen" in translation.settings:
        # A Kafka configuration lists all of its listeners.
        return not is_wanted and bool(settings.listeners)
    is_wanted |= is_given(context, "host")
    protocols = [item.protocol for item in settings.listeners]
    return not is_wanted and any(item is not SecurityProtocol.PLAINTEXT for item in protocols)


def _without_unnamed(settings: BrokerSettings) -> BrokerSettings:
    """Return the settings without the unnamed listener.

    Raises:
        UsageError: An advertised address could belong to several listeners.
    """
    listeners = settings.listeners
    if settings.advertised_host is not None:
        if len(listeners) > 1 or listeners[0].advertised_host is not None:
            raise click.UsageError(
                "--advertise has an address without a name, but all listeners are named. Use "
                f"--advertise {listeners[0].name}=HOST:PORT."
            )
        host, port = settings.advertised_host, settings.advertised_port
        listeners = (replace(listeners[0], advertised_host=host, advertised_port=port),)
    return replace(
        settings,
        advertised_host=None,
        advertised_port=None,
        listeners=listeners,
        has_unnamed_listener=False,
    )


_SOURCES = (ParameterSource.COMMANDLINE, ParameterSource.ENVIRONMENT, ParameterSource.DEFAULT_MAP)
"""The sources of settings, in order of precedence."""


def _rank(context: click.Context, key: str) -> int:
    source = context.get_parameter_source(key)
    return _SOURCES.index(source) if source in _SOURCES else len(_SOURCES)


def broker_settings(context: click.Context, values: dict[str, object]) -> BrokerSettings:
    """Build the broker's settings from the option values.

    Raises:
        UsageError: Two values contradict each other.
    """
    fields: dict[str, Any] = {field: values[key] for key, field in FIELDS.items()}
    fields["explicit_fields"] = frozenset(FIELDS[key] for key in FIELDS if is_given(context, key))
    if values["store"] or values["order"]:
        is_joint = values["blobs"] in (None, values["order"] or values["store"])
        defaults = CLUSTER_DEFAULTS | ({} if is_joint else SEPARATE_STORES_DEFAULTS)
        for key, default in defaults.items():
            if context.get_parameter_source(key) not in _SOURCES:
                fields[FIELDS[key]] = default
    advertised = cast("ListenerAddresses", values["advertise"])
    if UNNAMED in advertised:
        fields["advertised_host"], fields["advertised_port"] = advertised[UNNAMED].address
    listening = cast("ListenerAddresses", values["listen"])
    protocols = cast("Protocols", values["listener_security_protocol_map"])
    listeners = named_listeners(listening, advertised, protocols)
    own = own_settings(context, [listener.name for listener in listeners], PER_LISTENER)
    settings = replace(
        BrokerSettings(**fields),
        listeners=tuple(
            secured(context, listener, values, own.get(listener.name, {})) for listener in listeners
        ),
        tls=tls_settings(context, values, {}),
        login=login_settings(context, values, {}),
    )
    group_defaults = defaults_of_groups(settings)
    for session, heartbeat in SESSION_CONFIGS:
        if int(group_defaults[session]) <= int(group_defaults[heartbeat]):
            longer, shorter = (DECLARED_CONFIGS[f"group.{name}"] for name in (session, heartbeat))
            raise click.UsageError(
                f"{longer.field} must be greater than {shorter.field}, or members are removed "
                "between two heartbeats. Change one of them."
            )
    if settings.group_session_timeout_min_ms > settings.group_session_timeout_max_ms:
        raise click.UsageError(
            "group_session_timeout_min_ms is greater than group_session_timeout_max_ms, so no "
            "session timeout would be valid. Change one of them."
        )
    return settings


def _data(context: click.Context, values: dict[str, object]) -> Path | None:
    """Return the data folder, or None for memory."""
    data = values["data"]
    if data == MEMORY_URL:
        return None
    assert isinstance(data, Path), "guaranteed by the option's type"
    if not values["memory"]:
        translation = kafka_translation(context)
        if translation is None:
            return data
        from tidings.kafka_config import data_folder, file_owners  # noqa: PLC0415 -- rare

        if not is_given(context, "data"):
            is_container = bool(values["kafka_environment"])
            data = data_folder.data_folder(translation, data, is_container=is_container)
        file_owners.become_owner(data)
        return data
    by_key = {setting.key: setting for setting in settings_of(context.command)}
    if context.get_parameter_source("data") is not click.core.ParameterSource.DEFAULT:
        raise click.UsageError(
            f"{origin(context, by_key['memory'])} and {origin(context, by_key['data'])} conflict. "
            "Remove one of them, or add --no-memory."
        )
    return None
