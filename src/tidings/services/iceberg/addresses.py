"""The addresses (URLs) at which readers find table files.

Every file is a blob named `table/<origin>/<number>`, where the origin identifies a reserved range
of file names. A file's address ends with its name:

    s3://tidings/<topic id>/table/<origin>/<number>.avro      only the broker serves this bucket
    s3://<bucket>/<path>/table/<origin>/<number>.avro         the blob itself, in an S3 store

In S3, all tables share one folder, as do tables created by earlier versions. Readers select
credentials by address prefix, so each table's origins start with a table-specific tag.
"""

import re
import zlib
from typing import NamedTuple
from uuid import NAMESPACE_URL, uuid5

from tidings.core.table_documents import EXTENSION, FOLDER, file_name

BROKER_ONLY = "s3://tidings/", EXTENSION
"""The address prefix and suffix to use when the blobs are not stored in S3."""

_FOLDER = FOLDER.rstrip("/")
_NAME = re.compile(r"table/[0-9a-z]+/[0-9]+(?!.*table/)")
_PATH = re.compile(r".*/([0-9a-f]+)/(\d{1,9})(?:\.avro|/\d+-[0-9a-f-]{36}\.metadata\.json)?")


class Addresses(NamedTuple):
    """Converts between file names and addresses."""

    prefix: str
    suffix: str

    @property
    def location(self) -> str:
        """The folder that holds the files, which Iceberg calls the table's location."""
        return f"{self.prefix}{_FOLDER}"

    def of_new_table(self, topic_id: bytes) -> Addresses:
        """Return the addresses for a new table in this store."""
        if self != BROKER_ONLY:
            return self
        return Addresses(f"{self.prefix}{topic_id.hex()}/", self.suffix)

    def at(self, location: str) -> Addresses:
        """Return the addresses for an existing table, whose location never changes."""
        return Addresses(location.removesuffix(_FOLDER), self.suffix)

    def address(self, name: str) -> str:
        """Return the address of a file."""
        return f"{self.prefix}{name}{self.suffix}"

    def metadata_address(self, name: str, version: int) -> str:
        """Return a metadata file address with the suffix that the Iceberg specification requires.

        Only the broker can serve this address, because the blob has a different name.
        """
        folder = f"{self.location}/metadata/{name.removeprefix(FOLDER)}"
        return f"{folder}/{version:05}-{uuid5(NAMESPACE_URL, name)}.metadata.json"


def name_in(address: str) -> str:
    """Extract the file name from an address, regardless of which store it points to."""
    name = _NAME.search(address)
    assert name is not None, f"{address} is not a table file"
    return name[0]


def requested_file(path: str) -> tuple[str, str] | None:
    """Parse a request path into the file's origin and name. Return None if it does not match."""
    file = _PATH.fullmatch(path)
    return None if file is None else (file[1], file_name(file[1], int(file[2])))


def origin_tag(topic_id: bytes) -> str:
    """Return the tag that prefixes every origin reserved for a topic's table.

    The tag is derived from the topic id.
    """
    return f"{zlib.crc32(topic_id):08x}"
