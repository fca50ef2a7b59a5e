"""`tidings tables`: maintains the Iceberg tables of topics."""

import asyncio

import click

from tidings.cli.client_options import Brokers, broker_option, run_with_cluster
from tidings.cli.completion import topic_argument
from tidings.cli.output import say
from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.configs import ConfigResourceType, change_configs
from tidings.errors import InvalidRequest
from tidings.inputs.record_formats import FORMATS_CONFIG
from tidings.inputs.topic_configs import TABLE_ENABLE, TABLE_REBUILD
from tidings.inputs.type_hints import TYPES_CONFIG

POLL_INTERVAL_S = 0.5


@click.group()
def tables() -> None:
    """Maintain the Iceberg tables of topics."""


@tables.command()
@topic_argument
@click.option(
    "--types",
    metavar="FIELD:TYPE,...",
    help=f"Set the topic config {TYPES_CONFIG} before rebuilding, for example to "
    "value.total:double.",
)
@click.option("--no-wait", is_flag=True, help="Start the rebuild without waiting for it to finish.")
@broker_option
def rebuild(*, topic: str, types: str | None, no_wait: bool, broker: Brokers) -> None:
    """Rewrite the table of TOPIC using the types in its table.types config.

    The broker converts the table's existing rows, using the originals in the raw column, so this
    works even if the topic no longer has the records. Readers see the old table until the new one
    is complete.
    """

    async def act(cluster: Cluster) -> None:
        if await _config(cluster, topic, TABLE_ENABLE) != "true":
            enable = cluster.commands.line(
                "topics alter", "--config", f"{TABLE_ENABLE}=true", name=topic
            )
            raise InvalidRequest(f"{topic} has no active table. Enable it with `{enable}`.")
        changes = {TABLE_REBUILD: "true"} | ({} if types is None else {TYPES_CONFIG: types})
        await change_configs(cluster, ConfigResourceType.TOPIC, topic, changes)
        say(f"requested a rebuild of the table {topic}")
        if no_wait:
            return
        while (state := await _config(cluster, topic, TABLE_REBUILD)) == "true":  # noqa: ASYNC110 -- remote
            await asyncio.sleep(POLL_INTERVAL_S)
        if state is not None:
            raise InvalidRequest(
                f"the table {topic} is unchanged. Some rows were read with another format, schema "
                "version or unit, and cannot safely be read again. The broker's log names it: "
                f"set it again in {FORMATS_CONFIG} or {TYPES_CONFIG}."
            )
        say(f"rebuilt the table {topic}")

    run_with_cluster(broker, act)


async def _config(cluster: Cluster, topic: str, name: str) -> str | None:
    configs = await admin.topic_configs(cluster, topic)
    if configs is None:
        raise InvalidRequest(f"not authorized to describe the configs of {topic}")
    return configs.get(name)
