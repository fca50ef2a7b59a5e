"""Rewrites URLs that have a context prefix, an alternative to qualifying each subject name.

/contexts/.test/subjects/orders/versions   is   /subjects/:.test:orders/versions
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from tidings.data.schemas.catalog import DEFAULT_CONTEXT
from tidings.services.registry.requests import Request


def subject_name(subject: str) -> str:
    """Return a subject's canonical name: `:.:orders` is `orders`, and `:.test` is `:.test:`."""
    if not subject.startswith(":."):
        return subject
    context, _, name = subject[1:].partition(":")
    return name if context == DEFAULT_CONTEXT else f":{context}:{name}"


def without_context(request: Request) -> Request:
    """Move the context from a request's path prefix into its subject name."""
    if len(request.path) < 3 or request.path[0] != "contexts":
        return request
    _, context, *path = request.path
    name = "." + context.strip(":").removeprefix(".")
    if name == DEFAULT_CONTEXT:
        return replace(request, path=path)
    prefix = f":{name}:"
    query = request.query
    match path:
        case ["subjects", subject, *rest]:
            path = ["subjects", _within(prefix, subject), *rest]
        case ["compatibility", "subjects", subject, *rest]:
            path = ["compatibility", "subjects", _within(prefix, subject), *rest]
        case ["config" | "mode" as kind, *subjects]:
            path = [kind, _within(prefix, *subjects)]
        case ["subjects"] | ["schemas"]:
            query = _with(request, "subjectPrefix", prefix)
        case ["schemas", "ids", *_]:
            query = _with(request, "subject", prefix)
        case _:
            pass  # This path is the same in all contexts.
    return replace(request, path=path, query=query)


def _within(prefix: str, subject: str = "", *_: str) -> str:
    """Qualify a subject name with a context, unless the client has already done so."""
    return subject if subject.startswith((":.", ":*:")) else prefix + subject


def _with(request: Request, name: str, prefix: str) -> Mapping[str, Sequence[str]]:
    return {**request.query, name: [_within(prefix, request.text(name))]}
