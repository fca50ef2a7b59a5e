"""`tidings consume`: prints records."""

from collections.abc import Callable, Mapping
from datetime import datetime

import click
import msgspec

from tidings import extras
from tidings.cli.asking import Brokers, ask, broker_option, json_option
from tidings.cli.choosing import FORMAT_HELP, Choice, conditions, line_format
from tidings.cli.completing import topic_argument
from tidings.cli.output import say, say_bytes, say_json
from tidings.cli.positions import offsets_of_position, position
from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.consuming import Consumed
from tidings.client.consuming import consume as records_of
from tidings.client.record_lines import json_of
from tidings.client.schemas import RegisteredSchemas
from tidings.inputs.conditions import Condition
from tidings.types import Json

COMMIT_EVERY = 1000
"""How many records are read between two commits."""


@click.command()
@topic_argument
@click.option("--partition", type=click.IntRange(min=0), help="Read this partition only.")
@click.option(
    "--from",
    "start",
    default="earliest",
    show_default=True,
    callback=position,
    help="Where to start: earliest, latest, an offset, a time (ISO 8601), or a timestamp in "
    "milliseconds as --json prints it.",
)
@click.option("--count", type=click.IntRange(min=1), help="Stop after this number of records.")
@click.option("-f", "--follow", is_flag=True, help="Wait for new records, until Ctrl-C.")
@click.option(
    "--group",
    help="Start at the committed offsets of this consumer group, and commit what was printed. "
    "The command does not join the group; the broker refuses the commit while the group has "
    "members.",
)
@click.option("--key", "wanted_keys", multiple=True, help="Only records with this key. Repeatable.")
@click.option("--grep", "text", help="Only records with this text in key, value or headers.")
@click.option(
    "--where",
    "found_by",
    multiple=True,
    metavar="CONDITION",
    callback=conditions,
    help="Only records for which this is true, such as 'value.total > 100'. Repeatable.",
)
@click.option(
    "--uncommitted", is_flag=True, help="Also records of transactions that are open or aborted."
)
@click.option("--format", "form", metavar="TEXT", callback=line_format, help=FORMAT_HELP)
@click.option("--keys", is_flag=True, help="Print the key and a tab before each value.")
@click.option(
    "--decode",
    is_flag=True,
    help="Print what was written with a schema of the cluster's schema registry as JSON. "
    "Requires the 'registry' extra.",
)
@broker_option
@json_option
def consume(
    *,
    topic: str,
    partition: int | None,
    start: int | datetime | str,
    count: int | None,
    follow: bool,
    group: str | None,
    wanted_keys: tuple[str, ...],
    text: str | None,
    found_by: list[Condition],
    uncommitted: bool,
    form: Callable[[str, Consumed, bytes, bytes], bytes] | None,
    keys: bool,
    decode: bool,
    broker: Brokers,
    as_json: bool,
) -> None:
    """Print the records of TOPIC.

    Each line is the value of a record. Records are in order within their partition. With --json
    each line is an object: partition, offset, timestamp in milliseconds, key, value and headers.
    Bytes that are not UTF-8 are printed as {"base64": …}. `tidings produce --json` reads these
    lines.
    """
    if form is not None and (as_json or keys):
        raise click.UsageError("--format says what to print, so leave out --json and --keys.")
    choice = Choice(wanted_keys, text, found_by)
    if decode and not extras.REGISTRY.is_installed():
        raise click.UsageError(extras.REGISTRY.missing_message("--decode"))
    schemas = RegisteredSchemas() if decode else None

    def show(record: Consumed, key: Json, value: Json) -> None:
        if as_json:
            say_json(json_of(record, key, value))
        elif form is not None:
            say_bytes(form(topic, record, _plain(key), _plain(value)), ends_line=False)
        else:
            say_bytes((_plain(key) + b"\t" if keys else b"") + _plain(value))

    async def act(cluster: Cluster) -> None:
        leaders = await cluster.leaders(topic, partition=partition)
        ends = await admin.offsets(cluster, topic, leaders, admin.LATEST)
        positions = await offsets_of_position(cluster, topic, leaders, start, ends)
        if group is not None:
            found = await admin.committed(cluster, group, {topic: list(leaders)})
            positions |= {number: offset for (_, number), offset in found.items()}
        stops = ends
        if not uncommitted:
            stops = await admin.offsets(cluster, topic, leaders, admin.LATEST, committed=True)
        begun = dict(positions)
        read = printed = 0
        try:
            async for record in records_of(
                cluster,
                topic,
                leaders,
                positions,
                None if follow else stops,
                committed=not uncommitted,
            ):
                key, value = record.fields.key, record.fields.value
                if schemas is not None:
                    key = await _decoded(schemas, cluster, record, "key")
                    value = await _decoded(schemas, cluster, record, "value")
                if choice.takes(record, key, value):
                    show(record, key, value)
                    printed += 1
                # Not before: if the output was closed, the group gets the record again.
                positions[record.partition] = record.offset + 1
                if printed == count:
                    break
                read += 1
                if group is not None and read % COMMIT_EVERY == 0:
                    await admin.commit(cluster, group, topic, positions)
        finally:
            if group is not None and positions != begun:
                await admin.commit(cluster, group, topic, positions)
        if not follow and printed != count:
            _tell_of_open(topic, ends, stops)

    ask(broker, act)


async def _decoded(
    schemas: RegisteredSchemas, cluster: Cluster, record: Consumed, part: str
) -> Json:
    """Return the key or value that a registered schema wrote, as JSON has it, or other bytes.

    One that does not fit its schema is told, and printed as it is.
    """
    from tidings.data.schemas.decoding import schema_header  # noqa: PLC0415 -- for who decodes

    data = record.fields.key if part == "key" else record.fields.value
    found = await schemas.tell(cluster, data, schema_header(record.fields.headers, part))
    if found is None:
        return data
    if found.reason:
        place = f"partition {record.partition}, offset {record.offset}"
        say(f"{place}: the {part} does not fit its schema: {found.reason}", err=True)
        return data
    return msgspec.json.decode(found.text)


def _plain(content: Json) -> bytes:
    """Return a key or value as a line has it."""
    if isinstance(content, bytes):
        return content
    return b"" if content is None else msgspec.json.encode(content)


def _tell_of_open(topic: str, ends: Mapping[int, int], stops: Mapping[int, int]) -> None:
    """Say which records were not printed because their transactions are open."""
    for number, stop in stops.items():
        if stop < ends[number]:
            say(
                f"{topic} {number}: a transaction is open since offset {stop}. Add --uncommitted "
                "to print what follows.",
                err=True,
            )
