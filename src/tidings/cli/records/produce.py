"""`tidings produce`: sends lines, rows or a whole file as records."""

import gc
import os
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from typing import BinaryIO

import click

from tidings.cli.client_options import Brokers, broker_option, pairs, run_with_cluster
from tidings.cli.completion import topic_argument
from tidings.cli.option_list import CommandBySection
from tidings.cli.output import say, warn
from tidings.cli.records.produce_destination import KEEP, REMOVE, Destination
from tidings.cli.records.produce_files import check_inputs, open_inputs, start_of
from tidings.cli.records.produce_input import (
    FORMATS,
    LINES,
    RECORDS,
    WHOLE,
    InputSettings,
)
from tidings.cli.records.produce_progress import send_all
from tidings.cli.records.produce_schemas import SchemaChoice
from tidings.cli.settings.values import Duration, InputFile, ParsedValue, Word
from tidings.client.cluster import Cluster
from tidings.client.loading.guard import Choices, Guard, Remedies, Voice
from tidings.client.loading.key_placement import Partitioning
from tidings.client.loading.loader import Loader
from tidings.client.loading.outgoing import Encoders
from tidings.client.loading.resume_point import Position, read_position
from tidings.client.loading.target import Target
from tidings.client.producer import Retries
from tidings.client.schemas import RegisteredSchemas
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest
from tidings.inputs.rows.model import RowOptions, read_delimiter, read_types
from tidings.inputs.text import read_encoding, read_separator
from tidings.protocol.batches.headers import Headers
from tidings.protocol.batches.partitioning import JAVA, PARTITIONER_NAMES
from tidings.protocol.batches.record_batch import Compression
from tidings.system import extras

_ALLOCATIONS_PER_COLLECTION = 100_000
"""More than a chunk needs. Rows have no cycles, so searching them for garbage only costs time."""


_RESEND_REMEDY = "To give them the current time, add --resend, which also chooses their partitions."
_SCHEMA_REMEDIES = {
    "key": "To serialize it, add --key-schema {subject}.",
    "value": "To serialize it, add --schema {subject}.",
}


def _headers(context: click.Context, parameter: click.Parameter, texts: Sequence[str]) -> Headers:
    """Parse `--header`. A name may repeat. As in kcat, a name alone has a null value."""
    del context, parameter
    headers = []
    for text in texts:
        name, equals, value = text.partition("=")
        # In rpk and curl, a colon separates the value, which must not become part of a name.
        if not name or (not equals and ":" in name):
            raise click.BadParameter(f"Expected NAME=VALUE, or NAME for null, not {text!r}.")
        headers.append((name, os.fsencode(value) if equals else None))
    return headers


def _csv_options[Command: Callable[..., object]](command: Command) -> Command:
    options = [
        click.option(
            "--delimiter",
            type=ParsedValue("character", read_delimiter),
            help=r"CSV: the delimiter, such as ';' or '\t'. Default: detected.",
        ),
        click.option(
            "--decimal",
            type=click.Choice([".", ","]),
            help="CSV: the decimal mark. Default: detected.",
        ),
        click.option(
            "--skip-lines",
            type=click.IntRange(min=0),
            help="CSV: the number of lines above the header. Default: detected.",
        ),
        click.option(
            "--skip-footer",
            type=click.IntRange(min=0),
            help="CSV: the number of rows to drop at the end.",
        ),
        click.option(
            "--columns", metavar="NAME,…", help="CSV: column names for a file without a header."
        ),
        click.option(
            "--type",
            "types",
            multiple=True,
            metavar="COLUMN=TYPE",
            callback=pairs,
            help="CSV: set the type of a column to string, number or boolean. Can be repeated.",
        ),
        click.option(
            "--no-quoting", is_flag=True, help="CSV: quotation marks are ordinary characters."
        ),
        click.option(
            "--keep-empty-rows", is_flag=True, help="CSV: also send rows with only empty cells."
        ),
    ]
    for option in reversed(options):
        command = option(command)
    return command


# Extra arguments are accepted so that the error can explain them.
@click.command(cls=CommandBySection, context_settings={"allow_extra_args": True})
@topic_argument
@click.option(
    "--file",
    "sources",
    type=InputFile(),
    multiple=True,
    default=["-"],
    show_default="standard input",
    help="The file to read. Can be repeated: all files are validated before anything is sent, and "
    "are sent in order.",
)
@click.option(
    "--format",
    "input_format",
    type=Word(FORMATS, {"tsv": "csv", "ndjson": "jsonl"}),
    help="The input format. csv, json, jsonl and parquet give one JSON record for each row; whole "
    "gives a single record. Default: from the file name, or else lines.",
)
@click.option(
    "--json",
    "as_json",
    is_flag=True,
    help="Read complete records, as printed by `tidings consume --json`, `kcat -J` or rpk.",
)
@click.option(
    "--key-field",
    metavar="FIELD",
    help="Take each key from this field, such as id or customer.id. Lines must be JSON.",
)
@click.option("-k", "--constant-key", metavar="KEY", help="Give all records this key.")
@click.option(
    "-K",
    "--key-separator",
    type=ParsedValue("text", read_separator),
    help=r"Split each line into key and value at this separator, such as ':' or '\t'.",
)
@click.option(
    "-Z",
    "--empty-as-null",
    is_flag=True,
    help="With --key-separator: send an empty key or value as null. A null value is a tombstone.",
)
@click.option(
    "-H",
    "--header",
    "headers",
    multiple=True,
    metavar="NAME[=VALUE]",
    callback=_headers,
    help="Add a header to all records. A name alone has a null value. Can be repeated.",
)
@click.option(
    "-p", "--partition", type=click.IntRange(min=0), help="Send all records to this partition."
)
@click.option(
    "--any-partition",
    is_flag=True,
    help="With --json: ignore the partitions in the input, so that keys decide.",
)
@click.option(
    "--keep-partitions",
    is_flag=True,
    help="With --json: keep the partitions of records with a key, although the source topic has "
    "another number of partitions. Later records of a key may then go to another partition.",
)
@click.option(
    "--partitioner",
    type=Word(PARTITIONER_NAMES),
    help=f"How a key decides the partition, by librdkafka's names. {JAVA} is Java's, "
    "consistent_random is librdkafka's default, and fnv1a_random is Sarama's. Default: the one "
    "that fits the topic's recent keys, Java's first.",
)
@click.option(
    "--resend",
    is_flag=True,
    help="With --json: give each record the current time, and the partition that its dead-letter "
    "headers name, or else the partition of its key.",
)
@click.option(
    "--failure-headers",
    type=Word([KEEP, REMOVE]),
    help="With --resend: what to do with the headers that frameworks add for failures and retries. "
    "Default: keep them, with a warning.",
)
@click.option(
    "--any-origin",
    is_flag=True,
    help="With --resend: also send the dead letters that came from another topic.",
)
@click.option(
    "--schema",
    metavar="SUBJECT[@VERSION]",
    help="Serialize JSON values with this registered Avro, Protobuf or JSON schema.",
)
@click.option("--message", metavar="NAME", help="The Protobuf message type for --schema.")
@click.option("--key-schema", metavar="SUBJECT[@VERSION]", help="Like --schema, for keys.")
@click.option("--key-message", metavar="NAME", help="The Protobuf message type for --key-schema.")
@click.option(
    "--allow-rounding",
    is_flag=True,
    help="Send values that their schema changes, such as a number with more digits than a float.",
)
@click.option(
    "--plain-json",
    is_flag=True,
    help="Store JSON as it is, although the topic has a registered schema.",
)
@click.option(
    "--encoding",
    type=ParsedValue("name", read_encoding),
    help="The text encoding, such as windows-1252. Default: from the byte-order mark, or UTF-8.",
)
@_csv_options
@click.option(
    "-z",
    "--compression",
    type=Word([codec.name.lower() for codec in Compression]),
    default="none",
    show_default=True,
    help="The compression codec.",
)
@click.option(
    "--retry-timeout",
    "retry_timeout_s",
    type=Duration(min=0),
    default=60,
    show_default=True,
    help="How long to retry while the broker is unavailable, in seconds or as a duration.",
)
@click.option(
    "--resume-at",
    type=ParsedValue("position", read_position),
    help="Continue a load of the same input at the position that it printed.",
)
@click.option(
    "--skip-refused",
    is_flag=True,
    help="Name each record that the topic refuses for its content, and go on without it.",
)
@click.option(
    "--ignore-retention",
    is_flag=True,
    help="Also send records that the topic's retention would delete at once.",
)
@broker_option
def produce(  # noqa: PLR0913 -- one for each option
    *,
    topic: str,
    sources: Sequence[BinaryIO],
    input_format: str | None,
    as_json: bool,
    key_field: str | None,
    constant_key: str | None,
    key_separator: bytes | None,
    empty_as_null: bool,
    headers: Headers,
    partition: int | None,
    any_partition: bool,
    keep_partitions: bool,
    partitioner: str | None,
    resend: bool,
    failure_headers: str | None,
    any_origin: bool,
    schema: str | None,
    message: str | None,
    key_schema: str | None,
    key_message: str | None,
    allow_rounding: bool,
    plain_json: bool,
    encoding: str | None,
    delimiter: str | None,
    decimal: str | None,
    skip_lines: int | None,
    skip_footer: int | None,
    columns: str | None,
    types: dict[str, str],
    no_quoting: bool,
    keep_empty_rows: bool,
    compression: str,
    retry_timeout_s: float,
    resume_at: Position | None,
    skip_refused: bool,
    ignore_retention: bool,
    broker: Brokers,
) -> None:
    """Send records to TOPIC from standard input or a file.

    Each line is a record, and blank lines are skipped. In CSV, JSON, JSON Lines and Parquet files,
    each row is a JSON record. The broker may create the topic if it does not exist.

    Retries store no record twice. After a failure, the output says how to continue.
    """
    if extra := click.get_current_context().args:
        raise click.UsageError(
            f"Unexpected argument {extra[0]!r}. To send a file, use --file {extra[0]}. To send "
            "text, put `echo TEXT |` before the command."
        )
    key_options = {
        "--key-field": key_field,
        "--constant-key": constant_key,
        "--key-separator": key_separator,
    }
    key_sources = [name for name, value in key_options.items() if value is not None]
    partition_options = {
        "--resend": resend,
        "--partition": partition is not None,
        "--any-partition": any_partition,
        "--keep-partitions": keep_partitions,
    }
    placements = [name for name, is_given in partition_options.items() if is_given]
    conflicts = {
        "--json and --format cannot be combined.": as_json and input_format,
        "--json and --key-separator cannot be combined.": as_json and key_separator,
        f"{' and '.join(key_sources)} cannot be combined.": len(key_sources) > 1,
        "--key-field requires CSV, JSON, JSON Lines or Parquet.": key_field is not None
        and (as_json or input_format in (LINES, WHOLE)),
        "--key-separator requires --format lines.": key_separator
        and input_format not in (None, LINES),
        "--empty-as-null requires --key-separator.": empty_as_null and not key_separator,
        "--resend requires --json.": resend and not as_json,
        f"{' and '.join(placements)} each choose the partitions. Use one.": len(placements) > 1,
        "--failure-headers requires --resend.": failure_headers and not resend,
        "--any-origin requires --resend.": any_origin and not resend,
        "--partition and --partitioner cannot be combined.": partitioner and partition is not None,
        "--any-partition requires --json.": any_partition and not as_json,
        "--keep-partitions requires --json.": keep_partitions and not as_json,
        "--encoding does not apply to --format whole.": encoding and input_format == WHOLE,
        "--message requires --schema.": message and not schema,
        "--key-message requires --key-schema.": key_message and not key_schema,
        "--allow-rounding requires --schema or --key-schema.": allow_rounding
        and not (schema or key_schema),
        "--key-schema requires --key-field, --constant-key, --key-separator or --json.": key_schema
        and not (key_sources or as_json),
    }
    for conflict, applies in conflicts.items():
        if applies:
            raise click.UsageError(conflict)
    try:
        if schema or key_schema:
            extras.REGISTRY.require("Producing with a schema")
        names = columns.split(",") if columns else ()
        rows = RowOptions(
            encoding,
            delimiter,
            decimal,
            skip_lines,
            skip_footer,
            names,
            read_types(types),
            is_quoted=not no_quoting,
            keeps_empty_rows=keep_empty_rows,
        )
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    start = start_of(sources, resume_at)
    chosen_format = RECORDS if as_json else LINES if key_separator else input_format
    destination = Destination(
        topic,
        headers,
        partition,
        partitioner,
        any_partition=any_partition,
        resends=resend,
        any_origin=any_origin,
        failure_headers=failure_headers,
    )
    codec = Compression[compression.upper()]

    async def act(cluster: Cluster) -> None:
        encoders, catalog = Encoders(), None
        if schema or key_schema:
            schemas = RegisteredSchemas()
            await schemas.refresh(cluster)
            catalog = schemas.decoder.catalog
            encoders = Encoders(
                *(
                    SchemaChoice(*choice).encoder(schemas, allows_rounding=allow_rounding)
                    for choice in (("key", key_schema, key_message), ("value", schema, message))
                )
            )
        with ExitStack() as cleanup:
            cleanup.callback(gc.set_threshold, *gc.get_threshold())
            gc.set_threshold(_ALLOCATIONS_PER_COLLECTION)
            try:
                settings = InputSettings(
                    chosen_format,
                    key_field,
                    constant_key,
                    key_separator,
                    rows,
                    encoders,
                    empty_as_null,
                    splits_binary=chosen_format == LINES,
                )
                inputs = open_inputs(sources, settings, cleanup)
                leaders = await destination.open(cluster)
                retries = Retries(retry_timeout_s, warn)
                guard = Guard(
                    Target(cluster, topic, leaders, retries, catalog),
                    Choices(
                        Partitioning(partitioner) if partitioner else None,
                        keeps_partitions=keep_partitions or partition is not None,
                        allows_plain_json=plain_json,
                        serialized=encoders.parts,
                        ignores_retention=ignore_retention,
                        compression=codec,
                    ),
                    Remedies("" if placements else _RESEND_REMEDY, _SCHEMA_REMEDIES),
                    Voice(partial(say, err=True), warn),
                )
                loader = Loader(
                    cluster,
                    topic,
                    leaders,
                    SystemClock().now_ms,
                    compression=codec,
                    guard=guard,
                    retries=retries,
                    start=start,
                    on_refusal=warn if skip_refused else None,
                )
                await check_inputs(inputs, destination, loader, guard)
            except InvalidRequest as error:
                raise InvalidRequest(f"Nothing was sent: {error}") from error
            await send_all(inputs, destination, loader)

    run_with_cluster(broker, act)
