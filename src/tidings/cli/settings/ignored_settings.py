"""Finds the settings of a broker that its other settings leave without effect."""

import logging
from collections.abc import Iterator, Mapping

import click
from click.core import ParameterSource

from tidings.cli.ignored_options import matching_options
from tidings.cli.output import warn
from tidings.cli.settings.resolution import Setting, is_given, origin
from tidings.cli.settings.sources import kafka_translation
from tidings.kafka.settings import BrokerSettings

logger = logging.getLogger(__name__)

_HTTP_SERVICES = ("console", "schema_registry", "rest_proxy", "tables")


def warn_of_ignored_settings(
    context: click.Context, values: Mapping[str, object], settings: BrokerSettings
) -> None:
    """Warn of each setting that the user has given, and that has no effect."""
    translation = kafka_translation(context)
    conditions: dict[Setting, str] = {}
    for patterns, condition in _without_effect(context, values, settings):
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
    context: click.Context, values: Mapping[str, object], settings: BrokerSettings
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

    is_cluster = bool(values["store"] or values["order"])
    if not is_cluster:
        yield "--blob-delete-delay-ms --client-zones", "on a single broker"
    if not settings.listeners:
        yield "--listener-security-protocol-map", "without a named listener in --listen"
    protocols = [listener.protocol for listener in settings.every_listener]
    if not any(protocol.has_login for protocol in protocols):
        yield "--sasl-* --connections-max-reauth-ms", "without a SASL listener in --listen"
    if not any(protocol.is_encrypted for protocol in protocols):
        # A cluster's gossip uses the certificate too, and so does HTTP beyond the loopback address.
        hosts = ("host", "metrics_host", *(f"{name}_host" for name in _HTTP_SERVICES))
        may_use_certificate = is_cluster or values["http_follows_listeners"]
        if may_use_certificate or any(is_given(context, key) for key in hosts):
            patterns = "--ssl-client-auth --ssl-principal-mapping-rules"
        else:
            patterns = "--ssl-*"
        yield patterns, "without an SSL or SASL_SSL listener in --listen"
    if settings.own_tls is None:
        yield "--ssl-*", "without --ssl-keystore-location"
