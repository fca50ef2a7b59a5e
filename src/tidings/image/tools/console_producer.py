"""`kafka-console-producer`."""

import os
import re
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import BinaryIO

import click

from tidings.cli.output import warn
from tidings.client.admin import wait_until_served
from tidings.client.cluster import Cluster
from tidings.client.loading.loader import Loader
from tidings.client.loading.outgoing import Outgoing, in_chunks
from tidings.client.producer import Retries, record_bytes
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest
from tidings.image.tools.client_properties import ClientKind, integer_of, read_properties_file
from tidings.image.tools.command import Tool, last_pairs
from tidings.image.tools.connection import FILE, ToolClient, client_options
from tidings.inputs.lines import read_lines
from tidings.inputs.text import read_separator
from tidings.protocol.batches.record_batch import Compression

RETRY_TIMEOUT_S = 60.0

_SEPARATOR_DEFAULTS = {
    "key.separator": "\t",
    "headers.delimiter": "\t",
    "headers.separator": ",",
    "headers.key.separator": ":",
}
_SWITCHES = ("parse.key", "parse.headers", "ignore.error")

_TUNING_OPTIONS = (
    *("--batch-size", "--max-memory-bytes", "--max-partition-memory-bytes", "--timeout"),
    *("--message-send-max-retries", "--metadata-expiry-ms", "--request-timeout-ms"),
    *("--retry-backoff-ms", "--socket-buffer-size"),
)
"""Options that change when the Java producer sends a record, but not what is stored."""


@click.command(cls=Tool, context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--topic", required=True)
@click.option("--property", "--reader-property", "properties", multiple=True, callback=last_pairs)
@click.option("--reader-config", type=FILE)
@click.option(
    "--compression-codec",
    type=click.Choice([codec.name.lower() for codec in Compression]),
    default="none",
    is_flag=False,
    flag_value="gzip",
)
@click.option("--max-block-ms", type=click.IntRange(0), help="How long to wait for a broker.")
@click.option("--sync", is_flag=True, help="Send each record in a batch of its own.")
@click.option(
    "--request-required-acks",
    type=click.Choice(["all", "-1", "0", "1"]),
    expose_value=False,
    help="All replicas always acknowledge.",
)
@client_options("--producer.config", kind=ClientKind.PRODUCER)
def kafka_console_producer(
    *,
    topic: str,
    properties: Mapping[str, str],
    reader_config: Path | None,
    compression_codec: str,
    max_block_ms: int | None,
    sync: bool,
    client: ToolClient,
) -> None:
    """Send each line of standard input as a record. See also `tidings produce`."""
    size_bytes_max = integer_of(client.properties, "max.request.size")
    parser = _LineParser(read_properties_file(reader_config) | dict(properties), size_bytes_max)

    async def run(cluster: Cluster) -> None:
        leaders = await cluster.leaders(topic, creates=True)
        await wait_until_served(cluster, topic)
        loader = Loader(
            cluster,
            topic,
            leaders,
            SystemClock().now_ms,
            compression=Compression[compression_codec.upper()],
            retries=Retries(RETRY_TIMEOUT_S, warn),
        )
        for records in parser.read(sys.stdin.buffer):
            for chunk in ([record] for record in records) if sync else in_chunks(records):
                await loader.send(chunk)

    client.with_timeout(max_block_ms).run(run)


kafka_console_producer.params += [
    click.Option([name], type=click.IntRange(0), expose_value=False, help="Has no effect.")
    for name in _TUNING_OPTIONS
]


class _LineParser:
    """Turns lines into records, as Kafka's LineMessageReader does."""

    def __init__(self, properties: Mapping[str, str], size_bytes_max: int | None) -> None:
        """Raise UsageError if the properties are unsupported or ambiguous."""
        known = {*_SEPARATOR_DEFAULTS, *_SWITCHES, "null.marker"}
        if unsupported := sorted(properties.keys() - known):
            raise click.UsageError(f"Unsupported properties: {', '.join(unsupported)}.")
        self._size_bytes_max = size_bytes_max
        self._is_on = {
            name: properties.get(name, "").strip().lower() == "true" for name in _SWITCHES
        }
        self._separators = {
            name: os.fsencode(properties.get(name, default))
            for name, default in _SEPARATOR_DEFAULTS.items()
        }
        marker = properties.get("null.marker")
        self._null = None if marker is None else os.fsencode(marker)
        _, *of_headers = self._separators.values()
        if len(set(of_headers)) < len(of_headers) or self._null in self._separators.values():
            raise click.UsageError("null.marker and the separators of headers must all differ.")
        try:
            self._between_headers = re.compile(self._separators["headers.separator"])
        except re.error as error:
            raise click.UsageError(f"headers.separator is an invalid pattern: {error}.") from error

    def read(self, source: BinaryIO) -> Iterator[list[Outgoing]]:
        """Yield records as they arrive. Those before an invalid line come before its error."""
        number = 0
        for lines in read_lines(source):
            records = []
            try:
                # In Java, a lone CR also ends a line.
                for line in (part for _, text in lines for part in text.split(b"\r")):
                    number += 1
                    records.append(self._record(number, line))
            except InvalidRequest as error:
                yield records
                raise InvalidRequest(f"line {number}: {error}") from error
            yield records

    def _record(self, number: int, line: bytes) -> Outgoing:
        headers = key = None
        if self._is_on["parse.headers"]:
            headers, line = self._split(line, "headers.delimiter")
        if self._is_on["parse.key"]:
            key, line = self._split(line, "key.separator")
        pairs = [] if headers is None or headers == self._null else self._header_pairs(headers)
        record = Outgoing(
            number, self._or_null(key), self._or_null(line), [*map(self._header, pairs)]
        )
        if self._size_bytes_max is not None and record_bytes(record) > self._size_bytes_max:
            raise InvalidRequest(f"the record exceeds max.request.size ({self._size_bytes_max})")
        return record

    def _split(self, text: bytes, name: str) -> tuple[bytes | None, bytes]:
        """Return the text before and after a separator, or None and the text if that is allowed."""
        separator = self._separators[name]
        if separator not in text and not self._is_on["ignore.error"]:
            # Kafka fails here, but a shell user who writes `\t` means a tab.
            separator = read_separator(os.fsdecode(separator))
        if (position := text.find(separator)) >= 0:
            return text[:position], text[position + len(separator) :]
        if self._is_on["ignore.error"]:
            return None, text
        raise InvalidRequest(f"the {name} {os.fsdecode(separator)!r} is missing")

    def _header_pairs(self, headers: bytes) -> list[bytes]:
        pairs = self._between_headers.split(headers)
        # Java drops empty strings at the end, unless the input is empty.
        while headers and pairs and not pairs[-1]:
            pairs.pop()
        return pairs

    def _header(self, pair: bytes) -> tuple[str, bytes | None]:
        name, value = self._split(pair, "headers.key.separator")
        if name is None:
            return pair.decode(errors="replace"), None
        if name == self._null:
            raise InvalidRequest("the name of a header cannot be null")
        return name.decode(errors="replace"), self._or_null(value)

    def _or_null(self, data: bytes | None) -> bytes | None:
        return None if data == self._null else data
