"""Takes values out of a response, for later requests."""

import json
import re
from collections.abc import Mapping
from typing import NamedTuple

SELECTOR = (
    r"""headers\.valueOf\(["'][\w-]+["']\)|headers\.[\w-]+"""
    r"""|body(?:\.\*|(?:\.\$)?(?:\.[\w-]+|\.?\[\d+\]|\[["'][^"']+["']\])*)"""
)
"""The syntax after `response.`, in IntelliJ's scripts or in VS Code's placeholders."""

_STEP = re.compile(r"""\.([\w-]+)|\[(\d+)\]|\[["']([^"']+)["']\]""")


class Response(NamedTuple):
    """A response of the application."""

    status: int
    headers: Mapping[str, str]
    """The headers, by lowercase name."""
    body: str

    def select(self, selector: str) -> str | None:
        """Return the header or JSON value that a `SELECTOR` names; None if it is missing."""
        if selector.startswith("headers."):
            return self.headers.get(re.findall(r"[\w-]+", selector)[-1].lower())
        steps = _STEP.findall(selector)
        try:
            value = json.loads(self.body)
            for field, index, quoted in steps:
                value = value[int(index) if index else field or quoted]
        except ValueError, LookupError, TypeError, RecursionError:
            return None if steps else self.body
        return value if isinstance(value, str) else json.dumps(value)
