"""The MySQL logins of a search, which may read the user's databases, but write to only a few."""

import hashlib
import re
import secrets
from collections.abc import Collection
from contextlib import closing, suppress
from itertools import cycle
from typing import NamedTuple

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from tidings.errors import InvalidRequest
from tidings.trouble.databases.engine import COPY_NAME, PREFIX
from tidings.trouble.databases.mysql.session import SYSTEM_SCHEMAS, Session, quoted
from tidings.trouble.relays.addresses import Dependency
from tidings.trouble.relays.gate import Gate

NATIVE, CACHING_SHA2 = b"mysql_native_password", b"caching_sha2_password"

_NAME_START = "tidings_"
"""The part of a copy's name that its login omits, because MySQL allows only 32 characters."""

_READING = ("select, show view", "lock tables", "create temporary tables")


class Login(NamedTuple):
    """An account that is named after a search, or after the copy of a run."""

    name: str
    password: str
    replaced_user: str
    """The user whose sessions continue under this login."""
    hosts: tuple[str, ...]

    @property
    def definer(self) -> str:
        """The account, for a DEFINER clause."""
        return f"{self.name}@`%`"

    @property
    def accounts(self) -> str:
        """The accounts for all hosts, for a GRANT statement."""
        return ", ".join(f"{self.name}@{quoted(host)}" for host in self.hosts)

    def allow(self, session: Session, database: str) -> None:
        """Grant the login write access to a database, if the session's user is allowed to do so."""
        patterns = [_literal_pattern(database)]
        if COPY_NAME.fullmatch(database):
            # A user whose own rights come from a pattern may be unable to grant an escaped name.
            patterns.append(database)
        for pattern in patterns:
            with suppress(InvalidRequest):
                session.fetch(f"grant all on {quoted(pattern)}.* to {self.accounts}")
                return

    def proof(self, plugin: bytes, nonce: bytes) -> bytes:
        """Return the response to a challenge of either default plug-in."""
        hashed = hashlib.sha1 if plugin == NATIVE else hashlib.sha256
        once = hashed(self.password.encode()).digest()
        twice = hashed(once).digest()
        return _xor(once, hashed(nonce + twice if plugin == NATIVE else twice + nonce).digest())

    def encrypted_password(self, public_key: bytes, nonce: bytes) -> bytes:
        """Return the password for a server that has not cached it, on a connection without TLS."""
        key = serialization.load_pem_public_key(public_key)
        assert isinstance(key, rsa.RSAPublicKey)
        digest = hashes.SHA1()  # noqa: S303 -- as the protocol says
        plain = _xor(self.password.encode() + b"\0", nonce)
        return key.encrypt(plain, padding.OAEP(padding.MGF1(digest), digest, None))


class Logins(NamedTuple):
    """The logins of one search."""

    command: Login
    """The login for shell commands, which may write all databases but the originals."""
    services: dict[str, Login]
    """For each copy that a service uses, a login that may write only the copies of that run."""

    def of(self, gate: Gate) -> Login:
        """Return the login for the clients of a gate."""
        if gate.writable is None:
            return self.command
        return next(self.services[name] for name in gate.copies.values() if name in self.services)


def create_logins(server: Dependency, search: str, originals: Collection[str]) -> Logins | None:
    """Create the login for a search's commands. The search's snapshot must already exist.

    Return None unless the user may create both that login and the logins for services.
    """
    with closing(Session(server)) as session:
        names = [name for name in session.column("show databases") if not name.startswith(PREFIX)]
        try:
            command = _create_login(session, search, names)
            session.fetch(f"grant all on `{_literal_pattern(PREFIX)}%`.* to {command.accounts}")
            service = create_service_login(session, search, names)
            service.allow(session, search)
            for login in (command, service):
                address = server._replace(user=login.name, password=login.password)
                with closing(Session(address, search)) as own:
                    own.fetch("create table tidings_probe (id int primary key)")
                    own.fetch("drop table tidings_probe")
        except InvalidRequest:
            drop_logins(session, search, [search])
            return None
        drop_service_login(session, search)
        spared = [name.lower() for name in (*originals, *SYSTEM_SCHEMAS)]
        for name in names:
            if name.lower() not in spared:
                command.allow(session, name)
    return Logins(command, {})


def create_service_login(session: Session, copy: str, databases: Collection[str]) -> Login:
    """Create the login of a copy. It may read these databases, but cannot write any yet."""
    return _create_login(session, _service_name(copy), databases)


def _create_login(session: Session, name: str, databases: Collection[str]) -> Login:
    password = f"{secrets.token_hex(12)}-aZ1"  # for servers with a password policy
    user, _, own_host = session.column("select user()")[0].rpartition("@")
    # An anonymous account for this host would take precedence over one for any host.
    login = Login(name, password, user, tuple(dict.fromkeys((own_host, "localhost", "%"))))
    for host in login.hosts:
        session.fetch(f"create user {name}@{quoted(host)} identified by '{password}'")

    def grant(right: str) -> bool:
        with suppress(InvalidRequest):
            session.fetch(f"grant {right} to {login.accounts}")
            return True
        return False

    grant("process on *.*")
    grant("replication client on *.*")
    for right in _READING:
        if not grant(f"{right} on *.*"):
            for database in databases:
                if not grant(f"{right} on {quoted(_literal_pattern(database))}.*"):
                    grant(f"{right} on {quoted(database)}.*")
    return login


def drop_service_login(session: Session, copy: str) -> None:
    """Remove the login of a copy, if it has one."""
    _drop_login(session, _service_name(copy))


def drop_logins(session: Session, search: str, copies: Collection[str]) -> None:
    """Remove all logins of a search. `copies` names them if the user may not list logins."""
    names = list(map(_service_name, copies))
    with suppress(InvalidRequest):
        pattern = f"{_literal_pattern(_service_name(search))}%"
        names = session.column("select distinct user from mysql.user where user like %s", pattern)
    for name in (*names, search):
        _drop_login(session, name)


def _drop_login(session: Session, name: str) -> None:
    if not COPY_NAME.fullmatch(_NAME_START + name.removeprefix(_NAME_START)):
        return  # Only the logins of searches are dropped.
    hosts = [session.column("select user()")[0].rpartition("@")[2], "localhost", "%"]
    with suppress(InvalidRequest):  # The search may have run on another machine.
        hosts = session.column("select host from mysql.user where user = %s", name)
    for host in hosts:
        with suppress(InvalidRequest):
            session.fetch(f"drop user if exists {name}@{quoted(host)}")


def _service_name(copy: str) -> str:
    return copy.removeprefix(_NAME_START)


def _literal_pattern(name: str) -> str:
    return re.sub(r"[_%\\]", r"\\\g<0>", name)


def _xor(data: bytes, key: bytes) -> bytes:
    return bytes(left ^ right for left, right in zip(data, cycle(key)))
