"""Selects about half of a file's requests, without leaving out any that the others depend on.

A request depends on an earlier request explicitly, by taking a value from its response, or
implicitly, by naming an entity that the earlier request has created. Where that is unclear, the
earlier request is kept.
"""

import re
from collections import defaultdict
from collections.abc import Hashable, Sequence
from urllib.parse import parse_qsl, unquote

from tidings.trouble.http_input.syntax import Request
from tidings.trouble.http_input.variables import has_literal_id, needs_of

_FIELD = re.compile(r'"([^"\\]+)"\s*:')
_STRING = re.compile(r'[:\[,]\s*"([^"\\]{2,})"(?!\s*:)')
_OPERATION = re.compile(r'"query":\s*"[^{]*\{(?:\s|\\n)*(\w+)')
"""The first field of a GraphQL document."""

_CONNECTOR = "connector.class"
"""Marks a request that sets up Kafka Connect."""


def second_half(requests: Sequence[Request]) -> set[int]:
    """Return the indexes of the later half of each kind of request.

    The result also includes the earlier requests on which those requests depend.
    """
    values = list(map(_values_of, requests))
    named = set[str]().union(*values)
    kinds = [_kind_of(request, named) for request in requests]
    by_kind: dict[Hashable, list[int]] = defaultdict(list)
    for index, kind in enumerate(kinds):
        by_kind[kind].append(index)
    if all(len(indexes) == 1 for indexes in by_kind.values()):
        # Every request is a step of its own, as in a tour of an API.
        kept = set(range(len(requests) // 2, len(requests)))
    else:
        kept = {index for indexes in by_kind.values() for index in indexes[len(indexes) // 2 :]}
    main = max(by_kind.values(), key=len)
    kept.update(
        index
        for indexes in by_kind.values()
        if indexes[-1] < main[0]  # They open the file, as the creation of accounts does.
        for index in indexes
    )
    kept.update(index for index, request in enumerate(requests) if _CONNECTOR in request.body)
    for index in reversed(range(len(requests))):
        if index not in kept:
            continue
        request = requests[index]
        kept.update(needed for needed, _ in needs_of(request))
        mentioned, has_id = values[index] | set(_segments(request)), has_literal_id(request)
        kept.update(
            earlier
            for earlier in range(index)
            if kinds[earlier] != kinds[index] and (has_id or values[earlier] & mentioned)
        )
    return kept


def _kind_of(request: Request, named: set[str]) -> Hashable:
    """Return the method, route and first field, which together identify a kind of request."""
    route = tuple(
        "*" if segment in named or re.search(r"\d", segment) else segment
        for segment in _segments(request)
    )
    field = _OPERATION.search(request.body) or _FIELD.search(request.body)
    return request.method, route, field and field[1]


def _segments(request: Request) -> list[str]:
    return unquote(re.sub(r"^\w+://[^/]*|\?.*", "", request.url)).split("/")


def _values_of(request: Request) -> set[str]:
    """Return the strings in a request's body and query, which may be the ids of entities."""
    query = request.url.partition("?")[2]
    form = [] if request.body.lstrip().startswith(("{", "[")) else parse_qsl(request.body)
    values = {value for _, value in (*parse_qsl(query), *form)}
    if request.method == "PUT":  # It may create what the end of its path names.
        values.add(_segments(request)[-1])
    return values | set(_STRING.findall(request.body))
