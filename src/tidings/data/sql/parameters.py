"""Binds the parameters of a query.

A query is parsed, planned and rewritten several times, so it cannot be one prepared statement.
Each value becomes a variable of the session instead, and never appears in the text of the query.
"""

import re
from collections.abc import Mapping, Sequence
from itertools import count

import duckdb

from tidings.data.sql import syntax
from tidings.errors import InvalidRequest

Parameters = Sequence[object] | Mapping[str, object]

_PLACEHOLDER = re.compile(r"\?(\d*)|\$(\w++)(?!\$)")
"""`$tag$` is not a placeholder: it begins a string."""


def bind_parameters(
    connection: duckdb.DuckDBPyConnection, query: str, parameters: Parameters
) -> str:
    """Store the values, and return the query with their variables in place of its placeholders.

    Raises:
        InvalidRequest: The values do not match the placeholders, or DuckDB cannot convert one.
    """
    values = _by_name(parameters)
    variables: dict[str, str] = {}
    parts: list[str] = []
    end, positions = 0, count(1)
    for token in syntax.tokens(query):
        if match := _PLACEHOLDER.match(query, token.start):
            name = match[1] or match[2] or str(next(positions))
            variable = variables.setdefault(name, f"parameter_{len(variables) + 1}")
            parts += query[end : match.start()], f" getvariable('{variable}')"
            end = match.end()
    if variables.keys() != values.keys():
        raise InvalidRequest(
            f"the query has {_listed('placeholders', variables)}, but got "
            f"{_listed('parameters', values)}. Pass a list for ? or $1, or a dictionary for $name, "
            "and do not put placeholders in quotes"
        )
    for name, variable in variables.items():
        try:
            connection.execute(f"SET VARIABLE {variable} = ?", [values[name]])
        except (duckdb.Error, RuntimeError, UnicodeError) as error:
            raise InvalidRequest(
                f"cannot use {values[name]!r:.60} as the parameter ${name}. Pass a string, number, "
                "time, bytes or None, or a list of one such type"
            ) from error
    return "".join([*parts, query[end:]])


def _by_name(parameters: object) -> Mapping[str, object]:
    if isinstance(parameters, Mapping):
        return parameters
    if isinstance(parameters, str | bytes) or not isinstance(parameters, Sequence):
        raise InvalidRequest("parameters must be a list or a dictionary: put the value in a list")
    return {str(position): value for position, value in enumerate(parameters, 1)}


def _listed(noun: str, names: Mapping[str, object]) -> str:
    return f"the {noun} {', '.join(f'${name}' for name in names)}" if names else f"no {noun}"
