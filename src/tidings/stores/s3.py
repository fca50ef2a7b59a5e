"""The blob store on S3 and compatible stores, Google Cloud Storage, or Azure.

Requires the `s3` extra.

    <path of the URL>/<journal>/<name>.blob    a blob; its CRC-32 as metadata `crc32`
    <path of the URL>/<journal>/table/….avro   the same for Iceberg table files

Names stay readable. Each byte other than an ASCII letter, a digit, a hyphen or a separating slash
becomes `_` and two hexadecimal digits, and an empty part becomes `_`. So no key is a folder prefix
of another, which some servers cannot store. A name that would be too long becomes `_long/` and its
SHA-256.

Objects are listed only to check whether a store is empty. Blobs are deleted one by one, because
some servers have no bulk delete. A put is never retried here, since a late one must not arrive
after a delete; a caller that retries writes the same bytes again. Reads are retried within their
deadline.
"""

import asyncio
import os
import re
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from datetime import timedelta
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar
from urllib.parse import parse_qsl, urlsplit, urlunsplit

import obstore
from obstore.exceptions import BaseError, NotFoundError, PermissionDeniedError, UnauthenticatedError
from obstore.store import S3Store, from_url

from tidings.core.table_documents import EXTENSION, FOLDER
from tidings.errors import Corrupt, InvalidRequest, Unavailable
from tidings.ports import AccessDenied, SearchableBlobStore

if TYPE_CHECKING:
    from obstore.store import ObjectStore, RetryConfig

T = TypeVar("T")

SCHEMES = ("s3", "s3a", "gs", "az", "adl", "azure", "abfs", "abfss", "https")

TIMEOUT_S = 15.0
"""The timeout of a call; blobs can exceed 16 MiB."""

CONNECT_TIMEOUT_S = 3.0

ENDING_S = 0.05
"""How long to wait for the thread that delivered the last response to stop running Python code.

If the interpreter exited earlier, that thread would abort the process (with asyncio's loop, not
with uvloop).
"""

READ_RETRIES_MAX = 3
"""The maximum number of retries of a failed read, within its timeout."""

PART_BYTES = 8 * 1024 * 1024
"""Larger blobs are uploaded in concurrent parts of this size."""

CONCURRENT_PARTS_MAX = 4

KEY_CHARACTERS_MAX = 400
"""Object stores allow at least 1,024 bytes, including the URL's path and the journal's name."""

_UNSAFE = re.compile(rb"[^A-Za-z0-9-]")
_CRC = "crc32"
_CODE = re.compile(r"<Code>(\w+)</Code>")
_MISSING = ("NoSuchKey", "BlobNotFound")
"""The only error codes that prove that an object does not exist.

Servers also return "not found" for a missing bucket, account or upload, and proxies do so for any
unknown path.
"""

_MISSES = (FileNotFoundError, NotFoundError)
_FAILURES = (BaseError, OSError)
"""The library raises built-in exceptions where one fits."""

_DENIALS = (PermissionDeniedError, UnauthenticatedError, PermissionError)

CLIENT_OPTIONS = frozenset(
    {
        "allow_http",
        "allow_invalid_certificates",
        "connect_timeout",
        "default_content_type",
        "http1_only",
        "http2_keep_alive_interval",
        "http2_keep_alive_timeout",
        "http2_keep_alive_while_idle",
        "http2_only",
        "pool_idle_timeout",
        "pool_max_idle_per_host",
        "proxy_ca_certificate",
        "proxy_excludes",
        "proxy_url",
        "timeout",
        "user_agent",
    }
)
"""HTTP client options, which obstore takes separately from the store's options."""

_PROVIDER_OPTIONS = ("AWS_", "AZURE_", "GOOGLE_")
"""The prefixes of the environment variables from which the library reads options."""

MESSAGE_CHARACTERS_MAX = 300


class _Missing(Unavailable):
    """The server reports that the object does not exist."""


class _Unexplained(Unavailable):
    """The server returned "not found" without saying what is missing."""


@asynccontextmanager
async def open_s3(
    url: str, journal: str = "journal", *, timeout_s: float = TIMEOUT_S
) -> AsyncIterator["S3BlobStore"]:
    """Open the blob store of a journal, and check that it responds.

    Args:
        url: `s3://bucket/path`, `gs://…`, `az://…`; obstore options may follow, such as
            `?region=eu-central-1&endpoint=https://127.0.0.1:9000`, and `ca=FILE` with the
            server's CA certificate. The library takes credentials from the
            environment (AWS_ACCESS_KEY_ID and so on), and options too (AWS_ENDPOINT_URL).
        journal: The journal's name, which is part of every key.
        timeout_s: How long a call may take.

    Raises:
        InvalidRequest: The URL or one of its options is invalid.
        Unavailable: No server responds, or the server rejects this client.
    """
    store = S3BlobStore(url, journal, timeout_s=timeout_s)
    try:
        await store.get("never put")
        yield store
    finally:
        await asyncio.sleep(ENDING_S)


class S3BlobStore:
    """The blobs of one journal. Created by `open_s3`."""

    can_delete = True

    def __init__(self, url: str, journal: str, *, timeout_s: float = TIMEOUT_S) -> None:
        """Connects when it is first used; see `open_s3`."""
        self._timeout_s = timeout_s
        self._prefix = encoded(journal)
        self._writer = _store(url, timeout_s, retries_max=0)
        self._reader = _store(url, timeout_s, retries_max=READ_RETRIES_MAX)

    def _key(self, name: str) -> str:
        extension = EXTENSION if name.startswith(FOLDER) else ".blob"
        return f"{self._prefix}/{encoded(name)}{extension}"

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        await self._answer(
            lambda: obstore.put_async(
                self._writer,
                self._key(name),
                data,
                attributes={_CRC: f"{zlib.crc32(data):08x}"},
                use_multipart=len(data) > PART_BYTES,
                chunk_size=PART_BYTES,
                max_concurrency=CONCURRENT_PARTS_MAX,
            )
        )

    async def get(self, name: str) -> bytes | None:
        """See `BlobStore`."""

        async def get() -> bytes:
            response = await obstore.get_async(self._reader, self._key(name))
            data = bytes(await response.bytes_async())
            crc = response.attributes.get(_CRC, "")
            if crc and crc != f"{zlib.crc32(data):08x}":
                raise Corrupt(f"blob {name} is damaged: it fails its checksum")
            return data

        return await self._find(get)

    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        """See `BlobStore`. The server reads only the range, so the checksum is not verified."""

        async def get() -> bytes:
            try:
                # Request at least one byte, because servers reject an empty range, sometimes
                # without a code.
                data = await obstore.get_range_async(
                    self._reader, self._key(name), start=position, length=max(size_bytes, 1)
                )
                return bytes(data)[:size_bytes]
            except _MISSES:
                raise
            except _FAILURES:
                # Servers reject a range that starts at the end of the blob.
                if position < (await obstore.head_async(self._reader, self._key(name)))["size"]:
                    raise
                return b""

        return await self._find(get)

    async def delete(self, name: str) -> None:
        """See `BlobStore`."""
        try:
            await self._find(lambda: obstore.delete_async(self._writer, self._key(name)))
        except _Unexplained:
            # Azure deletes in batches, whose responses have no error code. Its read responses do.
            if await self.get_range(name, 0, 1) is not None:
                raise

    async def is_empty(self) -> bool:
        """See `SearchableBlobStore`."""

        async def look() -> bool:
            async for chunk in obstore.list(self._reader, self._prefix, chunk_size=1):
                if chunk:
                    return False
            return True

        return await self._answer(look)

    async def _find(self, call: Callable[[], Awaitable[T]]) -> T | None:
        """Send an S3 request; return None if the object does not exist.

        Raises:
            Unavailable: The call timed out or was rejected.
        """
        try:
            return await self._answer(call)
        except _Missing:
            return None

    async def _answer(self, call: Callable[[], Awaitable[T]]) -> T:
        """Send an S3 request and return its response.

        Raises:
            Unavailable: The call timed out or was rejected.
        """
        try:
            async with asyncio.timeout(self._timeout_s):
                return await call()
        except _MISSES as error:
            code = _CODE.search(str(error))
            if code is None:
                raise _Unexplained(
                    "the object store reported a missing object without an error code: "
                    f"{_error_text(error)}"
                ) from error
            kind = _Missing if code[1] in _MISSING else Unavailable
            raise kind(f"the object store returned {code[1]}: {_error_text(error)}") from error
        except TimeoutError as error:
            raise Unavailable(
                f"the object store did not respond within {self._timeout_s:g} s"
            ) from error
        except _FAILURES as error:
            kind = AccessDenied if isinstance(error, _DENIALS) else Unavailable
            raise kind(
                f"the object store refused or cannot be reached: {_error_text(error)}"
            ) from error


def _error_text(error: Exception) -> str:
    return str(error)[:MESSAGE_CHARACTERS_MAX]


def encoded(name: str) -> str:
    """Encode a blob name for use in an object key, as the module's docstring describes."""
    parts = [_UNSAFE.sub(_escape, part.encode()).decode() or "_" for part in name.split("/")]
    key = "/".join(parts)
    return key if len(key) <= KEY_CHARACTERS_MAX else f"_long/{sha256(name.encode()).hexdigest()}"


def _escape(match: re.Match[bytes]) -> bytes:
    return b"_%02X" % match[0][0]


def _store(url: str, timeout_s: float, *, retries_max: int) -> "ObjectStore":
    parts = urlsplit(url)
    if parts.scheme not in SCHEMES:
        raise InvalidRequest(f"{url!r} is not the URL of an object store, such as s3://bucket/path")
    # Options differ by provider, so the library validates them.
    options: Any = dict(parse_qsl(parts.query, keep_blank_values=True))
    client: Any = {
        "timeout": timedelta(seconds=timeout_s),
        "connect_timeout": timedelta(seconds=min(timeout_s, CONNECT_TIMEOUT_S)),
        "allow_http": _names_plain_http(options),
    }
    retries: RetryConfig = {
        "max_retries": retries_max,
        "retry_timeout": timedelta(seconds=timeout_s),
    }
    if ca := options.pop("ca", None):
        client["root_certificate"] = _read(ca)
    client |= {name: options.pop(name) for name in CLIENT_OPTIONS & options.keys()}
    base_url = urlunsplit(parts._replace(query=""))

    make = partial(from_url, base_url, client_options=client, retry_config=retries)
    try:
        store: ObjectStore = make(config=options)
        if isinstance(store, S3Store):
            options.setdefault("disable_bulk_delete", "true")
            store = make(config=options)
    except (*_FAILURES, ValueError) as error:
        raise InvalidRequest(f"{url!r} cannot be used: {error}") from error
    return store


def _names_plain_http(options: Mapping[str, str]) -> bool:
    """Whether the URL or the environment specifies an endpoint without TLS."""
    variables = {
        name: value for name, value in os.environ.items() if name.startswith(_PROVIDER_OPTIONS)
    }
    return any(
        name.lower().endswith(("endpoint", "endpoint_url", "endpoint_url_s3", "base_url"))
        and value.startswith("http://")
        for name, value in (*variables.items(), *options.items())
    )


def _read(path: str) -> bytes:
    try:
        return Path(path).read_bytes()
    except OSError as error:
        raise InvalidRequest(f"{path} cannot be read: {error.strerror}") from error


_blob_store: type[SearchableBlobStore] = S3BlobStore
