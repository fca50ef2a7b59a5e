"""Lists the statements that a service may send under the user's own login.

That login can usually change the whole server, so nothing but this list protects its users and
settings. `statements` checks separately which databases a listed statement writes.
"""

import re
from collections.abc import Sequence

from tidings.trouble.databases.mysql.statements import split_statements
from tidings.trouble.sql.effects import outline
from tidings.trouble.sql.tokens import Token

_OBJECTS = "(?:table|tables|index|view|trigger|procedure|function|event|sequence|database|schema)"
_MODIFIERS = (
    "(?:or replace|temporary|unique|fulltext|spatial|vector|online|ignore|algorithm = \\w+"
    "|sql security \\w+|definer = \\S+(?: \\( \\)| @ \\S+)?)"
)

_ALLOWED = re.compile(
    rf"""(?: select | with | \( | values | table | show | describe | desc | explain | handler
    | insert | replace | update | delete | truncate | load\ (?:data|xml) | call | do
    | begin | start\ transaction | commit | rollback | savepoint | release | xa | lock\ tables?
    | unlock\ tables? | set(?!\ statement\b) | use | prepare | execute | kill\ query
    | (?:deallocate|drop)\ prepare | analyze | optimize | check | checksum | repair | signal | get
    | (?:create|alter|drop|rename) (?:\ (?-x:{_MODIFIERS}))* \ {_OBJECTS}
    # The statements of a trigger's or a routine's body, which also end with semicolons.
    | declare | if | elseif | else | case | when | end | while | repeat | until | loop | for | leave
    | iterate | open | fetch | close | return | resignal | \w+\ :
    ) (?:\ |$)""",
    re.VERBOSE,
)

_ON_SERVER = re.compile(
    r"""(?: (?:\bset|,)\ (?:global|persist|persist_only) \ (?:\w+\ [.:=]|transaction)
    | \bset\ (?:.*,\ )?? @\ @\ (?:global|persist|persist_only) \ \.\ \w+\ [.:=]
    | ^set\ (?:password|default\ role|resource\ group) \b
    | \binto\ (?:outfile|dumpfile)\b | \bsoname\ '' )""",
    re.VERBOSE,
)
"""The forms of listed statements that reach beyond a database."""

_NESTED = re.compile(
    r"""\b(?: (?:create|alter|drop|rename)\ (?:or\ replace\ )?
            (?:user|role|server|tablespace|instance|logfile\ group|resource\ group)
        | set\ (?:password\ for|default\ role) | grant | revoke | kill(?!\ query) | purge
        | (?:flush|reset|start|stop|change)\ (?:privileges|logs|master|slave|replica|replication)
        | (?:un)?install\ (?:plugin|soname|component) )\b""",
    re.VERBOSE,
)
"""Changes of the server within a body or a string, where the start of a statement is unknown."""

_CHANGES_COLUMN = re.compile(r"\balter (?:\w+ )?table\b.*")


def server_change(text: str) -> str:
    """Return the first words of a statement that is not known to affect only a database, or ""."""
    return next(filter(None, map(_change_by, split_statements(text))), "").upper()


def _change_by(tokens: Sequence[Token]) -> str:
    code = outline(tokens)
    if not _ALLOWED.match(code):
        return " ".join(code.split()[:2])
    if change := _change_within(code):
        return change
    strings = [token.content for token in tokens if token.may_be_string]
    if re.search(r"\b(?:prepare \S+ from|execute immediate) ''$", code):
        return server_change(strings[-1])
    if re.search(r"\b(?:prepare|immediate)\b|\bset @ \w", code):  # It may build a statement.
        for string in (*strings, "".join(strings)):
            for statement in split_statements(string):
                if change := _change_within(outline(statement), is_text=True):
                    return change
    return ""


def _change_within(code: str, *, is_text: bool = False) -> str:
    """Find a server-wide change.

    With `is_text`, the code comes from a string that may be mere data, so only a change at its
    start counts.
    """
    nested = _NESTED.match(code) if is_text else _NESTED.search(_CHANGES_COLUMN.sub("", code))
    change = _ON_SERVER.search(code) or (None if code.startswith("show ") else nested)
    return " ".join(re.findall(r"\w+", change[0])[:2]) if change else ""
