"""Confirms and follows the plans of `tidings.client.changes`."""

from collections.abc import Awaitable, Callable

import click

from tidings.cli.confirmation import confirm
from tidings.cli.output import say
from tidings.client.changes.plan import Plan, Terms

type Planner = Callable[[Terms | None], Awaitable[Plan]]
"""Plans a change. After a confirmation, it gets the confirmed terms."""


async def follow(plan: Plan, planner: Planner, question: str, *, yes: bool) -> list[str]:
    """Follow a plan of `planner`. Unless `yes` is set, first ask if the plan destroys something.

    Return the sentences that say what has happened.

    Raises:
        ClickException: The user does not agree, or the state has changed while they answered.
    """
    if plan.destroys and not yes:
        say(" ".join(plan.words), err=True)
        confirm(question)
        terms = plan.terms()
        plan = await planner(terms)
        if plan.terms() != terms:
            raise click.ClickException(f"{plan.if_changed} Run the command again.")
    return await plan.follow()
