r"""Reads certificates and private keys in PEM, also from files that were changed by other programs.

OpenSSL needs ASCII with a line end after each marker. Editors, shells and container tools may add a
byte-order mark, encode the file as UTF-16, change line ends, indent lines, or put all in one line,
with spaces or `\n` between the former lines. All of these are read.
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

_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----", re.DOTALL)
_ESCAPED_END = re.compile(r"(?:\\r)?\\n")
_HEADER = re.compile(r"\s*((?:Proc-Type|DEK-Info):\s*\S+)")
"""How encrypted keys of old tools begin."""

_BEGIN = b"-----BEGIN "
_DER_SEQUENCE = b"\x30"


class Pem(NamedTuple):
    """The contents of a source, each as PEM for OpenSSL."""

    certificates: tuple[str, ...]
    keys: tuple[str, ...]


def read_pem(source: PemSource, password: str | None = None) -> Pem:
    """Return what is in a source, in its order.

    `password` is that of a file which is a keystore of Java. Its key is not encrypted any more.

    Raises:
        InvalidRequest: It cannot be read, or has something else.
    """
    if isinstance(source, PemText):
        text = source.text
    else:
        data = _data(source)
        if _BEGIN not in data and (found := _converted(source, data, password)) is not None:
            return found
        text = _text(data)
    blocks = [(label, body) for label, body in _BLOCK.findall(_ESCAPED_END.sub("\n", text)) if body]
    if not blocks:
        if isinstance(source, PemText):
            raise InvalidRequest(f"{source} has no text of a PEM file.")
        raise _foreign(source)
    certificates, keys = [], []
    for label, body in blocks:
        if label.endswith("CERTIFICATE"):
            certificates.append(_certificate(body, source))
        elif label.endswith("PRIVATE KEY"):
            keys.append(_block(label, body))
    return Pem(tuple(certificates), tuple(keys))


def _data(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except OSError as error:
        raise InvalidRequest(f"{file} cannot be read: {error.strerror}.") from error


def _text(data: bytes) -> str:
    try:
        return decode_text(data)
    except UnicodeDecodeError:
        # Comments may be in any encoding; the rest is ASCII.
        return data.decode("latin-1")


def _converted(file: Path, data: bytes, password: str | None) -> Pem | None:
    """Return what a keystore or a certificate in DER has; None if the file is neither."""
    try:
        if data.startswith(JKS):
            found = read_jks(data, password)
        elif data[:1] != _DER_SEQUENCE:
            return None
        elif der_value(data)[1].startswith(PKCS12):
            found = read_pkcs12(data, password)
        else:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=data)
            found = Keystore((data,), None)
    except InvalidRequest as error:
        raise InvalidRequest(f"{file} cannot be opened: {error}.") from error
    except (ValueError, struct.error, ssl.SSLError):
        return None
    keys = (
        [] if found.key is None else [_block("PRIVATE KEY", base64.b64encode(found.key).decode())]
    )
    return Pem(tuple(map(ssl.DER_cert_to_PEM_cert, found.certificates)), tuple(keys))


def _foreign(file: Path) -> InvalidRequest:
    """Return what to say of a file that has something else."""
    return InvalidRequest(
        f"{file} is not a PEM file, nor a keystore that can be read. Convert it: openssl pkcs12 "
        f"-in {file} -out broker.pem, after keytool -importkeystore -deststoretype pkcs12 if it is "
        "of another type."
    )


def _block(label: str, body: str) -> str:
    """Return a block with normal line ends and without other white space."""
    headers = []
    while (header := _HEADER.match(body)) is not None:
        headers.append(" ".join(header[1].split()))
        body = body[header.end() :]
    lines = [*headers, ""] if headers else []
    lines += wrap("".join(body.split()), _LINE_CHARACTERS)
    return "\n".join([f"-----BEGIN {label}-----", *lines, f"-----END {label}-----", ""])


def _certificate(body: str, source: PemSource) -> str:
    """Return a certificate without the trust settings that OpenSSL can append to it."""
    try:
        data = base64.b64decode("".join(body.split()), validate=True)
        end, _ = der_value(data)
    except ValueError as error:
        raise InvalidRequest(f"{source} cannot be used: a certificate in it is damaged.") from error
    return _block("CERTIFICATE", base64.b64encode(data[:end]).decode())


@contextmanager
def as_file(text: str) -> Iterator[str]:
    """Keep a text in a file while the block runs, because OpenSSL reads keys only from files."""
    if sys.platform == "linux":
        # It is in memory, so it needs no writable folder.
        with os.fdopen(os.memfd_create("pem"), "w", encoding="ascii") as file:
            file.write(text)
            file.flush()
            yield f"/proc/self/fd/{file.fileno()}"
    else:
        with tempfile.TemporaryDirectory(prefix="tidings-") as folder:
            path = Path(folder) / "pem"
            path.write_text(text, encoding="ascii")
            yield str(path)
