"""`tidings verify`: checks a data folder for damage."""

import sys
from pathlib import Path

import click

from tidings.cli.output import say
from tidings.cli.settings.values import FilePath
from tidings.maintenance.verify.command import run
from tidings.topics.append_rules import find_malformed


@click.command()
@click.argument("folder", type=FilePath(exists=True, file_okay=False))
def verify(folder: Path) -> None:
    """Check the data folder of a stopped broker.

    Lists damaged files and lost records. The exit status is 0 if the folder is intact, 1 if it is
    damaged, and 2 if it could not be checked.
    """
    sys.exit(run(folder, say=say, find_malformed=find_malformed))
