"""`tidings serve`: the broker."""

import json
import logging
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

import click
from click.core import ParameterSource

from tidings.cli.logs import logs, say_line
from tidings.cli.output import say
from tidings.cli.settings.cluster import cluster_place
from tidings.cli.settings.console import console_part
from tidings.cli.settings.listeners import UNNAMED, Places, Protocols, named_listeners
from tidings.cli.settings.reading import PREFIX, is_given, origin, settings_of
from tidings.cli.settings.registry import chosen_registry, registry_parts
from tidings.cli.settings.rest_proxy import rest_proxy_parts
from tidings.cli.settings.securing import (
    check_first_users,
    check_super_users,
    login_settings,
    secret_files,
    secured,
    tls_settings,
)
from tidings.cli.settings.security import PER_LISTENER
from tidings.cli.settings.serve import FIELDS, SERVE_SETTINGS
from tidings.cli.settings.single_listeners import Serving, own_settings
from tidings.cli.settings.sources import SOURCE_OPTIONS, kafka_translation
from tidings.cli.settings.tables import tables_parts
from tidings.errors import Corrupt, InvalidRequest, TidingsError
from tidings.inputs.addresses import write_address
from tidings.inputs.paths import MEMORY_URL
from tidings.inputs.private import make_private, warn_of_readable
from tidings.inputs.urls import check_password
from tidings.kafka import serve as broker
from tidings.kafka.configs.group_configs import SESSION_CONFIGS, defaults_of_groups, field_of
from tidings.kafka.known_brokers import Address, Listener
from tidings.kafka.server.listening import Listening
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.web.guard import WebAddress
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.types import Json

if TYPE_CHECKING:
    from tidings.testing.trouble.plan import Plan

logger = logging.getLogger(__name__)

_CONTEXT = {"auto_envvar_prefix": PREFIX, "show_default": True}


@click.command(cls=Serving, context_settings=_CONTEXT)
@click.pass_context
def serve(context: click.Context, /, *, config: Path | None, **values: object) -> None:
    """Run a broker for Kafka clients until SIGTERM or Ctrl-C.

    Each setting can be an option (--port 9093), an environment variable (TIDINGS_SERVE_PORT=9093)
    or a line in a TOML file (port = 9093); the first of these wins. Sizes may have a unit (64MiB),
    durations as well (7d, 12h, 500ms). --listener-name-NAME-ssl-… and -sasl-… override the settings
    of TLS and logins for one listener.
    """
    del config
    _check_passwords(values)
    place = cluster_place(context, values) or _data(context, values)
    settings = broker_settings(context, values | _main_listener(context, values))
    if _is_replaced(context, values, settings):
        settings = _without_unnamed(settings)
    _check_single_broker(context, place)
    check_first_users(settings)
    check_super_users(settings)
    form = str(values["log_format"])
    try:
        with logs(form, str(values["log_level"])):
            if (translation := kafka_translation(context)) and translation.ignored:
                logger.info("ignored Kafka settings: %s", ", ".join(translation.ignored))
            registry = chosen_registry(context, values)
            parts = [
                *console_part(context, values, settings, registry),
                *registry_parts(context, values, registry),
                *rest_proxy_parts(values, registry),
                *tables_parts(context, values),
            ]
            warn_of_readable(secret_files(values, settings))
            say_ready = partial(_begin, _SAY_READY[form], cast("Path | None", values["ready_file"]))
            between = _trouble(values, place)
            broker.run(settings, place, say_ready=say_ready, parts=parts, between=between)
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    except TidingsError as error:
        raise click.ClickException(str(error)) from error
    except BaseExceptionGroup as group:
        known, unknown = group.split(TidingsError)
        if known is None or unknown is not None:
            raise
        raise click.ClickException(f"The broker had to stop: {_reasons(known, place)}") from group


def _trouble(values: dict[str, object], place: object) -> broker.Between | None:
    """Return the trouble of --trouble, if it is wanted.

    Raises:
        UsageError: The broker is one of several.
    """
    plan = cast("Plan | None", values["trouble"])
    if plan is None:
        return None
    if not (place is None or isinstance(place, Path)):
        raise click.UsageError("--trouble is for a broker that is alone.")
    # Imported late: hardly any broker has trouble.
    from tidings.testing.trouble.serving import EndlessTrouble  # noqa: PLC0415

    return EndlessTrouble(plan)


def _check_passwords(values: dict[str, object]) -> None:
    """Check the URLs of stores before a message can show a part of them."""
    for key in ("order", "blobs", "store"):
        try:
            check_password(str(values[key] or ""), f"--{key}")
        except InvalidRequest as error:
            raise click.UsageError(str(error)) from error


def _check_single_broker(context: click.Context, place: object) -> None:
    """Reject the configuration of a Kafka cluster if the broker has no shared stores.

    Its brokers would otherwise start as unrelated logs under one list of bootstrap servers.
    """
    translation = kafka_translation(context)
    if translation and translation.cluster_hint and (place is None or isinstance(place, Path)):
        raise translation.cluster_hint.error(
            "this describes a cluster, and Tidings brokers form one only through shared stores. "
            "Give all of them the same --store (TIDINGS_SERVE_STORE), or remove this setting and "
            "run a single broker."
        )


def _begin(
    say_ready: Callable[[broker.Ready], None], ready_file: Path | None, ready: broker.Ready
) -> None:
    """Make the data folder private, now that it is known to be one, and report the addresses."""
    if isinstance(ready.place, Path):
        make_private(ready.place)
    if ready_file is not None:
        _write_ready_file(ready_file, ready)
    say_ready(ready)


def _write_ready_file(file: Path, ready: broker.Ready) -> None:
    """Write the file under another name first, so that a reader never sees a part of it."""
    document = {"listeners": [_describe(listening) for listening in ready.listening]}
    try:
        partial_file = file.with_name(f"{file.name}.partial")
        partial_file.write_text(json.dumps(document) + "\n", encoding="utf-8")
        partial_file.replace(file)
    except OSError as error:
        # The broker is already serving, and whoever waits for the file times out.
        logger.warning("cannot write --ready-file %s: %s", file, error.strerror)


def _describe(listening: Listening) -> Json:
    return {
        "name": listening.told.name,
        "address": _text(listening.address),
        "advertised": _text(listening.told),
        "protocol": listening.settings.protocol.value,
    }


def _reasons(group: BaseExceptionGroup[TidingsError], place: object) -> str:
    """Return why the broker stopped, and a command that shows more."""
    reasons = list(_leaves(group))
    text = "; ".join(dict.fromkeys(str(each) for each in reasons))
    if not isinstance(place, Path) or not any(isinstance(each, Corrupt) for each in reasons):
        return text
    return f"{text}. `tidings verify {place}` shows what is damaged, and which records are lost."


def _leaves(
    error: TidingsError | BaseExceptionGroup[TidingsError],
) -> Iterator[TidingsError]:
    if isinstance(error, BaseExceptionGroup):
        for each in error.exceptions:
            yield from _leaves(each)
    else:
        yield error


serve.params[:] = [*SOURCE_OPTIONS, *SERVE_SETTINGS]


def _say_ready_in_text(ready: broker.Ready) -> None:
    say(_welcome(ready))
    if ready.metrics is not None:
        say(f"Metrics are at {_url(ready.metrics)}/metrics")
    for name, address in ready.parts.items():
        say(f"The {name} is at {_url(address)}")


def _say_ready_in_json(ready: broker.Ready) -> None:
    main = ready.listening[0]
    fields: dict[str, Json] = {
        "version": ready.version,
        "address": _text(main.address),
        "advertised": _text(main.told),
        "listeners": [_describe(listening) for listening in ready.listening if listening.told.name],
        "metrics": None if ready.metrics is None else f"{_url(ready.metrics)}/metrics",
        **{name.lower().replace(" ", "_"): _url(address) for name, address in ready.parts.items()},
        "data": None,
        "stores": None,
    }
    match ready.place:
        case Path():
            fields["data"] = str(ready.place.absolute())
        case None:
            pass
        case stores:
            fields["stores"] = str(stores)
    say_line(_welcome(ready), fields)


_SAY_READY = {"text": _say_ready_in_text, "json": _say_ready_in_json}


def _welcome(ready: broker.Ready) -> str:
    match ready.place:
        case None:
            place = "memory, and lost when it stops"
        case Path():
            place = str(ready.place.absolute())
        case stores:
            place = str(stores)
    told = "".join(f"{_listener(each)}; " for each in ready.listening)
    return f"Tidings {ready.version} listens {told}all data is in {place}"


def _listener(listening: Listening) -> str:
    name, where, told = listening.told.name, _text(listening.address), _text(listening.told)
    text = f"as {name} on {where}" if name else f"on {where}"
    return text if told == where else f"{text}; clients {'there ' if name else ''}connect to {told}"


def _text(address: Address | Listener) -> str:
    return write_address(address.host, address.port)


def _url(address: WebAddress) -> str:
    scheme = "https" if address.is_encrypted else "http"
    return f"{scheme}://{write_address(address.host, address.port)}"


def _main_listener(context: click.Context, values: dict[str, object]) -> dict[str, object]:
    """Return the host and port of the listener without a name, if --listen has them.

    --host and --port win if they come from a place that overrides that of --listen.

    Raises:
        UsageError: They come from the same place, and differ.
    """
    place = cast("Places", values["listen"]).get(UNNAMED)
    if place is None:
        return {}
    by_key = {setting.key: setting for setting in settings_of(context.command)}
    source = _rank(context, "listen")
    found: dict[str, object] = {}
    for key, value in place.address._asdict().items():
        if _rank(context, key) == source and values[key] != value:
            raise click.UsageError(
                f"{origin(context, by_key['listen'])} and {origin(context, by_key[key])} "
                "contradict each other. Remove one of them."
            )
        if _rank(context, key) > source:
            found[key] = value
    return found


def _is_replaced(
    context: click.Context, values: dict[str, object], settings: BrokerSettings
) -> bool:
    """Whether the named listeners replace the unnamed one, as they do if one of them is secure.

    A user who configures encryption or logins does not expect an open listener beside them.
    """
    is_wanted = UNNAMED in cast("Places", values["listen"])
    is_wanted |= is_given(context, "port")
    translation = kafka_translation(context)
    if translation and "listen" in translation.settings:
        # Kafka's list of listeners is complete.
        return not is_wanted and bool(settings.listeners)
    is_wanted |= is_given(context, "host")
    protocols = [each.protocol for each in settings.listeners]
    return not is_wanted and any(each is not SecurityProtocol.PLAINTEXT for each in protocols)


def _without_unnamed(settings: BrokerSettings) -> BrokerSettings:
    """Return the settings of a broker that has only listeners with names.

    Raises:
        UsageError: An address is advertised, and it is not clear for which listener.
    """
    listeners = settings.listeners
    if settings.advertised_host is not None:
        if len(listeners) > 1 or listeners[0].advertised_host is not None:
            raise click.UsageError(
                f"--advertise has an address without a name, and all listeners have one. Write "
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
"""The sources of settings; the first wins."""


def _rank(context: click.Context, key: str) -> int:
    source = context.get_parameter_source(key)
    return _SOURCES.index(source) if source in _SOURCES else len(_SOURCES)


def broker_settings(context: click.Context, values: dict[str, object]) -> BrokerSettings:
    """Return the broker's settings, from the values of all options by their names.

    Raises:
        UsageError: Two values contradict each other.
    """
    told: dict[str, Any] = {field: values[key] for key, field in FIELDS.items()}
    advertised = cast("Places", values["advertise"])
    if UNNAMED in advertised:
        told["advertised_host"], told["advertised_port"] = advertised[UNNAMED].address
    listening = cast("Places", values["listen"])
    protocols = cast("Protocols", values["listener_security_protocol_map"])
    named = named_listeners(listening, advertised, protocols)
    own = own_settings(context, [each.name for each in named], PER_LISTENER)
    settings = replace(
        BrokerSettings(**told),
        listeners=tuple(secured(context, each, values, own.get(each.name, {})) for each in named),
        tls=tls_settings(context, values, {}),
        login=login_settings(context, values, {}),
    )
    group_defaults = defaults_of_groups(settings)
    for session, heartbeat in SESSION_CONFIGS:
        if int(group_defaults[session]) <= int(group_defaults[heartbeat]):
            raise click.UsageError(
                f"group_{field_of(session)} must be above group_{field_of(heartbeat)}, "
                "or members are removed between two heartbeats. Change one of them."
            )
    if settings.group_session_timeout_min_ms > settings.group_session_timeout_max_ms:
        raise click.UsageError(
            "group_session_timeout_min_ms is above group_session_timeout_max_ms, which leaves no "
            "session timeout that a consumer could ask for. Change one of them."
        )
    return settings


def _data(context: click.Context, values: dict[str, object]) -> Path | None:
    """Return the folder; None for memory."""
    data = values["data"]
    if data == MEMORY_URL:
        return None
    assert isinstance(data, Path), "the option's type makes it one"
    if not values["memory"]:
        translation = kafka_translation(context)
        if translation is None or is_given(context, "data"):
            return data
        from tidings.cli.settings.kafka.data_folder import data_folder  # noqa: PLC0415 -- rare

        return data_folder(translation, data, is_container=bool(values["kafka_environment"]))
    by_key = {setting.key: setting for setting in settings_of(context.command)}
    if context.get_parameter_source("data") is not click.core.ParameterSource.DEFAULT:
        raise click.UsageError(
            f"{origin(context, by_key['memory'])} and {origin(context, by_key['data'])} contradict "
            "each other. Remove one of them, or add --no-memory."
        )
    return None
