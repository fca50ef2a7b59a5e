"""Reads Java keystores and truststores, which users often bring from Kafka.

`keytool` writes PKCS12 regardless of the file name; before Java 9 it wrote JKS. PKCS12 needs the
cryptography package, which the `oauth` extra provides.
"""

import hashlib
import hmac
import struct
from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from tidings.errors import InvalidRequest
from tidings.system import extras

JKS = b"\xfe\xed\xfe\xed"
"""The magic number of a JKS file."""

PKCS12 = b"\x02\x01\x03"
"""The start of the outer DER sequence of a PKCS12 file: format version 3."""

_TRUSTED, _KEY = 2, 1
"""The entry types of a JKS file."""

_DIGEST_BYTES = 20


class Keystore(msgspec.Struct, frozen=True):
    """The contents of a keystore."""

    certificates: tuple[bytes, ...]
    """The DER-encoded certificates. The private key's certificate comes first."""
    key: bytes | None
    """The DER-encoded, unencrypted private key."""


def read_jks(data: bytes, password: str | None) -> Keystore:
    """Parse a JKS file. The password is needed only for private keys.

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
            key = None if password is None else _decrypt_key(entry.key, password)
    return Keystore((*chain, *trusted), key)


class _Entry(NamedTuple):
    key: bytes | None
    certificates: list[bytes]


class _Reader:
    """Reads integers and byte strings sequentially."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0

    def integer(self, layout: str) -> int:
        (value,) = struct.unpack_from(layout, self._data, self._position)
        self._position += struct.calcsize(layout)
        return int(value)

    def length_prefixed(self, layout: str) -> bytes:
        """Read a length-prefixed byte string."""
        size = self.integer(layout)
        end = self._position + size
        if size < 0 or end > len(self._data):
            raise ValueError("truncated data")
        value = self._data[self._position : end]
        self._position = end
        return value


def _entries(reader: _Reader) -> Iterator[_Entry]:
    reader.integer(">I")
    version = reader.integer(">I")
    for _ in range(reader.integer(">I")):
        kind = reader.integer(">I")
        # The alias and the creation time.
        reader.length_prefixed(">H")
        reader.integer(">Q")
        key = reader.length_prefixed(">i") if kind == _KEY else None
        count = reader.integer(">I") if kind == _KEY else 1
        certificates = []
        for _ in range(count):
            if version > 1:
                # The type of the certificate, which is always X.509.
                reader.length_prefixed(">H")
            certificates.append(reader.length_prefixed(">i"))
        yield _Entry(key, certificates)


def _decrypt_key(encrypted: bytes, password: str) -> bytes:
    """Decrypt a private key that is protected by the proprietary JKS algorithm.

    The last DER value is an octet string: a salt, the masked key, and a digest that verifies the
    password.
    """
    content = _last_octets(encrypted)
    salt, masked = content[:_DIGEST_BYTES], content[_DIGEST_BYTES:-_DIGEST_BYTES]
    secret = password.encode("utf-16-be")
    mask, block = b"", salt
    while len(mask) < len(masked):
        block = hashlib.sha1(secret + block, usedforsecurity=False).digest()
        mask += block
    key = bytes(left ^ right for left, right in zip(masked, mask, strict=False))
    digest = hashlib.sha1(secret + key, usedforsecurity=False).digest()
    if not hmac.compare_digest(digest, content[-_DIGEST_BYTES:]):
        raise InvalidRequest("the password is wrong")
    return key


def _last_octets(data: bytes) -> bytes:
    """Return the content of the octet string after an encrypted key's algorithm identifier."""
    _, inner = der_value(data)
    algorithm_end, _ = der_value(inner)
    return der_value(inner[algorithm_end:])[1]


def der_value(data: bytes) -> tuple[int, bytes]:
    """Return the end position and the content of the first DER value.

    Raises:
        ValueError: The data is too short.
    """
    if len(data) < 2:
        raise ValueError("truncated data")
    size, start = data[1], 2
    if size > 0x80:
        start += size - 0x80
        size = int.from_bytes(data[2:start], "big")
    return start + size, data[start : start + size]


def read_pkcs12(data: bytes, password: str | None) -> Keystore:
    """Parse a PKCS12 file.

    Raises:
        InvalidRequest: The password is wrong, or the library is missing.
    """
    extras.KEYSTORES.require("Reading a PKCS12 keystore")
    from cryptography.hazmat.primitives import serialization  # noqa: PLC0415 -- an extra
    from cryptography.hazmat.primitives.serialization import pkcs12  # noqa: PLC0415

    try:
        keystore = pkcs12.load_pkcs12(data, None if password is None else password.encode())
    except ValueError as error:
        reason = "a password is required" if password is None else "the password is wrong"
        raise InvalidRequest(reason) from error
    own = [] if keystore.cert is None else [keystore.cert]
    der = serialization.Encoding.DER
    key = None
    if keystore.key is not None:
        unencrypted = serialization.NoEncryption()
        key = keystore.key.private_bytes(der, serialization.PrivateFormat.PKCS8, unencrypted)
    certificates = [
        entry.certificate.public_bytes(der) for entry in (*own, *keystore.additional_certs)
    ]
    return Keystore(tuple(certificates), key)
