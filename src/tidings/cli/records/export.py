"""`tidings export`: writes a topic to a Parquet file."""

import os
from collections.abc import Mapping
from functools import partial
from pathlib import Path

import click

from tidings.cli.client_options import Brokers, broker_option, run_with_cluster
from tidings.cli.completion import topic_argument
from tidings.cli.output import say
from tidings.cli.positions import position
from tidings.cli.settings.values import FilePath
from tidings.client.cluster import Cluster
from tidings.client.positions import Position, range_between
from tidings.client.topic_source import ClusterSource
from tidings.errors import InvalidRequest
from tidings.inputs.quantities import counted
from tidings.inputs.times import TimeRange
from tidings.system import extras

SUFFIX = ".parquet"


@click.command()
@topic_argument
@click.option(
    "--to",
    "file",
    required=True,
    type=FilePath(dir_okay=False),
    help=f"The file to write. Its name must end in {SUFFIX}.",
)
@click.option(
    "--from",
    "start",
    default="earliest",
    show_default=True,
    callback=position,
    help="Where to start: earliest, an offset, or a time (ISO 8601, or in milliseconds).",
)
@click.option(
    "--until",
    "end",
    default="latest",
    show_default=True,
    callback=position,
    help="Export only the records before this offset or time. Records that arrive during the "
    "export are never included.",
)
@click.option(
    "--partition",
    "partitions",
    type=click.IntRange(min=0),
    multiple=True,
    help="Export only this partition. Can be repeated.",
)
@click.option("--overwrite", is_flag=True, help="Replace the file if it exists.")
@broker_option
def export(
    *,
    topic: str,
    file: Path,
    start: Position,
    end: Position,
    partitions: tuple[int, ...],
    overwrite: bool,
    broker: Brokers,
) -> None:
    """Write the records of TOPIC to a Parquet file, for DuckDB, Polars or pandas.

    The file has the columns partition, offset, time, key, headers and value. If all values are JSON
    objects or have a registered schema, value has a column for each field. If any value does not
    fit, the column raw has its original bytes. Records of open and aborted transactions are
    omitted.
    """
    try:
        extras.ARROW.require("Exporting")
    except InvalidRequest as error:
        raise click.ClickException(str(error)) from error
    if file.suffix.lower() != SUFFIX:
        raise click.BadParameter(f"{file} must end in {SUFFIX}.", param_hint="--to")
    if file.exists() and not overwrite:
        raise click.ClickException(f"{file} exists. Add --overwrite to replace it.")

    async def act(cluster: Cluster) -> None:
        leaders = await cluster.leaders(topic, partition=partitions)
        source = ClusterSource(cluster)
        ends = {n: stop for n, (_, stop) in (await source.spans(topic)).items() if n in leaders}
        spans, times = await range_between(cluster, topic, leaders, (start, end), ends)
        count = await _export(source, topic, spans, times, file)
        say(f"{counted(count, 'record')} {'is' if count == 1 else 'are'} in {file}")

    run_with_cluster(broker, act)


async def _export(
    source: ClusterSource, topic: str, spans: Mapping[int, range], times: TimeRange, file: Path
) -> int:
    """Write records to a file atomically, and return the record count."""
    from tidings.data.columns.export import to_parquet  # noqa: PLC0415 -- slow to import
    from tidings.data.sql.reader import export_topic  # noqa: PLC0415

    write = partial(to_parquet, scratch=file.with_name(f".{file.name}.{os.getpid()}"), file=file)
    count, warnings = await export_topic(source, topic, spans, write, times)
    for warning in warnings:
        say(warning, err=True)
    return count
