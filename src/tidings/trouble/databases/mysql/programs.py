"""Copies the routines, views and triggers of a MySQL database, and chooses whose rights they have.

The server runs a program with the rights of its definer, whoever has called it.
"""

import re
from collections.abc import Collection, Iterator
from typing import NamedTuple

from tidings.errors import InvalidRequest
from tidings.trouble.databases.mysql.session import Session, quoted
from tidings.trouble.databases.mysql.statements import reaches, requalified

_DEFINER = re.compile(r"DEFINER=(`[^`]*`|[^\s@]+)(@(`[^`]*`|\S+))? ")

_LISTINGS = (
    """select routine_type, routine_name, routine_definition from information_schema.routines
    where routine_schema = database()""",
    "select 'VIEW', table_name, '' from information_schema.views where table_schema = database()",
    r"""select 'TRIGGER', trigger_name, action_statement from information_schema.triggers
    where trigger_schema = database() and trigger_name not like 'tidings\_log\_%'
    order by action_order""",
)

_OBJECTS = """
select table_name from information_schema.tables where table_schema = database()
union select routine_name from information_schema.routines where routine_schema = database()
union select trigger_name from information_schema.triggers where trigger_schema = database()
"""


class Program(NamedTuple):
    """A routine, view or trigger."""

    kind: str
    name: str
    sql_mode: str
    definition: str
    body: str
    """The statements of a routine or trigger."""

    def __str__(self) -> str:
        return f"{self.kind.lower()} {self.name}"

    def reached(self, databases: Collection[str]) -> Iterator[str]:
        """Yield the `databases` to which the program could write, judging by its SQL."""
        text = self.definition if self.kind == "VIEW" else re.sub(r"(?i)^\s*begin\b", "", self.body)
        return (name for name in databases if reaches(text, name))

    def read_only(self) -> Program:
        """Return a view through which nothing can be written."""
        definition = re.sub(r"ALGORITHM=\w+", "ALGORITHM=TEMPTABLE", self.definition, count=1)
        return self._replace(definition=re.sub(r" WITH \w+ CHECK OPTION$", "", definition))


def read_programs(session: Session, source: str, target: str) -> list[Program]:
    """Return the programs of the session's database `source`, rewritten for the copy `target`."""
    listed = [row for query in _LISTINGS for row in session.fetch(query)]
    objects = {name.lower() for name in session.column(_OBJECTS)} if listed else set()
    programs = []
    # Seen from another database, every table in a view has its qualifier.
    session.fetch("use information_schema")
    for kind, name, body in listed:
        (row,) = session.fetch(f"show create {kind} {quoted(source)}.{quoted(name)}")
        mode, definition = ("", row[1]) if kind == "VIEW" else row[1:3]
        if definition is None:
            right = "SELECT ON mysql.proc" if session.is_mariadb else "SHOW_ROUTINE ON *.*"
            raise InvalidRequest(
                f"MySQL does not show you the {kind.lower()} {name}, because another user has "
                f"defined it. Log in as that user or as root, or let root run: GRANT {right} TO …"
            )
        program = Program(kind, name, mode, definition, body or "")
        # In the user's own text, the qualifier may be a table that is named like its database.
        if kind == "VIEW" or source.lower() not in objects:
            program = program._replace(
                definition=requalified(definition, source, target, objects),
                body=requalified(program.body, source, target, objects),
            )
        programs.append(program)
    session.fetch(f"use {quoted(source)}")
    return programs


def write_programs(session: Session, programs: list[Program], definer: str) -> None:
    """Create or replace programs in a copy. Without a `definer`, they are the session's own."""
    clause = f"DEFINER={definer} " if definer else ""
    while programs:  # A view may need one that comes later in the list.
        errors = {}
        for program in programs:
            try:
                session.fetch("set sql_mode = %s", program.sql_mode)
                session.fetch(f"drop {program.kind} if exists {quoted(program.name)}")
                session.fetch(_DEFINER.sub(clause, program.definition, count=1))
            except InvalidRequest as error:
                if "log_bin_trust_function_creators" in str(error):
                    raise InvalidRequest(
                        f"the server has a binary log, so copying the {program} needs the right "
                        "SUPER. Log in as root, or let root run: "
                        "SET GLOBAL log_bin_trust_function_creators = 1"
                    ) from error
                errors[program] = error
        if len(errors) == len(programs):
            raise errors[programs[0]]
        programs = list(errors)
