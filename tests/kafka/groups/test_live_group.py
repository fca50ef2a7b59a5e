"""A live group spreads its work over several event loop iterations."""

import asyncio

from tidings.core.membership.classic_group import Group, GroupLimits
from tidings.core.membership.messages import Answer, LeaveAnswer
from tidings.kafka.groups.live_group import RESPONSES_PER_TURN, LiveGroup
from tidings.kafka.groups.turnstile import REQUESTS_PER_TURN, Turnstile
from tidings.testing.loop import run


class Owner:
    """A stub owner that records the order of responses."""

    def __init__(self) -> None:
        self.responded: list[int] = []

    def respond(self, ticket: int, _body: object) -> None:
        self.responded.append(ticket)

    def forget(self, _live: LiveGroup) -> None:
        """Do nothing."""


def test_large_group_responses_are_spread_over_loop_iterations() -> None:
    async def main() -> None:
        owner, members = Owner(), range(3 * RESPONSES_PER_TURN)
        group = LiveGroup("g", Group(GroupLimits()), 0, owner)
        group.do([Answer(member, LeaveAnswer()) for member in members])
        for turn in range(1, 4):
            assert owner.responded == list(members)[: turn * RESPONSES_PER_TURN]
            await asyncio.sleep(0)

    run(main())


def test_large_group_requests_are_admitted_in_order_over_loop_iterations() -> None:
    async def main() -> None:
        turnstile = Turnstile()
        entered: list[int] = []

        async def request(member: int) -> None:
            await turnstile.enter()
            entered.append(member)

        async with asyncio.TaskGroup() as tasks:
            members = [tasks.create_task(request(n)) for n in range(5 * REQUESTS_PER_TURN)]
            members[REQUESTS_PER_TURN].cancel()
            before = 0
            while len(entered) < len(members) - 1:
                await asyncio.sleep(0)
                assert len(entered) - before <= REQUESTS_PER_TURN
                before = len(entered)
        assert entered == sorted(entered), "requests must be admitted in arrival order"

    run(main())
