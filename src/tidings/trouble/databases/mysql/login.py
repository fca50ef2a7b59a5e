"""A MySQL login that may read the originals, but not change them."""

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


class Login(NamedTuple):
    """An account that has the name of its search."""

    name: str
    password: str
    replaced_user: str
    """The user whose sessions continue under it."""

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


def create_login(server: Dependency, search: str, originals: Collection[str]) -> Login | None:
    """Create the login of a search whose snapshot exists; None if the user may not."""
    password = f"{secrets.token_hex(12)}-aZ1"  # for servers with a password policy
    with closing(Session(server)) as session:
        user, _, host = session.column("select user()")[0].rpartition("@")
        spared = [name.lower() for name in (*originals, *SYSTEM_SCHEMAS)]
        others = [
            name
            for name in session.column("show databases")
            if name.lower() not in spared and not name.startswith(PREFIX)
        ]
        optional = [
            *(
                f"{right} on *.*"
                for right in ("select, show view", "lock tables", "process", "replication client")
            ),
            *(f"all on {quoted(_literal_pattern(name))}.*" for name in others),
        ]
        try:
            # An anonymous account for this host would take precedence over one for any host.
            for name in dict.fromkeys((host, "localhost", "%")):
                account = f"{search}@{quoted(name)}"
                session.fetch(f"create user {account} identified by '{password}'")
                session.fetch(f"grant all on `{_literal_pattern(PREFIX)}%`.* to {account}")
                for right in optional:
                    with suppress(InvalidRequest):
                        session.fetch(f"grant {right} to {account}")
            with closing(Session(server._replace(user=search, password=password), search)) as own:
                own.fetch("create temporary table probe (id int primary key)")
        except InvalidRequest:
            drop_login(session, search)
            return None
    return Login(search, password, user)


def drop_login(session: Session, search: str) -> None:
    """Remove the login of a search, if it has one."""
    assert COPY_NAME.fullmatch(search), "only the logins of searches are dropped"
    hosts = [session.column("select user()")[0].rpartition("@")[2], "localhost", "%"]
    with suppress(InvalidRequest):  # The search may have run on another machine.
        hosts = session.column("select host from mysql.user where user = %s", search)
    for host in hosts:
        with suppress(InvalidRequest):
            session.fetch(f"drop user if exists {search}@{quoted(host)}")


def _literal_pattern(name: str) -> str:
    return re.sub(r"[_%\\]", r"\\\g<0>", name)


def _xor(data: bytes, key: bytes) -> bytes:
    return bytes(left ^ right for left, right in zip(data, cycle(key)))
