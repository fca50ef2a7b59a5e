"""Logs changes to users, and disconnects deleted users.

Every broker does this for its own connections, whichever broker made the change.
"""

import logging
from collections.abc import Callable

from tidings.engine.log import Log
from tidings.kafka.security.users import DOCUMENTS, Credentials, Users
from tidings.protocol.security.principal import user

logger = logging.getLogger(__name__)


class UserWatch:
    """Compares the users with the previous snapshot after each change."""

    def __init__(self, log: Log, users: Users, end: Callable[[str], int]) -> None:
        """`end` closes a principal's connections, and returns how many it closed."""
        self._log = log
        self._users = users
        self._end = end
        self._version = -1
        self._known: dict[str, Credentials] = {}

    async def run(self) -> None:
        """Start watching once the log has recovered, so that existing users are not logged."""
        await self._log.wait_until_recovered()
        self._version = self._log.state.shared.version_of(DOCUMENTS)
        self._known = self._now()
        self._log.journal.observers.append(lambda *_: self._look())
        self._log.journal.jump_observers.append(self._look)

    def _now(self) -> dict[str, Credentials]:
        return {name: self._users.credentials(name) for name in self._users.names()}

    def _look(self) -> None:
        version = self._log.state.shared.version_of(DOCUMENTS)
        if version == self._version:
            return
        before, self._known, self._version = self._known, self._now(), version
        for name in sorted(before.keys() - self._known.keys()):
            count = self._end(user(name))
            logger.info("the user %r was deleted; closed %d connections", name, count)
        for name, current in self._known.items():
            previous = before.get(name)
            if previous is None:
                logger.info("the user %r was added", name)
            elif any(
                current.get(scram, credential) != credential
                for scram, credential in previous.items()
            ):
                logger.info("the user %r has a new password", name)
