"""`tidings maelstrom`: one node for the kafka workload."""

import click

from tidings.challenge.node.launch import run
from tidings.cli.options import design_option
from tidings.errors import InvalidRequest


@click.command()
@design_option
@click.option(
    "--gossip/--no-gossip",
    default=True,
    show_default=True,
    help="Enable gossip, by which nodes of the journal design send each other new entries. "
    "Without it, they read all entries from Maelstrom's key-value services.",
)
def maelstrom(design: str, *, gossip: bool) -> None:
    """Run one node for Maelstrom, on stdin and stdout."""
    try:
        run(design, gossip=gossip)
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
