"""Decides whether a statement uses a field, from the names in its text.

A statement uses each field that it names, and all fields inside it. `select *` names none, and has
the original bytes in `raw`. Naming too much only makes a query fail, and ask for a hint.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise

import duckdb

from tidings.data.columns.converter import RAW_COLUMNS
from tidings.data.sql import syntax
from tidings.data.sql.names import Path

_BEFORE_OTHER_NAMES = ("as", "from", "join")
"""The words that an alias or a table follows."""

_DEFINITIONS = """
    SELECT view_name, sql FROM duckdb_views WHERE NOT internal UNION ALL
    SELECT function_name, macro_definition FROM duckdb_functions() WHERE NOT internal
"""

_BUILT_IN = ("header", "number", "latest")


class UsedFields:
    """The fields that a statement names, also through views, macros and strings for `query`."""

    def __init__(self, connection: duckdb.DuckDBPyConnection, statement: str) -> None:
        self._used: set[Path] = set()
        # The fields of which it only asks whether they are null.
        self._tested: set[Path] = set()
        self._raw_columns: set[str] = set()
        self._names_all = False
        definitions = connection.execute(_DEFINITIONS).fetchall()
        unread = {name.lower(): sql for name, sql in definitions if name not in _BUILT_IN}
        texts = [statement]
        while texts:
            tokens = syntax.tokens(text := texts.pop())
            self._add(text, tokens)
            texts += filter(None, (unread.pop(token.name.lower(), None) for token in tokens))

    def _add(self, text: str, tokens: Sequence[syntax.Token]) -> None:
        words = ["", "", *(token.text.lower() for token in tokens), "", ""]
        for index, path, end in _paths(tokens):
            second_before, before, after = words[index], words[index + 1], words[end + 2]
            if before in _BEFORE_OTHER_NAMES and len(path) == 1 and second_before != "distinct":
                continue
            if path[0] not in RAW_COLUMNS:
                if len(path) == 1 and not syntax.defines(text, path[0]):
                    self._raw_columns.add(path[0])
                continue
            is_counted = (second_before, before, after) == ("count", "(", ")")
            is_tested = after == "is" and "distinct" not in words[end + 3 : end + 5]
            (self._tested if is_counted or is_tested else self._used).add(path)
        # These select columns without spelling their names.
        self._names_all |= any(
            word == "#" or (word in ("columns", "query") and following == "(")
            for word, following in pairwise(words)
        )

    def has(self, path: Path) -> bool:
        """Whether the statement names a field, whose `path` is in lowercase."""
        return self._names_all or any(
            other[: len(path)] == path or (path[: len(other)] == other and other in self._used)
            for other in self._used | self._tested
        )

    def has_null(self, path: Path, *, has_raw: bool) -> bool:
        """Whether the statement would use a null in place of a field's value.

        `has_raw` says whether every scan included the column's raw column. A statement that names
        that column deals with such records itself.
        """
        if has_raw:
            return RAW_COLUMNS[path[0]] not in self._raw_columns and self.has(path)
        # A column that is read without being named may have got another name.
        return self.has(path) or all(other[0] != path[0] for other in self._used | self._tested)


def _paths(tokens: Sequence[syntax.Token]) -> Iterator[tuple[int, Path, int]]:
    """Yield each path that begins at a column, between the indexes of its first and next token."""
    inside: set[int] = set()
    for index, token in enumerate(tokens):
        if index in inside or token.name.lower() not in (*RAW_COLUMNS, *RAW_COLUMNS.values()):
            continue
        path, end = [token.name.lower()], index + 1
        while True:
            match [following.text for following in tokens[end : end + 3]]:
                case ["[", subscript, "]"] if subscript.isdecimal() or subscript[0] == "'":
                    path += [subscript[1:-1].lower()] if subscript[0] == "'" else []
                    end += 3
                case [".", name, *rest] if name != "*" and rest != ["("]:
                    inside.add(end + 1)
                    path.append(tokens[end + 1].name.lower())
                    end += 2
                case _:
                    break
        yield index, tuple(path), end
