"""Finds the settings of a broker that its other settings leave without effect."""

import logging
from collections.abc import Iterator, Mapping
from ipaddress import ip_address

import click
from click.core import ParameterSource

from tidings.cli.ignored_options import matching_options, refuse_if_given, without_effect
from tidings.cli.output import warn
from tidings.cli.settings.listener_overrides import options_of_listener
from tidings.cli.settings.resolution import Setting, is_given, origin
from tidings.cli.settings.sources import kafka_translation
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.security.settings import ClientAuth

logger = logging.getLogger(__name__)

_HTTP_SERVICES = ("console", "schema_registry", "rest_proxy", "tables")

_FOR_CLIENT_CERTIFICATES = "--ssl-truststore-* --ssl-principal-mapping-rules"


def check_ignored_settings(
    context: click.Context, values: Mapping[str, object], settings: BrokerSettings
) -> None:
    """Warn of each setting that the user has given, and that has no effect.

    Raises:
        UsageError: Such a setting concerns TLS or logins, and is on the command line.
    """
    unsecured = list(_security_without_effect(context, values, settings))
    for patterns, condition in unsecured:
        refuse_if_given(patterns, condition)
    _check_listener_options(context, settings)
    translation = kafka_translation(context)
    conditions: dict[Setting, str] = {}
    for patterns, condition in (*_without_effect(values, settings), *unsecured):
        for option in matching_options(context, patterns):
            if isinstance(option, Setting) and is_given(context, option.key):
                conditions.setdefault(option, condition)
    for setting, condition in conditions.items():
        is_from_file = context.get_parameter_source(setting.key) is ParameterSource.DEFAULT_MAP
        # The configurations of Kafka's images set many properties, whether or not they apply.
        if translation and is_from_file and setting.key in translation.settings:
            continue
        message = f"{origin(context, setting)} has no effect {condition}."
        if values["log_format"] == "json":
            logger.warning("%s", message)
        else:
            warn(message)  # `run` and `trouble` log only errors.


def _without_effect(
    values: Mapping[str, object], settings: BrokerSettings
) -> Iterator[tuple[str, str]]:
    """Yield patterns of options that have no effect, each with the reason."""
    if not values["rest_proxy"]:
        yield "--rest-proxy-*", "without --rest-proxy"
    if not values["console"]:
        yield "--console-host --console-port --console-read-only", "with --no-console"
    if not values["schema_registry"]:
        yield "--schema-registry-*", "with --no-schema-registry"
    if not values["tables"]:
        yield "--tables-*", "with --no-tables"
    if not any(values[name] for name in _HTTP_SERVICES):
        yield "--console-name", "while all HTTP services are off"
    if settings.metrics_port is None:
        yield "--metrics-host", "without --metrics-port"
    if not _is_cluster(values):
        yield "--blob-delete-delay-ms --client-zones", "on a single broker"


def _security_without_effect(
    context: click.Context, values: Mapping[str, object], settings: BrokerSettings
) -> Iterator[tuple[str, str]]:
    """Like `_without_effect`, for the options of TLS and logins."""
    if not settings.listeners:
        yield "--listener-security-protocol-map", "without a named listener in --listen"
    listeners = settings.every_listener
    if not any(listener.protocol.has_login for listener in listeners):
        yield "--sasl-* --connections-max-reauth-ms", "without a SASL listener in --listen"
    if not any(listener.protocol.is_encrypted for listener in listeners):
        # A cluster's gossip uses the certificate too, and so does HTTP if it has logins to protect.
        has_other_use = _is_cluster(values) or (settings.is_secure and _may_publish_http(values))
        patterns = f"--ssl-client-auth {_FOR_CLIENT_CERTIFICATES}" if has_other_use else "--ssl-*"
        yield patterns, "without an SSL or SASL_SSL listener in --listen"
    if settings.own_tls is None:
        yield "--ssl-*", "without --ssl-keystore-location"
    modes = {tls.client_auth for tls in map(settings.tls_of, listeners) if tls is not None}
    if modes <= {ClientAuth.NONE}:
        if values["ssl_client_auth"] != ClientAuth.NONE.value:
            yield (
                "--ssl-client-auth",
                "on these listeners: SASL_SSL needs --listener-name-NAME-ssl-client-auth",
            )
        elif not is_given(context, "ssl_client_auth"):
            yield _FOR_CLIENT_CERTIFICATES, "without --ssl-client-auth"


def _check_listener_options(context: click.Context, settings: BrokerSettings) -> None:
    """Raise UsageError for a listener's own option that its security protocol does not use."""
    for listener in settings.listeners:
        protocol = listener.protocol
        for key, option in options_of_listener(context, listener.name).items():
            if not (protocol.is_encrypted if key.startswith("ssl_") else protocol.has_login):
                raise without_effect(option, f"on a {protocol.name} listener")


def _is_cluster(values: Mapping[str, object]) -> bool:
    return bool(values["store"] or values["order"])


def _may_publish_http(values: Mapping[str, object]) -> bool:
    """Return whether an HTTP service may listen beyond the loopback address."""
    hosts = [values[f"{name}_host"] for name in _HTTP_SERVICES if values[name]]
    if hosts and values["http_follows_listeners"]:
        return True
    if values["metrics_port"] is not None:
        hosts.append(values["metrics_host"])
    return any(host and not _is_loopback(str(host)) for host in hosts)


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
