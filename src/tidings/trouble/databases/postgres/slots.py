"""Lets a run drop or advance only the replication slots that it has created.

Slots belong to the whole server. A slot that is dropped or advanced loses the changes that its
consumer, such as the user's own Debezium, has yet to read.
"""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager
from typing import NamedTuple

from tidings.trouble.databases.postgres.session import Session

_NAME = r"""(?: '+(?P<literal>\w*)'+ | \$(?P<parameter>\d+) ) (?:\s*::\s*\w+)?"""

_FUNCTION = re.compile(
    rf"""\b pg_(?: (?P<creates>(?:create|copy)_(?:physical|logical)_replication_slot)
        | drop_replication_slot | replication_slot_advance | logical_slot_get_\w+ ) "? \s* \( \s*
    (?: (?:slot_name \s* (?:=>|:=) \s*)? {_NAME} \s* [,)]
        | (?P<column> (?:\w+\.)? slot_name\b) )?""",
    re.IGNORECASE | re.VERBOSE,
)
_ONE_ROW = re.compile(
    rf"\b from \s+ (?:pg_catalog\.)? pg_replication_slots (?:\s+\w+)?? \s+ where \s+ (?:\w+\.)? "
    rf"slot_name \s* = \s* {_NAME} (?! \s*\| | .*\b(?:or|union)\b )",
    re.IGNORECASE | re.VERBOSE | re.DOTALL,
)
_COMMAND = re.compile(
    r"""^\s* (?: (?P<creates>CREATE_REPLICATION_SLOT) | (?:DROP|ALTER)_REPLICATION_SLOT
        | START_REPLICATION \s+ SLOT ) \s+ "?(?P<name>\w+)""",
    re.IGNORECASE | re.VERBOSE,
)


class SlotUse(NamedTuple):
    """A part of a statement that creates, drops or advances a slot."""

    is_creation: bool
    name: str | None = None
    """None if the statement computes the name."""
    parameter: int = 0
    """The number of the parameter that has the name, if any."""

    def bound(self, values: Sequence[bytes]) -> SlotUse:
        """Return this use with the name that the values of the parameters give it."""
        if not 0 < self.parameter <= len(values):
            return self
        return SlotUse(self.is_creation, values[self.parameter - 1].decode(errors="replace"))


def slot_uses(statement: str) -> Iterator[SlotUse]:
    """Yield the uses of slots in a statement that has no comments."""
    if command := _COMMAND.match(statement):
        yield SlotUse(bool(command["creates"]), command["name"].lower())
    for call in _FUNCTION.finditer(statement):
        rest = statement[call.end() :].partition(";")[0]
        name = (_ONE_ROW.search(rest) if call["column"] else None) or call
        yield SlotUse(bool(call["creates"]), name["literal"], int(name["parameter"] or 0))


class Slots:
    """The replication slots of one server. Its methods block."""

    def __init__(self, connect: Callable[[], AbstractContextManager[Session]]) -> None:
        self._connect = connect
        # The copies of the run that has created each slot. A physical slot has no database.
        self._creators: dict[str, Collection[str]] = {}

    def foreign_slot(self, use: SlotUse, copies: Collection[str]) -> str:
        """Return a slot that a use could change, although the run with `copies` has not created it.

        The result is empty if there is no such slot.

        Raises:
            InvalidRequest: The slots cannot be read.
        """
        with self._connect() as session:
            databases = dict(session.fetch("select slot_name, database from pg_replication_slots"))
        if use.is_creation:
            if use.name is not None and use.name not in databases:
                self._creators[use.name] = copies
            return ""
        foreign = (
            name
            for name, database in sorted(databases.items())
            if use.name in (None, name)
            and not any(copy in (database, *self._creators.get(name, ())) for copy in copies)
        )
        return next(foreign, "")

    def drop_created(self, session: Session, copy: str) -> None:
        """Drop the slots that the run with this copy has left behind. They would retain the WAL."""
        for name in [name for name, copies in list(self._creators.items()) if copy in copies]:
            del self._creators[name]
            session.fetch(
                "select pg_drop_replication_slot(slot_name) from pg_replication_slots "
                "where slot_name = $1",
                name,
            )
