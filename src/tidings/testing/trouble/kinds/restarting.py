"""Trouble when an application ends at a bad moment, and is started again.

Only a runner that started the application can cause it: it passes the function that ends it. Apache
Kafka has no part in that. It only lets the sessions and transactions of the old process time out.
"""

import asyncio
from collections.abc import Callable, Sequence
from enum import Enum

from tidings.protocol.wire.codec import Buffers
from tidings.testing.trouble.kinds.kind import Kind
from tidings.testing.trouble.moments import At, Moment
from tidings.testing.trouble.scene import Scene


class Ending(Enum):
    """How the application ends."""

    KILLED = "killed"
    """At once."""
    STOPPED = "stopped"
    """It is asked to end, as by a deployment."""


End = Callable[[Ending], None]
"""Ends the application."""

STOP_S = 0.05
"""How long an application has its records before it is stopped."""


class _Restart(Kind):
    """The application ends."""

    def __init__(self, end: End) -> None:
        self._end = end


class Killed(_Restart):
    """The application is killed when it has written records, as by a machine that fails."""

    name = "killed application"
    at = At.PRODUCE
    advice = (
        "What an application remembers is lost when it ends, and records whose offsets were not "
        "committed come again: keep both in one place, or commit them in one transaction."
    )

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"the application was killed when {moment.records} {moment.was} written, and started "
            "again"
        )

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        await scene.carry_out()
        self._end(Ending.KILLED)
        scene.cut()


class Stopped(_Restart):
    """The application is stopped while it has records, as by a deployment."""

    name = "stopped application"
    at = At.FETCH
    advice = (
        "An application can be stopped at any moment: commit the offsets of those records only "
        "that are processed."
    )

    def words(self, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"the application was stopped when it had received {moment.records}, and started again"
        )

    async def happen(self, scene: Scene) -> Buffers:
        """See `Kind`."""
        answer = await scene.carry_out()
        asyncio.get_running_loop().call_later(STOP_S, self._end, Ending.STOPPED)
        return answer


RESTARTS: Sequence[type[_Restart]] = (Killed, Stopped)
"""All of them."""
