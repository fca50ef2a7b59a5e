"""Keystores and truststores of Java, for those who have them from Kafka.

`keytool` makes PKCS12, whatever a file is called; before Java 9 it made JKS. PKCS12 needs the
library cryptography, which the `oauth` extra provides.
"""

import hashlib
import hmac
import struct
from collections.abc import Iterator
from typing import NamedTuple

from tidings import extras
from tidings.errors import InvalidRequest

JKS = b"\xfe\xed\xfe\xed"
"""How such a file begins."""

PKCS12 = b"\x02\x01\x03"
"""How the content of such a file begins: with version 3 of the format."""

_TRUSTED, _KEY = 2, 1
"""What an entry of a JKS can be."""

_DIGEST_BYTES = 20


class Keystore(NamedTuple):
    """What is in a file."""

    certificates: tuple[bytes, ...]
    """In DER; that of the key comes first."""
    key: bytes | None
    """In DER, and not encrypted."""


def read_jks(data: bytes, password: str | None) -> Keystore:
    """Return what a JKS has. Only keys need the password.

    Raises:
        InvalidRequest: The password is wrong.
        ValueError, struct.error: The file is damaged.
    """
    chain: list[bytes] = []
    trusted: list[bytes] = []
    key = None
    for entry in _entries(_Reader(data)):
        if entry.key is None:
            trusted += entry.certificates
        elif key is None:
            chain = entry.certificates
            key = None if password is None else _opened(entry.key, password)
    return Keystore((*chain, *trusted), key)


class _Entry(NamedTuple):
    key: bytes | None
    certificates: list[bytes]


class _Reader:
    """Reads numbers and bytes one after the other."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0

    def number(self, layout: str) -> int:
        (found,) = struct.unpack_from(layout, self._data, self._position)
        self._position += struct.calcsize(layout)
        return int(found)

    def sized(self, layout: str) -> bytes:
        """Return bytes after their size."""
        size = self.number(layout)
        end = self._position + size
        if size < 0 or end > len(self._data):
            raise ValueError("it ends too early")
        found = self._data[self._position : end]
        self._position = end
        return found


def _entries(reader: _Reader) -> Iterator[_Entry]:
    reader.number(">I")
    version = reader.number(">I")
    for _ in range(reader.number(">I")):
        kind = reader.number(">I")
        # Its name, and when it was made.
        reader.sized(">H")
        reader.number(">Q")
        key = reader.sized(">i") if kind == _KEY else None
        count = reader.number(">I") if kind == _KEY else 1
        certificates = []
        for _ in range(count):
            if version > 1:
                # The type of the certificate, which is always X.509.
                reader.sized(">H")
            certificates.append(reader.sized(">i"))
        yield _Entry(key, certificates)


def _opened(encrypted: bytes, password: str) -> bytes:
    """Return a key of a JKS, which Java's own way of encryption protects.

    The last value in it is an octet string: a salt, the key in disguise, and a digest that tells
    whether the password is right.
    """
    content = _last_octets(encrypted)
    salt, hidden = content[:_DIGEST_BYTES], content[_DIGEST_BYTES:-_DIGEST_BYTES]
    secret = password.encode("utf-16-be")
    mask, block = b"", salt
    while len(mask) < len(hidden):
        block = hashlib.sha1(secret + block, usedforsecurity=False).digest()
        mask += block
    key = bytes(one ^ other for one, other in zip(hidden, mask, strict=False))
    digest = hashlib.sha1(secret + key, usedforsecurity=False).digest()
    if not hmac.compare_digest(digest, content[-_DIGEST_BYTES:]):
        raise InvalidRequest("the password is wrong")
    return key


def _last_octets(data: bytes) -> bytes:
    """Return the content of the octet string that follows the algorithm in an encrypted key."""
    _, inner = der_value(data)
    algorithm_end, _ = der_value(inner)
    return der_value(inner[algorithm_end:])[1]


def der_value(data: bytes) -> tuple[int, bytes]:
    """Return where the first value of DER ends, and its content.

    Raises:
        ValueError: There is none.
    """
    if len(data) < 2:
        raise ValueError("it ends too early")
    size, start = data[1], 2
    if size > 0x80:
        start += size - 0x80
        size = int.from_bytes(data[2:start], "big")
    return start + size, data[start : start + size]


def read_pkcs12(data: bytes, password: str | None) -> Keystore:
    """Return what a PKCS12 has.

    Raises:
        InvalidRequest: The password is wrong, or the library is missing.
    """
    extras.KEYSTORES.require("Reading a PKCS12 keystore")
    from cryptography.hazmat.primitives import serialization  # noqa: PLC0415 -- an extra
    from cryptography.hazmat.primitives.serialization import pkcs12  # noqa: PLC0415

    try:
        found = pkcs12.load_pkcs12(data, None if password is None else password.encode())
    except ValueError as error:
        missing = "it needs its password" if password is None else "the password is wrong"
        raise InvalidRequest(missing) from error
    own = [] if found.cert is None else [found.cert]
    der = serialization.Encoding.DER
    key = None
    if found.key is not None:
        plain = serialization.NoEncryption()
        key = found.key.private_bytes(der, serialization.PrivateFormat.PKCS8, plain)
    certificates = [each.certificate.public_bytes(der) for each in (*own, *found.additional_certs)]
    return Keystore(tuple(certificates), key)
