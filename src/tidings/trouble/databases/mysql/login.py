"""The MySQL logins of a search, which may read the user's databases, but write only some."""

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

NATIVE, CACHING_SHA2 = b"mysql_native_password", b"caching_sha2_password"


_SERVICE_SUFFIX = "_s"

_READING = ("select, show view", "lock tables", "create temporary tables")


class Login(NamedTuple):
    """An account that has the name of its search."""

    name: str
    password: str
    replaced_user: str
    """The user whose sessions continue under this login."""
    hosts: tuple[str, ...]

    @property
    def definer(self) -> str:
        """The account, for a DEFINER clause."""
        return f"{self.name}@`%`"

    def allow(self, session: Session, database: str) -> None:
        """Let the login write a database, if the session's user may grant that."""
        for host in self.hosts:
            with suppress(InvalidRequest):
                pattern = quoted(_literal_pattern(database))
                session.fetch(f"grant all on {pattern}.* to {self.name}@{quoted(host)}")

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
    """May write all databases but the originals."""
    service: Login
    """May write only copies."""


def create_logins(server: Dependency, search: str, originals: Collection[str]) -> Logins | None:
    """Create the logins of a search whose snapshot exists; None if the user may not."""
    with closing(Session(server)) as session:
        names = [name for name in session.column("show databases") if not name.startswith(PREFIX)]
        try:
            logins = Logins(
                _create_login(session, search, names),
                _create_login(session, search + _SERVICE_SUFFIX, names),
            )
            for login in logins:
                address = server._replace(user=login.name, password=login.password)
                with closing(Session(address, search)) as own:
                    own.fetch("create table tidings_probe (id int primary key)")
                    own.fetch("drop table tidings_probe")
        except InvalidRequest:
            drop_logins(session, search)
            return None
        spared = [name.lower() for name in (*originals, *SYSTEM_SCHEMAS)]
        for name in names:
            if name.lower() not in spared:
                logins.command.allow(session, name)
    return logins


def _create_login(session: Session, name: str, databases: Collection[str]) -> Login:
    password = f"{secrets.token_hex(12)}-aZ1"  # for servers with a password policy
    user, _, own_host = session.column("select user()")[0].rpartition("@")
    # An anonymous account for this host would take precedence over one for any host.
    hosts = tuple(dict.fromkeys((own_host, "localhost", "%")))
    accounts = [f"{name}@{quoted(host)}" for host in hosts]
    for account in accounts:
        session.fetch(f"create user {account} identified by '{password}'")

    def grant(right: str) -> bool:
        with suppress(InvalidRequest):
            session.fetch(f"grant {right} to {', '.join(accounts)}")
            return True
        return False

    session.fetch(f"grant all on `{_literal_pattern(PREFIX)}%`.* to {', '.join(accounts)}")
    grant("process on *.*")
    grant("replication client on *.*")
    for right in _READING:
        if not grant(f"{right} on *.*"):
            for database in databases:
                if not grant(f"{right} on {quoted(_literal_pattern(database))}.*"):
                    grant(f"{right} on {quoted(database)}.*")
    return Login(name, password, user, hosts)


def drop_logins(session: Session, search: str) -> None:
    """Remove the logins of a search, if it has any."""
    assert COPY_NAME.fullmatch(search), "only the logins of searches are dropped"
    for name in (search, search + _SERVICE_SUFFIX):
        hosts = [session.column("select user()")[0].rpartition("@")[2], "localhost", "%"]
        with suppress(InvalidRequest):  # The search may have run on another machine.
            hosts = session.column("select host from mysql.user where user = %s", name)
        for host in hosts:
            with suppress(InvalidRequest):
                session.fetch(f"drop user if exists {name}@{quoted(host)}")


def _literal_pattern(name: str) -> str:
    return re.sub(r"[_%\\]", r"\\\g<0>", name)


def _xor(data: bytes, key: bytes) -> bytes:
    return bytes(left ^ right for left, right in zip(data, cycle(key)))
