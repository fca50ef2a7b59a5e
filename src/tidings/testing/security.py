"""Security for a test broker: its users, and their client settings."""

from __future__ import annotations

import re
import ssl
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

import msgspec

from tidings.clock import SystemClock
from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.security.acls import (
    ANYTHING,
    CLUSTER_NAME,
    EVERYBODY,
    Acl,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    check_acl,
    document,
)
from tidings.protocol.security.principal import user as principal
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.protocol.security.settings import (
    MECHANISMS,
    OAUTHBEARER,
    ClientAuth,
    LoginSettings,
    TlsSettings,
    TokenSettings,
)
from tidings.system import extras
from tidings.system.real_time import RealClock

if TYPE_CHECKING:
    from tidings.testing.authority import Authority

_RULES = "RULE:^CN=(.*)$/$1/"
"""A user's certificate contains only the user name."""

_ESCAPED = re.compile(r'["\\]')


@dataclass(frozen=True, kw_only=True)
class Security:
    """The `security` argument of `tidings.testing.broker`."""

    protocol: str = "SASL_SSL"
    """`SSL`, `SASL_PLAINTEXT` or `SASL_SSL`."""
    mechanism: str = "SCRAM-SHA-256"
    """How users log in: `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512` or `OAUTHBEARER`."""
    users: Mapping[str, str] = field(default_factory=lambda: {"alice": "alice-secret"})
    """Passwords by user name."""
    super_users: Sequence[str] = ()
    """Users with all permissions.

    If there are any, other users need ACLs: see `RunningBroker.allow`. Otherwise all users may do
    everything that is not denied.
    """


class SecureBroker:
    """The certificates, users and tokens of one broker."""

    def __init__(self, security: Security | str, *hosts: str) -> None:
        """Create certificates and users for a broker at these hosts.

        Raises:
            InvalidRequest: The protocol or mechanism is unknown, or a library is missing.
        """
        if isinstance(security, str):
            security = Security(protocol=security)
        self.security = security
        protocols = [
            protocol.value
            for protocol in SecurityProtocol
            if protocol is not SecurityProtocol.PLAINTEXT
        ]
        if security.protocol not in protocols:
            raise InvalidRequest(
                f"unknown protocol {security.protocol!r}: use {' or '.join(protocols)}"
            )
        if security.mechanism not in (*MECHANISMS, OAUTHBEARER):
            mechanisms = ", ".join((*MECHANISMS, OAUTHBEARER))
            raise InvalidRequest(f"unknown mechanism {security.mechanism!r}: use {mechanisms}")
        self.protocol = SecurityProtocol(security.protocol)
        self._hosts = list(dict.fromkeys(["localhost", "127.0.0.1", "::1", *hosts]))
        self._passwords = dict(security.users)
        self._has_expired_tokens = False
        self._folder = TemporaryDirectory(prefix="tidings-")
        try:
            self._authority = new_authority(Path(self._folder.name))
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Remove all files."""
        self._folder.cleanup()

    def secured(self, settings: BrokerSettings) -> BrokerSettings:
        """Return a copy of the broker settings with a single, secured listener."""
        authority, protocol = self._authority, self.protocol
        listener = replace(settings.every_listener[0], name=protocol.value, protocol=protocol)
        tls = TlsSettings(
            authority.issue("broker", self._hosts),
            client_authorities=authority.certificate,
            client_auth=ClientAuth.REQUESTED,
            principal_mapping_rules=_RULES,
        )
        login = LoginSettings(
            tokens=TokenSettings(str(authority.keys)),
            first_users=tuple(self.security.users.items()),
        )
        super_users = tuple(map(principal, self.security.super_users))
        return replace(
            settings,
            has_unnamed_listener=False,
            listeners=(listener,),
            tls=tls,
            login=login,
            super_users=super_users,
            allow_everyone_if_no_acl_found=not super_users,
        )

    async def change_right(
        self,
        broker: Broker,
        permission: Permission,
        user: str,
        operation: str,
        resource: Mapping[str, str | None],
    ) -> None:
        """Allow or deny an operation to a user, and remove the opposite rule."""
        opposite = Permission.DENY if permission is Permission.ALLOW else Permission.ALLOW
        kind, name = _resource(resource)
        pattern = kind, name, PatternType.LITERAL
        acl = Acl(*pattern, principal(user), ANYTHING, _operation(operation), permission)
        check_acl(acl)
        documents: dict[str, bytes | None] = dict([document(acl)])
        documents[document(msgspec.structs.replace(acl, permission=opposite))[0]] = None
        if not self.security.super_users:
            # All other users keep their access.
            everybody = Acl(*pattern, EVERYBODY, ANYTHING, Operation.ALL, Permission.ALLOW)
            documents |= [document(everybody)]
        await broker.log.save_documents(documents)

    def replace_certificate(self, *, expired: bool) -> None:
        """Replace the broker's certificate file. The broker must then reload it."""
        self._authority.issue("broker", self._hosts, expired=expired)

    def expire_tokens(self, *, expired: bool) -> None:
        """Set whether tokens that are issued from now on are already expired."""
        self._has_expired_tokens = expired

    def note_password(self, user: str, password: str) -> None:
        """Set the password that a user's client settings contain."""
        self._passwords[user] = password

    def client(self, servers: str, user: str | None, password: str | None) -> ClientSettings:
        """Return a user's client settings for the broker at `servers`."""
        if user is None and self.protocol.has_login:
            raise InvalidRequest("this broker requires a login: pass a user name")
        if password is None and user is not None:
            password = self._passwords.get(user, "")
        certificate = None
        if user is not None and self.protocol is SecurityProtocol.SSL:
            certificate = self._authority.issue(user)
        return ClientSettings(
            servers,
            self.protocol,
            self.security.mechanism if self.protocol.has_login else None,
            user or "",
            password or "",
            self._authority.certificate if self.protocol.is_encrypted else None,
            certificate,
            lambda: self._authority.token(user or "", expired=self._has_expired_tokens),
        )


_RESOURCES = {
    "topic": ResourceType.TOPIC,
    "group": ResourceType.GROUP,
    "transactional_id": ResourceType.TRANSACTIONAL_ID,
}


def _resource(named: Mapping[str, str | None]) -> tuple[ResourceType, str]:
    """Return the named resource; the cluster if there is none."""
    resources = [(_RESOURCES[kind], name) for kind, name in named.items() if name is not None]
    if len(resources) > 1:
        raise InvalidRequest(f"an ACL applies to one resource, but {len(resources)} were given")
    return resources[0] if resources else (ResourceType.CLUSTER, CLUSTER_NAME)


def _operation(text: str) -> Operation:
    """Parse an operation's Kafka name: `Read`, `DESCRIBE_CONFIGS`, `alter configs`."""
    letters = re.sub(r"[^a-z]", "", text.lower())
    for operation in Operation:
        if operation.name.lower().replace("_", "") == letters:
            return operation
    raise InvalidRequest(f"unknown operation {text!r}: use READ, WRITE, CREATE, …")


def new_authority(folder: Path) -> Authority:
    """Return a certificate authority that keeps its files in a folder.

    Raises:
        InvalidRequest: A library is missing.
    """
    extras.TESTING.require("A test broker with security")
    from tidings.testing.authority import Authority  # noqa: PLC0415 -- needs an extra

    return Authority(folder, SystemClock())


@dataclass(frozen=True)
class ClientSettings:
    """Client settings, in the format of each library."""

    bootstrap_servers: str
    _protocol: SecurityProtocol
    _mechanism: str | None
    """The SASL mechanism; None without SASL."""
    _user: str
    _password: str = field(repr=False)
    _authority: Path | None
    """The CA certificate; None without TLS."""
    _certificate: Path | None
    """The user's certificate."""
    _token: Callable[[], str] = field(repr=False)

    @property
    def confluent_kafka(self) -> dict[str, Any]:
        """For `confluent_kafka.Producer`, `Consumer` and `AdminClient`."""
        settings: dict[str, Any] = {
            "bootstrap.servers": self.bootstrap_servers,
            "security.protocol": self._protocol.value,
        }
        if self._authority is not None:
            settings["ssl.ca.location"] = str(self._authority)
        if self._certificate is not None:
            settings["ssl.certificate.location"] = str(self._certificate)
            settings["ssl.key.location"] = str(self._certificate)
        if self._mechanism is not None:
            settings["sasl.mechanism"] = self._mechanism
        if self._mechanism == OAUTHBEARER:
            # The client would not send a token that it knows to be expired.
            settings["oauth_cb"] = lambda _: (self._token(), RealClock().now_ms() / 1000 + 3600)
        elif self._mechanism is not None:
            settings["sasl.username"] = self._user
            settings["sasl.password"] = self._password
        return settings

    @property
    def aiokafka(self) -> dict[str, Any]:
        """Keyword arguments for the clients of aiokafka."""
        settings = self._python_settings()
        if self._mechanism == OAUTHBEARER:
            from aiokafka.abc import AbstractTokenProvider  # noqa: PLC0415 -- the test has it

            settings["sasl_oauth_token_provider"] = _provider(AbstractTokenProvider, self._token)
        return settings

    @property
    def kafka_python(self) -> dict[str, Any]:
        """Keyword arguments for the clients of kafka-python."""
        settings = self._python_settings()
        if self._mechanism == OAUTHBEARER:
            settings["sasl_oauth_token_provider"] = _provider(_abstract_provider(), self._token)
        return settings

    @property
    def properties(self) -> dict[str, str]:
        """For Java clients, Kafka's own tools, and `tidings --command-config`."""
        settings = {
            "bootstrap.servers": self.bootstrap_servers,
            "security.protocol": self._protocol.value,
        }
        if self._authority is not None:
            settings["ssl.truststore.type"] = "PEM"
            settings["ssl.truststore.location"] = str(self._authority)
        if self._certificate is not None:
            settings["ssl.keystore.type"] = "PEM"
            settings["ssl.keystore.location"] = str(self._certificate)
        if self._mechanism is not None and self._mechanism != OAUTHBEARER:
            module = "plain.Plain" if self._mechanism == "PLAIN" else "scram.Scram"
            user, password = (_ESCAPED.sub(r"\\\g<0>", text) for text in self._login)
            settings["sasl.mechanism"] = self._mechanism
            settings["sasl.jaas.config"] = (
                f"org.apache.kafka.common.security.{module}LoginModule required "
                f'username="{user}" password="{password}";'
            )
        return settings

    @property
    def _login(self) -> tuple[str, str]:
        return self._user, self._password

    def _python_settings(self) -> dict[str, Any]:
        settings: dict[str, Any] = {
            "bootstrap_servers": self.bootstrap_servers,
            "security_protocol": self._protocol.value,
        }
        if self._authority is not None:
            context = ssl.create_default_context(cafile=self._authority)
            if self._certificate is not None:
                context.load_cert_chain(self._certificate)
            settings["ssl_context"] = context
        if self._mechanism is not None:
            settings["sasl_mechanism"] = self._mechanism
            if self._mechanism != OAUTHBEARER:
                settings["sasl_plain_username"] = self._user
                settings["sasl_plain_password"] = self._password
        return settings


def _abstract_provider() -> Any:  # noqa: ANN401 -- kafka-python has no types
    """Return kafka-python's base class for token providers, whose module depends on the version."""
    with suppress(ImportError):
        from kafka.net.sasl.oauth import AbstractTokenProvider  # noqa: PLC0415 -- the test has it

        return AbstractTokenProvider
    from kafka.sasl.oauth import AbstractTokenProvider as OldTokenProvider  # noqa: PLC0415

    return OldTokenProvider


def _provider(base: Any, token: Callable[[], str]) -> Any:  # noqa: ANN401 -- see above
    """Return a token provider that subclasses `base`. For aiokafka it is asynchronous."""
    from inspect import iscoroutinefunction  # noqa: PLC0415

    if iscoroutinefunction(base.token):

        async def get_token(_self: object) -> str:
            return token()
    else:

        def get_token(_self: object) -> str:  # type: ignore[misc] # only one is defined
            return token()

    return type("TokenProvider", (base,), {"token": get_token})()
