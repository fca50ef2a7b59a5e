"""Stores each blob as one object.

    <path of the URL>/<journal>/<name>.blob    a blob; its CRC-32 as metadata `crc32`
    <path of the URL>/<journal>/table/….avro   the same for Iceberg table files

Names stay readable. Each byte other than an ASCII letter, a digit, a hyphen or a separating slash
becomes `_` and two hexadecimal digits, and an empty part becomes `_`. So no key is a folder prefix
of another, which some servers cannot store. A name that would be too long becomes `_long/` and its
SHA-256.

Objects are listed only to check whether a store is empty. Blobs are deleted one by one, because
some servers have no bulk delete. Failed calls are not retried here: `engine.retries` does that.
Only the parts of a multipart upload are, because one of many fails too often.
"""

import asyncio
import re
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager, suppress
from functools import partial
from hashlib import sha256
from typing import TYPE_CHECKING

import obstore

from tidings.core.table_documents import EXTENSION, FOLDER
from tidings.errors import Corrupt, Unavailable
from tidings.ports import SearchableBlobStore
from tidings.stores.credential_files import Renewed
from tidings.stores.s3.address import S3Address
from tidings.stores.s3.downloads import Downloads
from tidings.stores.s3.failures import FAILURES, MISSES, Missing, Unexplained, translated

if TYPE_CHECKING:
    from obstore import GetOptions
    from obstore.store import ObjectStore


TIMEOUT_S = 15.0
"""The timeout of a call. A large put gets longer if the link has been slow, and a read for as long
as bytes arrive.
"""

TIMEOUT_S_MAX = 600.0

LARGE_PUT_BYTES = 256 * 1024
"""From this size on, the duration of a put shows the speed of the link."""

ENDING_S = 0.05
"""How long to wait for the thread that delivered the last response to stop running Python code.

If the interpreter exited earlier, that thread would abort the process (with asyncio's loop, not
with uvloop).
"""

PART_RETRIES_MAX = 3
"""The maximum number of retries of each request of a multipart upload, within its timeout."""

PART_BYTES = 8 * 1024 * 1024
"""Larger blobs are uploaded in concurrent parts of this size."""

CONCURRENT_PARTS_MAX = 4

KEY_CHARACTERS_MAX = 400
"""Object stores allow at least 1,024 bytes, including the URL's path and the journal's name."""

_UNSAFE = re.compile(rb"[^A-Za-z0-9-]")
_CRC = "crc32"


@asynccontextmanager
async def open_s3(
    url: str, journal: str = "journal", *, timeout_s: float = TIMEOUT_S
) -> AsyncIterator[S3BlobStore]:
    """Open the blob store of a journal, and check that it responds.

    Args:
        url: `s3://bucket/path`, `gs://…`, `az://…`; obstore options may follow, such as
            `?region=eu-central-1&endpoint=https://127.0.0.1:9000`, and `ca=FILE` with the
            server's CA certificate. Options can also be in the environment (AWS_ENDPOINT_URL);
            `credential_chain` describes where credentials come from.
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
        # How long a put may take for each byte, if that is longer than the timeout.
        self._put_s_per_byte = 0.0
        self._prefix = encoded(journal)
        address = S3Address.parse(url)

        def create_clients(contents: Mapping[str, bytes]) -> tuple[ObjectStore, ObjectStore]:
            create = partial(address.client, contents, TIMEOUT_S_MAX)
            return create(retries_max=0), create(retries_max=PART_RETRIES_MAX)

        self._clients = Renewed(address.files, create_clients)
        self._downloads = Downloads(timeout_s)

    @property
    def _client(self) -> ObjectStore:
        return self._clients.current()[0]

    @property
    def _multipart_client(self) -> ObjectStore:
        return self._clients.current()[1]

    def _key(self, name: str) -> str:
        extension = EXTENSION if name.startswith(FOLDER) else ".blob"
        return f"{self._prefix}/{encoded(name)}{extension}"

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        size_bytes, loop = len(data), asyncio.get_running_loop()
        timeout_s = min(max(self._timeout_s, size_bytes * self._put_s_per_byte), TIMEOUT_S_MAX)
        is_multipart = size_bytes > PART_BYTES
        begun_s = loop.time()
        try:
            await self._answer(
                lambda: obstore.put_async(
                    self._multipart_client if is_multipart else self._client,
                    self._key(name),
                    data,
                    attributes={_CRC: f"{zlib.crc32(data):08x}"},
                    use_multipart=is_multipart,
                    chunk_size=PART_BYTES,
                    max_concurrency=CONCURRENT_PARTS_MAX,
                ),
                timeout_s,
            )
        except Unavailable as error:
            if isinstance(error.__cause__, TimeoutError):
                self._note_put(size_bytes, timeout_s)
            raise
        self._note_put(size_bytes, loop.time() - begun_s)

    def _note_put(self, size_bytes: int, taken_s: float) -> None:
        """Allow the next puts three times as long for each byte as this one took."""
        if size_bytes >= LARGE_PUT_BYTES:
            self._put_s_per_byte = 3 * taken_s / size_bytes

    async def get(self, name: str) -> bytes | None:
        """See `BlobStore`."""
        send = partial(obstore.get_async, self._client, self._key(name))
        try:
            with _translating(self._timeout_s):
                response, data = await self._downloads.get(send)
        except Missing:
            return None
        crc = response.attributes.get(_CRC, "")
        if crc and crc != f"{zlib.crc32(data):08x}":
            raise Corrupt(f"blob {name} is damaged: it fails its checksum")
        return data

    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        """See `BlobStore`. The server reads only the range, so the checksum is not verified."""
        # Servers reject an empty range, sometimes without a code.
        options: GetOptions = {"range": (position, position + max(size_bytes, 1))}
        send = partial(obstore.get_async, self._client, self._key(name), options=options)
        try:
            with _translating(self._timeout_s):
                _, data = await self._downloads.get(send, size_bytes)
        except Missing:
            return None
        except Unavailable as error:
            if not isinstance(error.__cause__, (TimeoutError, *MISSES)):
                # Servers reject a range that starts at the end of the blob. If HEAD fails too,
                # report the first error, because only its response has a body with the cause.
                with suppress(Unavailable):
                    head = partial(obstore.head_async, self._client, self._key(name))
                    if position >= (await self._answer(head))["size"]:
                        return b""
            raise
        return data[:size_bytes]

    async def delete(self, name: str) -> None:
        """See `BlobStore`."""
        try:
            with suppress(Missing):
                await self._answer(lambda: obstore.delete_async(self._client, self._key(name)))
        except Unexplained:
            # Azure deletes in batches, whose responses have no error code. Its read responses do.
            if await self.get_range(name, 0, 1) is not None:
                raise

    async def is_empty(self) -> bool:
        """See `SearchableBlobStore`."""

        async def look() -> bool:
            async for chunk in obstore.list(self._client, self._prefix, chunk_size=1):
                if chunk:
                    return False
            return True

        return await self._answer(look)

    async def _answer[T](self, call: Callable[[], Awaitable[T]], timeout_s: float = 0.0) -> T:
        """Send an S3 request and return its response.

        Raises:
            Unavailable: The call timed out or was rejected.
        """
        timeout_s = timeout_s or self._timeout_s
        with _translating(timeout_s):
            async with asyncio.timeout(timeout_s):
                return await call()


@contextmanager
def _translating(timeout_s: float) -> Iterator[None]:
    """Raise Unavailable in place of a timeout or an error of the library."""
    try:
        yield
    except TimeoutError as error:
        raise Unavailable(f"the object store did not respond within {timeout_s:.3g} s") from error
    except FAILURES as error:
        raise translated(error) from error


def encoded(name: str) -> str:
    """Encode a blob name for use in an object key, as the module's docstring describes."""
    parts = [_UNSAFE.sub(_escape, part.encode()).decode() or "_" for part in name.split("/")]
    key = "/".join(parts)
    return key if len(key) <= KEY_CHARACTERS_MAX else f"_long/{sha256(name.encode()).hexdigest()}"


def _escape(match: re.Match[bytes]) -> bytes:
    return b"_%02X" % match[0][0]


_blob_store: type[SearchableBlobStore] = S3BlobStore
