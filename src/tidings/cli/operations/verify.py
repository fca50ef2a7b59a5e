"""`tidings verify`: checks a data folder or the stores of a cluster for damage."""

import asyncio
import sys
from pathlib import Path

import click

from tidings.cli.operations.store_options import with_stores
from tidings.cli.output import progress_bar, say, show_progress
from tidings.deployment.location import ClusterLocation
from tidings.errors import TidingsError
from tidings.maintenance.cluster import open_cluster
from tidings.maintenance.verify import Report, verify_folder
from tidings.maintenance.verify.cluster import verify_cluster
from tidings.maintenance.verify.index import Checks
from tidings.topics.append_rules import find_malformed
from tidings.topics.compaction_keys import KeyedBatches

SOUND, DAMAGED, NOT_VERIFIED = 0, 1, 2


@click.command()
@with_stores
def verify(location: Path | ClusterLocation) -> None:
    """Check a data folder or the stores of a cluster.

    Lists damaged blobs and lost records. The broker of a FOLDER must be stopped; those of a
    cluster may be running. The exit status is 0 if the data is intact, 1 if it is damaged, and 2
    if it could not be checked.
    """
    checks = Checks(find_malformed, KeyedBatches().is_intact, _show)
    try:
        if isinstance(location, Path):
            report = verify_folder(location, checks)
        else:
            report = asyncio.run(_verify_cluster(location, checks))
    except TidingsError as error:
        lines, status = [f"Not verified: {error}"], NOT_VERIFIED
    else:
        lines, status = report.lines(), SOUND if report.is_sound else DAMAGED
    finally:
        show_progress("")
    for line in lines:
        say(line)
    sys.exit(status)


async def _verify_cluster(location: ClusterLocation, checks: Checks) -> Report:
    async with open_cluster(location) as (stores, _):
        return await verify_cluster(stores, checks)


def _show(step: str, done: int, total: int) -> None:
    show_progress(f"{progress_bar(done, total)} {step}")
