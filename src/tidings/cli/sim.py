"""`tidings sim`: simulates clusters under faults."""

import sys

import click

from tidings.challenge.node.designs import MODULES
from tidings.cli.ignored_options import warn_if_given
from tidings.cli.options import POSITIVE, SECONDS_ABOVE_ZERO
from tidings.cli.output import say_text, show_progress
from tidings.cli.settings.values import Word
from tidings.simulator import command
from tidings.simulator.runs import ALL_FAULTS, KINDS, draw_plan


def _spared(context: click.Context, parameter: click.Parameter, text: str) -> tuple[str, ...]:
    del context, parameter
    names = tuple(name.strip() for name in text.split(",") if name.strip())
    for name in names:
        if name not in ALL_FAULTS:
            raise click.BadParameter(
                f"Unknown fault {name!r}. Valid faults: {', '.join(ALL_FAULTS)}."
            )
    return names


@click.command()
@click.option(
    "--design",
    type=Word([*MODULES, *KINDS]),
    default="journal",
    show_default=True,
    help="The system to simulate: Maelstrom nodes with the given design, Kafka brokers on shared "
    "stores (cluster), or a workload that targets one part of the log.",
)
@click.option("--seed", type=int, help="Replay one run and show its trace.")
@click.option("--seeds", type=POSITIVE, help="Run this many seeds and summarize them.")
@click.option("--from", "first", type=int, default=0, show_default=True, help="The first seed.")
@click.option("--jobs", type=POSITIVE, help="Worker processes. Default: one per core.")
@click.option("--shrink", is_flag=True, help="With --seed: search for a smaller run that fails.")
@click.option("--quiet", is_flag=True, help="With --seed: hide the trace.")
@click.option(
    "--without", "spared", default="", callback=_spared, help="Comma-separated faults to omit."
)
@click.option("--node-count", type=POSITIVE, help="With --seed: override the number of nodes.")
@click.option("--clients", type=POSITIVE, help="With --seed: override the number of clients.")
@click.option(
    "--time-limit",
    type=SECONDS_ABOVE_ZERO,
    help="With --seed: how long to inject faults, in seconds.",
)
def sim(
    *,
    design: str,
    seed: int | None,
    seeds: int | None,
    first: int,
    jobs: int | None,
    shrink: bool,
    quiet: bool,
    spared: tuple[str, ...],
    node_count: int | None,
    clients: int | None,
    time_limit: float | None,
) -> None:
    """Simulate clusters under faults.

    Runs use virtual time and are fully determined by the seed. The exit status is 0 if every run is
    valid, and 1 if any run fails or an expected event never occurs.
    """
    if (seed is None) == (seeds is None):
        raise click.UsageError("Add --seed N to replay one run, or --seeds N to run many.")
    if seed is not None:
        warn_if_given("--from --jobs", "with --seed")
        plan = command.change(
            draw_plan(design, seed),
            spared=spared,
            node_count=node_count,
            client_count=clients,
            time_limit_s=time_limit,
        )
        sys.exit(command.replay(plan, shrinks=shrink, traces=not quiet, say=say_text))
    assert seeds is not None, "either --seed or --seeds is set"
    warn_if_given("--shrink --quiet --without --node-count --clients --time-limit", "with --seeds")
    drawn = range(first, first + seeds)
    sys.exit(command.run_many(design, drawn, jobs=jobs, say=say_text, progress=show_progress))
