"""A blocking connection to PostgreSQL."""

import asyncio
from collections.abc import Callable, Coroutine, Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any

import asyncpg

from tidings.errors import InvalidRequest
from tidings.stores.postgres.address import check_default_user
from tidings.trouble.databases.engine import (
    CONNECT_TIMEOUT_S,
)


class Session:
    """A connection whose errors are `InvalidRequest`."""

    def __init__(self, **arguments: object) -> None:
        if not arguments.get("user"):
            check_default_user()
        self._loop = asyncio.new_event_loop()
        self._terminate: Callable[[], None] = lambda: None
        try:
            self._connection = self._run(asyncpg.connect(**arguments))
        except BaseException:
            self._loop.close()
            raise
        self._terminate = self._connection.terminate

    def _run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        task = self._loop.create_task(coroutine)
        try:
            return self._loop.run_until_complete(task)
        except KeyboardInterrupt:
            # The driver would wait for the statement, and then complain about its abandoned tasks.
            self._abandon(task)
            raise
        except (asyncpg.PostgresError, asyncpg.InterfaceError, OSError) as error:
            raise InvalidRequest(f"PostgreSQL: {str(error) or 'no response'}") from error

    def _abandon[T](self, task: asyncio.Task[T]) -> None:
        """Drop the connection, and let all tasks of the driver end."""
        self._terminate()
        for pending in (task, *asyncio.all_tasks(self._loop)):
            pending.cancel()
            with suppress(asyncio.CancelledError, Exception):
                if not pending.done():
                    self._loop.run_until_complete(pending)
                pending.exception()

    def fetch(self, statement: str, *arguments: object) -> list[Any]:
        """Return the rows of a statement."""
        return list(self._run(self._connection.fetch(statement, *arguments)))

    def column(self, statement: str, *arguments: object) -> list[Any]:
        """Return the first column of a statement's rows."""
        return [row[0] for row in self.fetch(statement, *arguments)]

    @contextmanager
    def transaction(self, mode: str = "") -> Iterator[None]:
        """Run a block in a transaction."""
        self.fetch(f"begin {mode}")
        try:
            yield
        except InvalidRequest:  # After Ctrl-C, the connection is in no state for a rollback.
            self.fetch("rollback")
            raise
        self.fetch("commit")

    def close(self) -> None:
        """Close the connection."""
        with suppress(InvalidRequest), closing(self._loop):
            self._run(self._connection.close(timeout=CONNECT_TIMEOUT_S))
