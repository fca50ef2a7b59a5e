r"""Reads certificates and private keys in PEM, including files that other programs have mangled.

OpenSSL needs ASCII with a line break after each marker. Editors, shells and container tools may add
a byte-order mark, encode the file as UTF-16, change line endings, indent lines, or join all lines
with spaces or a literal `\n`. All of these forms are accepted.
"""

import base64
import os
import re
import ssl
import struct
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from textwrap import wrap
from typing import NamedTuple

from tidings.errors import InvalidRequest
from tidings.inputs.config_files import COLLECTION_BYTES_MAX, read_config_bytes
from tidings.inputs.text import decode_text
from tidings.protocol.security.keystores import (
    JKS,
    PKCS12,
    Keystore,
    der_value,
    read_jks,
    read_pkcs12,
)
from tidings.protocol.security.settings import PemSource, PemText

_LINE_CHARACTERS = 64

_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----((?>[^-]*(?:-(?!----)[^-]*)*))-----END \1-----")
_ESCAPED_END = re.compile(r"(?:\\r)?\\n")
_HEADER = re.compile(r"\s*((?:Proc-Type|DEK-Info):\s*\S+)")
"""A header line of a key in the legacy encrypted format."""

_BEGIN = b"-----BEGIN "
_DER_SEQUENCE = b"\x30"


class Pem(NamedTuple):
    """The certificates and keys of a source, each as a PEM block that OpenSSL accepts."""

    certificates: tuple[str, ...]
    keys: tuple[str, ...]


def read_pem(source: PemSource, password: str | None = None) -> Pem:
    """Return the certificates and keys of a source, in order.

    `password` unlocks a Java keystore, whose key is then returned unencrypted.

    Raises:
        InvalidRequest: The source cannot be read, or has an unknown format.
    """
    if isinstance(source, PemText):
        text = source.text
    else:
        data = _read_file(source)
        if _BEGIN not in data and (pem := _convert(source, data, password)) is not None:
            return pem
        text = _decode(data)
    blocks = [(label, body) for label, body in _BLOCK.findall(_ESCAPED_END.sub("\n", text)) if body]
    if not blocks:
        if isinstance(source, PemText):
            raise InvalidRequest(f"{source} does not contain PEM data.")
        raise _unknown_format(source)
    certificates, keys = [], []
    for label, body in blocks:
        if label.endswith("CERTIFICATE"):
            certificates.append(_certificate(body, source))
        elif label.endswith("PRIVATE KEY"):
            keys.append(_block(label, body))
    return Pem(tuple(certificates), tuple(keys))


def _read_file(file: Path) -> bytes:
    try:
        return read_config_bytes(file, COLLECTION_BYTES_MAX)
    except OSError as error:
        raise InvalidRequest(f"Cannot read {file}: {error.strerror}.") from error


def _decode(data: bytes) -> str:
    try:
        return decode_text(data)
    except UnicodeDecodeError:
        # Comments may be in any encoding; the rest is ASCII.
        return data.decode("latin-1")


def _convert(file: Path, data: bytes, password: str | None) -> Pem | None:
    """Convert a keystore or a DER certificate to PEM; return None if the file is neither."""
    try:
        if data.startswith(JKS):
            keystore = read_jks(data, password)
        elif data[:1] != _DER_SEQUENCE:
            return None
        elif der_value(data)[1].startswith(PKCS12):
            keystore = read_pkcs12(data, password)
        else:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=data)
            keystore = Keystore((data,), None)
    except InvalidRequest as error:
        raise InvalidRequest(f"{file} cannot be opened: {error}.") from error
    except ValueError, struct.error, ssl.SSLError:
        return None
    keys = (
        []
        if keystore.key is None
        else [_block("PRIVATE KEY", base64.b64encode(keystore.key).decode())]
    )
    return Pem(tuple(map(ssl.DER_cert_to_PEM_cert, keystore.certificates)), tuple(keys))


def _unknown_format(file: Path) -> InvalidRequest:
    """Return the error for a file in an unknown format."""
    return InvalidRequest(
        f"{file} is neither a PEM file nor a supported keystore. Convert it with: openssl pkcs12 "
        f"-in {file} -out broker.pem. If it is not PKCS12, first run keytool -importkeystore "
        "-deststoretype pkcs12."
    )


def _block(label: str, body: str) -> str:
    """Return a PEM block with normalized line breaks and no other whitespace."""
    headers = []
    while (header := _HEADER.match(body)) is not None:
        headers.append(" ".join(header[1].split()))
        body = body[header.end() :]
    lines = [*headers, ""] if headers else []
    lines += wrap("".join(body.split()), _LINE_CHARACTERS)
    return "\n".join([f"-----BEGIN {label}-----", *lines, f"-----END {label}-----", ""])


def _certificate(body: str, source: PemSource) -> str:
    """Return a certificate as a PEM block, without any trust settings that OpenSSL appended."""
    try:
        data = base64.b64decode("".join(body.split()), validate=True)
        end, _ = der_value(data)
    except ValueError as error:
        raise InvalidRequest(f"{source} cannot be used: a certificate in it is damaged.") from error
    return _block("CERTIFICATE", base64.b64encode(data[:end]).decode())


@contextmanager
def as_file(text: str) -> Iterator[str]:
    """Yield the path of a temporary file with this text; OpenSSL reads keys only from files."""
    if sys.platform == "linux" and hasattr(os, "memfd_create"):
        # An in-memory file needs no writable directory. Conda's Python lacks the function.
        with os.fdopen(os.memfd_create("pem"), "w", encoding="ascii") as file:
            file.write(text)
            file.flush()
            yield f"/proc/self/fd/{file.fileno()}"
    else:
        with tempfile.TemporaryDirectory(prefix="tidings-") as folder:
            path = Path(folder) / "pem"
            path.write_text(text, encoding="ascii")
            yield str(path)
