"""`tidings adopt`: makes a blob store the one of a cluster, after a restore or a move."""

import asyncio
from pathlib import Path
from random import Random, SystemRandom

import click

from tidings.cli.operations.store_options import with_stores
from tidings.cli.output import say
from tidings.deployment import store_check
from tidings.deployment.location import ClusterLocation
from tidings.deployment.ownership import Owner, StorePair
from tidings.errors import TidingsError
from tidings.maintenance.cluster import open_cluster
from tidings.maintenance.copy.stores import with_retries
from tidings.stores.folder import IDENTITY_FILE, open_folder


@click.command()
@click.option(
    "--force",
    is_flag=True,
    help="Accept a store that holds unknown blobs and has no owner, or take back a store that has "
    "this cluster's blobs but names another cluster.",
)
@with_stores
def adopt(location: Path | ClusterLocation, *, force: bool) -> None:
    """Accept a blob store that brokers refuse or do not delete from.

    Use this after the order store has moved to a new address, or after the blob store was lost.
    Brokers at that address then delete the blobs that their journal no longer needs, so never run
    it on a clone whose original is still in use. A store of another cluster is refused, and so is
    any store other than that of the running brokers.
    """
    try:
        cluster_id = asyncio.run(_adopt(location, is_forced=force))
    except TidingsError as error:
        raise click.ClickException(str(error)) from error
    say(f"Cluster {cluster_id} now owns the blobs in {location}.")


async def _adopt(location: Path | ClusterLocation, *, is_forced: bool) -> str:
    if isinstance(location, ClusterLocation):
        async with open_cluster(location) as (stores, identity):
            await with_retries(store_check.adopt, stores, SystemRandom(), is_forced=is_forced)
            return identity.cluster_id
    if not (location / IDENTITY_FILE).exists():
        raise click.ClickException(f"{location} is not a data folder: it has no {IDENTITY_FILE}")
    async with open_folder(location, Random()) as folder:
        stores = StorePair(folder.order, folder.blobs, Owner(folder.cluster_id))
        await store_check.adopt(stores, SystemRandom(), is_forced=is_forced)
        return folder.cluster_id
