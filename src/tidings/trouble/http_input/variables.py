"""Fills in the placeholders of requests.

Random values and times are drawn once, so that every run has the same input. A variable has one
value within a request. A value from an earlier response remains a placeholder of the form
`{{#INDEX SELECTOR}}` until the request is sent.
"""

import io
import json
import os
import re
import secrets
import string
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from email.utils import format_datetime
from functools import partial
from pathlib import Path
from urllib.parse import quote

from dotenv import dotenv_values

from tidings.errors import InvalidRequest
from tidings.inputs.config_files import parse_json
from tidings.trouble.http_input.listeners import LOCALHOST, endpoint_of
from tidings.trouble.http_input.responses import SELECTOR, Response
from tidings.trouble.http_input.syntax import (
    FILE_BYTES_MAX,
    GRAPHQL_HEADER,
    Request,
    is_graphql,
    parse_file,
    read_text,
)
from tidings.trouble.passwords import remember

EXPANSIONS_MAX = 100_000
DEPTH_MAX = 16
"""How many variables a file may use, and how deeply they may refer to each other."""

_PLACEHOLDER = re.compile(r"\{\{\s*([^{}]+?)\s*\}\}")
_OF_RESPONSE = re.compile(rf"([\w-]+)\.response\.({SELECTOR})")
_PENDING = re.compile(r"\{\{#(\d+) ([^{}]+)\}\}")

_LITERAL_ID = re.compile(r"""(?im)/\d+(?:[/?]|$)|ids?(?:=|"\s*:[\s"\[]*)\d+\b""")

_ALPHABETS = {
    "$random.alphabetic": string.ascii_letters,
    "$random.alphanumeric": string.ascii_letters + string.digits,
    "$random.hexadecimal": "0123456789abcdef",
}

_ENVIRONMENT_FILES = ("http-client.env.json", "http-client.private.env.json")
_SHARED = "$shared"


def read_requests(paths: Sequence[Path], say: Callable[[str], None]) -> list[Request]:
    """Return the requests of the given files.

    If a file has several environments, the first environment that points to this machine is used.

    Raises:
        InvalidRequest: A file is invalid, or a variable is undefined.
    """
    requests: list[Request] = []
    for path in paths:
        parsed, choices, errors = parse_file(path), {}, []
        for name, environment in _environments(path.parent).items():
            try:
                choices[name] = _Expansion(requests, name, environment, path.parent).of(parsed)
            except InvalidRequest as error:
                errors.append(error)
        if not choices:
            raise errors[0]
        local = (
            n for n in choices if all(host == LOCALHOST for _, (host, _) in endpoints(choices[n]))
        )
        if name := next(local, next(iter(choices))):
            say(f"{path} uses the environment {name}.")
        requests = choices[name]
    return requests


def endpoints(requests: Sequence[Request]) -> Iterator[tuple[Request, tuple[str, int]]]:
    """Yield each request whose host and port are known before it is sent, and its endpoint."""
    for request in requests:
        if not re.match(r"(\w+://)?[^/?]*\{\{#", request.url):
            try:
                yield request, endpoint_of(request.url)
            except InvalidRequest as error:
                raise InvalidRequest(f"{request.place}: {error}") from error


def needs_of(request: Request) -> list[tuple[int, str]]:
    """Return the references of a request to earlier responses, each as index and selector."""
    text = "\n".join((request.url, request.body, *(value for _, value in request.headers)))
    return [(int(index), selector) for index, selector in _PENDING.findall(text)]


def has_literal_id(request: Request) -> bool:
    """Whether a request has a number that a database may have generated, as in /orders/1."""
    return bool(_LITERAL_ID.search(f"{request.url}\n{request.body}"))


def completed(request: Request, responses: Mapping[int, Response]) -> Request:
    """Replace a request's references with values from earlier responses, which must all exist."""
    return _mapped(
        request, lambda text: _PENDING.sub(lambda m: responses[int(m[1])].select(m[2]) or "", text)
    )


def _mapped(request: Request, fill: Callable[[str], str]) -> Request:
    url, headers = fill(request.url), [(name, fill(value)) for name, value in request.headers]
    if url.startswith("/"):
        url = next((value for name, value in headers if name.lower() == "host"), "") + url
    if not re.match(r"\w+://|\{\{", url):
        url = f"http://{url}"
    return request._replace(url=url, headers=headers, body=fill(request.body))


def _as_graphql(request: Request) -> Request:
    """Wrap a GraphQL document in JSON, with the variables that follow its first empty line."""
    query, *rest = re.split(r"\n\s*\n", request.body, maxsplit=1)
    variables = rest[0] if rest else "{}"
    try:
        json.loads(_PENDING.sub("0", variables))
    except (ValueError, RecursionError) as error:
        raise InvalidRequest(
            f"{request.place}: only GraphQL variables in JSON may follow the first empty line"
        ) from error
    # Values from earlier responses are filled in later, so their placeholders must stay intact.
    escaped = re.sub(
        rf"{_PENDING.pattern}|[^ -~]|[\"\\]",
        lambda match: match[0] if match[1] else json.dumps(match[0])[1:-1],
        query,
    )
    operation = re.match(r"\s*query\s+(\w+)", query, re.IGNORECASE)
    name = f'"operationName":"{operation[1]}",' if operation else ""
    headers = [header for header in request.headers if header[0].lower() != GRAPHQL_HEADER]
    if all(header.lower() != "content-type" for header, _ in headers):
        headers.append(("Content-Type", "application/json"))
    body = f'{{"query":"{escaped}",{name}"variables":{variables}}}'
    return request._replace(headers=headers, body=body)


def _environments(folder: Path) -> dict[str, dict[str, object]]:
    """Read IntelliJ's environments beside a file, and those in the settings of VS Code."""
    environments: dict[str, dict[str, object]] = {}
    for path in (Path(".vscode/settings.json"), *(folder / name for name in _ENVIRONMENT_FILES)):
        text, setting = (
            read_text(path) if path.exists() else "{}",
            "rest-client.environmentVariables",
        )
        is_settings = path.name not in _ENVIRONMENT_FILES
        if is_settings and setting not in text:
            continue
        try:
            document = parse_json(re.sub(r"(?m)^\s*//.*|,(?=\s*\n\s*[}\]])", "", text))
            for name, values in (document.get(setting, {}) if is_settings else document).items():
                environments.setdefault(name, {}).update(values)
                remember(variables=environments[name])
        except (ValueError, AttributeError, TypeError) as error:
            raise InvalidRequest(f"{path} must map environments to variables: {error}") from error
    shared = environments.pop(_SHARED, {})
    return {name: shared | values for name, values in environments.items()} or {"": shared}


class _Expansion:
    def __init__(
        self, earlier: Sequence[Request], name: str, environment: Mapping[str, object], folder: Path
    ) -> None:
        self._requests = list(earlier)
        self._environment = {
            n: v if isinstance(v, str) else json.dumps(v) for n, v in environment.items()
        }
        self._folder = folder
        self._dotenv_names = (f".env.{name}", ".env") if name else (".env",)
        # The values of the variables that the current request has used.
        self._values: dict[str, str] = {}
        self._count = self._size = 0

    def of(self, parsed: Sequence[Request]) -> list[Request]:
        for request in parsed:
            self._values = {}
            filled = _mapped(request, partial(self._fill, request, 0))
            self._requests.append(_as_graphql(filled) if is_graphql(filled.headers) else filled)
        return self._requests

    def _fill(self, request: Request, depth: int, text: str) -> str:
        self._count, self._size = self._count + 1, self._size + len(text)
        self._check_size(request, depth)
        return _PLACEHOLDER.sub(lambda match: self._value(request, depth, match[1]), text)

    def _check_size(self, request: Request, depth: int) -> None:
        if depth > DEPTH_MAX or self._count > EXPANSIONS_MAX or self._size > 2 * FILE_BYTES_MAX:
            raise InvalidRequest(
                f"{request.place}: its variables refer to each other, or are too many. Break the "
                "cycle, or use fewer variables."
            )

    def _value(self, request: Request, depth: int, name: str) -> str:
        part = _OF_RESPONSE.fullmatch(name)
        for index, earlier in reversed(list(enumerate(self._requests))):
            is_named = part and part[1] == earlier.tags.get("name")
            if selector := part[2] if part and is_named else earlier.captures.get(name):
                return f"{{{{#{index} {selector}}}}}"
        if (text := request.variables.get(name, self._environment.get(name))) is not None:
            if name not in self._values:
                self._values[name] = self._fill(request, depth + 1, text)
            self._size += len(self._values[name])
            self._check_size(request, depth)
            return self._values[name]
        if re.fullmatch("%[^%]+", name) and "{{" not in (
            value := self._value(request, depth, name[1:])
        ):
            return quote(value, safe="!'()*")
        if name.startswith("$") and (system_value := self._system_value(name)) is not None:
            return system_value
        raise InvalidRequest(
            f"{request.place}: {{{{{name}}}}} is undefined or not supported. Define it with a "
            "line such as @name = value, or take it from an earlier response. If another file "
            "sets it, name that first, with an --input of its own."
        )

    def _system_value(self, name: str) -> str | None:
        now = datetime.now(UTC)  # noqa: TID251 -- the user's file asks for it
        match re.split(r"[\s(),]+", name.replace("$env.", "$processEnv ").rstrip("()")):
            case ["$uuid" | "$guid" | "$random.uuid"]:
                return str(uuid.UUID(bytes=secrets.token_bytes(16), version=4))
            case ["$timestamp"]:
                return str(int(now.timestamp()))
            case ["$isoTimestamp"] | ["$datetime", "iso8601"]:
                return now.isoformat(timespec="milliseconds").replace("+00:00", "Z")
            case ["$datetime", "rfc1123"]:
                return format_datetime(now, usegmt=True)
            case ["$randomInt" | "$random.integer"]:
                return str(secrets.randbelow(1000))
            case ["$randomInt" | "$random.integer", low, high] if f"{low}{high}".isdecimal():
                return str(int(low) + secrets.randbelow(max(1, int(high) - int(low))))
            case ["$random.email"]:
                return f"{secrets.token_hex(6)}@example.com"
            case [kind, length] if kind in _ALPHABETS and re.fullmatch("[0-9]{1,3}", length):
                return "".join(secrets.choice(_ALPHABETS[kind]) for _ in range(int(length)))
            case ["$processEnv", variable]:
                return os.environ.get(variable)
            case ["$dotenv", variable]:
                return self._dotenv().get(variable)
            case _:
                return None

    def _dotenv(self) -> Mapping[str, str | None]:
        """Read the nearest `.env` file, beside the request file or in a folder above it."""
        folder = self._folder.absolute()
        paths = (at / name for at in (folder, *folder.parents) for name in self._dotenv_names)
        path = next(filter(Path.is_file, paths), self._folder / ".env")
        return dotenv_values(stream=io.StringIO(read_text(path)), interpolate=False)
