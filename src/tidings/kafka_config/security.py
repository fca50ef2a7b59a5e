"""Translates the properties for TLS, SASL and ACLs, and rejects those that cannot be honored.

Ignoring such a property could leave a broker less protected than its configuration says.
"""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path

import click

from tidings.errors import InvalidRequest
from tidings.inputs.setting_keys import LISTENER_PREFIX, ResolvedValue, key_of
from tidings.kafka_config.environment import JAAS_FILE
from tidings.kafka_config.files import read_text
from tidings.kafka_config.images import BITNAMI, image_of
from tidings.kafka_config.listeners import Listeners
from tidings.kafka_config.properties import Properties, Property
from tidings.protocol.security.jaas import LoginModule, read_login_modules
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.protocol.security.settings import MECHANISMS, OAUTHBEARER

_AUTHORIZERS = (
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
)

_KAFKA_PACKAGE = "org.apache.kafka.common.security."
_PLAIN_MODULE = f"{_KAFKA_PACKAGE}plain.PlainLoginModule"
_LOGIN_MODULES = (
    _PLAIN_MODULE,
    f"{_KAFKA_PACKAGE}scram.ScramLoginModule",
    f"{_KAFKA_PACKAGE}oauthbearer.OAuthBearerLoginModule",
)

_TLS = re.compile(r"(^|_)(ssl|tls)_")
_SASL = re.compile(r"(^|_)(sasl|delegation_token)_|^java_security_auth")
_OTHER_SECURITY = re.compile(r"authorizer|principal_builder|policy_class|security_providers")

_HARMLESS = re.compile(
    # Credentials with which Kafka itself connects to other brokers, controllers or ZooKeeper.
    r"inter_broker|controller_protocol|^zookeeper_|^jmx_|sasl_login_|token_endpoint_url$"
    r"|ssl_endpoint_identification_algorithm$"
    # The format of a keystore or truststore is detected automatically.
    r"|ssl_(key|trust)store_type$"
    # Names that appear in Compose files but that Kafka brokers ignore.
    r"|^ssl_enabled_mechanisms$|^client_sasl_mechanisms$|^rest_|^confluent_metrics_"
)

_HONORED_VALUES = {
    "ssl_protocol": re.compile(r"TLS(v1\.[23])?"),
    "ssl_enabled_protocols": re.compile(r".*TLSv1\.2.*"),
    "sasl_server_callback_handler_class": re.compile(
        rf"{re.escape(_KAFKA_PACKAGE)}oauthbearer\.(secured\.)?OAuthBearerValidatorCallbackHandler"
    ),
}
"""Values that match the built-in behavior of Tidings, keyed by property name suffix."""


def translate_tls_and_sasl(
    properties: Properties, listeners: Listeners, listener_keys: Sequence[str]
) -> dict[str, ResolvedValue]:
    """Consume the broker-wide and per-listener properties that have a setting of the same name."""
    settings = {}
    scopes = {"": list(listeners.protocols.values())}
    scopes |= {_scope(name): [protocol] for name, protocol in listeners.protocols.items()}
    for scope, protocols in scopes.items():
        keys = [key for key in listener_keys if _applies(key, protocols)]
        for key in keys:
            if (value := properties.take(scope + key)) is not None:
                settings[scope + key] = value.as_setting()
        # A PKCS12 file has one password, and a JKS file can be read with its key password.
        if "ssl_key_password" in keys and (
            password := properties.take(f"{scope}ssl.keystore.password")
        ):
            settings.setdefault(f"{scope}ssl_key_password", password.as_setting())
    return settings


def _scope(listener: str) -> str:
    return f"{LISTENER_PREFIX}{key_of(listener)}_"


def _applies(key: str, protocols: list[SecurityProtocol]) -> bool:
    """Return whether a TLS or SASL property has an effect on a listener with these protocols."""
    if _TLS.search(key):
        return any(protocol.is_encrypted for protocol in protocols)
    return any(protocol.has_login for protocol in protocols)


def translate_acls(properties: Properties) -> dict[str, ResolvedValue]:
    """Consume the authorizer properties. As in Kafka, they have no effect without an authorizer.

    Raises:
        UsageError: The authorizer is not Kafka's own, or would deny every request.
    """
    authorizer = properties.take("authorizer.class.name")
    if authorizer is None:
        return {}
    if authorizer.value not in _AUTHORIZERS:
        raise authorizer.error(f"Tidings cannot load Java classes. Use {_AUTHORIZERS[0]}.")
    settings = {}
    if users := properties.take("super.users"):
        settings["super_users"] = users.as_setting()
    allow = properties.take("allow.everyone.if.no.acl.found")
    if allow is not None:
        settings["allow_everyone_if_no_acl_found"] = allow.as_setting()
    if users is None and (allow is None or allow.value.lower() != "true"):
        raise authorizer.error(
            "no user would be allowed to create the first ACL. Set super.users, or "
            "allow.everyone.if.no.acl.found=true."
        )
    return settings


def translate_users(properties: Properties, listeners: Listeners) -> dict[str, str]:
    """Consume the user definitions of SASL listeners, and return passwords by user name.

    Raises:
        UsageError: A JAAS configuration is unusable, or listeners have different users.
    """
    names = [name for name, protocol in listeners.protocols.items() if protocol.has_login]
    if not names:
        return {}
    file = properties.take(JAAS_FILE)
    in_file = _modules(file, read_text(Path(file.value))) if file else []
    for_all = properties.take("sasl.jaas.config")
    users_by_listener = {}
    for name in names:
        own = [
            module
            for mechanism in (*MECHANISMS, OAUTHBEARER)
            if (config := properties.take(f"{_scope(name)}{mechanism}.sasl.jaas.config") or for_all)
            for module in _modules(config, config.value)
        ]
        sections = (f"{name.lower()}.KafkaServer", "KafkaServer")
        of_file = [[module for module in in_file if module.section == key] for key in sections]
        for modules in (own, *of_file):
            if any(module.class_name == _PLAIN_MODULE for module in modules):
                users_by_listener[name] = dict(_plain_users(modules))
                break
    first, *others = list(users_by_listener.values()) or [{}]
    if any(users != first for users in others):
        raise click.UsageError(
            f"The listeners {', '.join(users_by_listener)} have different users. In Tidings, a "
            "user can log in on every SASL listener: give them the same users, or remove one."
        )
    users = first | _bitnami_users(properties)
    if not users and image_of(listeners.settings["listen"].place) is BITNAMI:
        # Its password is public, so it gets a warning instead of an account.
        properties.add("default.user", "user", "Bitnami's default user")
    return users


def _modules(config: Property, text: str) -> list[LoginModule]:
    try:
        modules = read_login_modules(text)
    except InvalidRequest as error:
        raise config.error(str(error)) from error
    for module in modules:
        is_for_broker = not module.section or module.section.endswith("KafkaServer")
        if is_for_broker and module.class_name not in _LOGIN_MODULES:
            raise config.error(
                f"Tidings cannot use {module.class_name}. It supports PLAIN, SCRAM and OAUTHBEARER."
            )
    return modules


def _plain_users(modules: list[LoginModule]) -> Iterator[tuple[str, str]]:
    for module in modules:
        for option, password in module.options.items():
            if module.class_name == _PLAIN_MODULE and option.startswith("user_"):
                yield option.removeprefix("user_"), password


def _bitnami_users(properties: Properties) -> dict[str, str]:
    users: dict[str, str] = {}
    for pair in (
        ("client.users", "client.passwords"),
        ("inter.broker.user", "inter.broker.password"),
    ):
        if names := properties.take(pair[0]):
            passwords = properties.take(pair[1])
            if re.search("[; ]", names.value) and "," not in names.value and passwords:
                # Bitnami accepts these separators too.
                names, passwords = (
                    item._replace(value=re.sub("[; ]", ",", item.value))
                    for item in (names, passwords)
                )
            if passwords is None or len(passwords.items()) != len(names.items()):
                raise names.error(f"each user needs a password in KAFKA_{key_of(pair[1]).upper()}.")
            users.update(zip(names.items(), passwords.items(), strict=True))
    return users


def reject_unused(properties: Properties, listeners: Listeners) -> None:
    """Raise UsageError if an unused property affects the broker's security."""
    sources = [
        value.source for key, value in properties.unused() if _protects(key, value.value, listeners)
    ]
    if sources:
        raise click.UsageError(
            f"Tidings cannot honor these security settings: {', '.join(sources)}. Remove them to "
            "start the broker without them."
        )


def _protects(key: str, value: str, listeners: Listeners) -> bool:
    if key == "delete_topic_enable":
        return value.lower() != "true"
    if _HARMLESS.search(key) or any(
        key.endswith(end) and pattern.fullmatch(value) for end, pattern in _HONORED_VALUES.items()
    ):
        return False
    protocols = list(listeners.protocols.values())
    # Try the longest name first: a listener named SASL is a prefix of SASL_SSL.
    for name in sorted([*listeners.protocols, *listeners.controllers], key=len, reverse=True):
        if key.startswith(_scope(name)):
            key = key.removeprefix(_scope(name))
            protocols = [listeners.protocols[name]] if name in listeners.protocols else []
            break
    if _TLS.search(key) or _SASL.search(key):
        # If no Kafka listeners are configured, the property may be meant for those in --listen.
        return _applies(key, protocols) or not listeners.protocols
    return bool(_OTHER_SECURITY.search(key))
