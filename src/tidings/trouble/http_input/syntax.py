"""Parses a `.http` file into requests that still have their `{{placeholders}}`."""

import re
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tidings.errors import InvalidRequest
from tidings.inputs.config_files import COLLECTION_BYTES_MAX, read_config_text
from tidings.trouble.http_input import curl
from tidings.trouble.http_input.responses import SELECTOR

FILE_BYTES_MAX = COLLECTION_BYTES_MAX

REQUESTS_MAX = 1000

_COMMENT = re.compile(r"\s*(?:#|//)\s*(?:@(?P<tag>[\w-]+)\s*=?\s*(?P<value>.*)|.*)")
_VARIABLE = re.compile(r"\s*@([^\s=]+)\s*=\s*(.*)")
_REQUEST = re.compile(
    r"(?:(GET|HEAD|OPTIONS|POST|PUT|PATCH|DELETE)\s+|(?=https?://|\{\{))(\S.*)", re.IGNORECASE
)
_VERSION = re.compile(r"\s+HTTP/[\d.]+$")
_HEADER = re.compile(r"\s*([\w!#$%&'*+.^`|~-]+)\s*:\s*(.*)")
_INCLUDE = re.compile(r"<@?\s+(?!\{%)(.+)")
_AFTERWORD = re.compile(r"(?:>>?!?|<>)(?:\s|\{%)")
_CAPTURE = re.compile(
    rf"""client\.global\.set\(\s*["']([^"']+)["']\s*,\s*response\.({SELECTOR})\s*\)"""
)
_JSON_PATH = re.compile(r"""jsonPath\(\s*response\.body\s*,\s*["']\$([^"']*)["']\s*\)""")

_WITH_COMMENTS = re.compile("json|graphql|x-www-form-urlencoded|form-data")
"""The media types of the bodies from which lines with comments are removed."""

GRAPHQL_HEADER = "x-request-type"

_HARMLESS_TAGS = ("name", "no-redirect", "no-cookie-jar", "no-log", "note")

_SCRIPT = (
    'scripts are not run, apart from statements such as client.global.set("id", response.body.id). '
    "Remove this one, or use --input-command"
)

Lines = deque[tuple[int, str]]


class Request(NamedTuple):
    """One request of a file."""

    place: str
    """The request's file and line."""
    method: str
    url: str
    headers: list[tuple[str, str]]
    body: str
    tags: dict[str, str]
    """The values of comments such as `# @name login`."""
    variables: dict[str, str]
    """The variables that the file has defined before the request."""
    captures: dict[str, str]
    """The variables that the request's script sets, each with its selector in the response."""


def read_text(path: Path) -> str:
    """Return the text of a file. Raises InvalidRequest if it is unreadable or too large."""
    try:
        return read_config_text(path, FILE_BYTES_MAX)
    except OSError as error:
        raise InvalidRequest(f"cannot read {path}: {error.strerror}. Check the path.") from error
    except UnicodeError as error:
        raise InvalidRequest(
            f"cannot read {path} as UTF-8 text: {error}. Save the file as UTF-8."
        ) from error


def parse_file(path: Path) -> list[Request]:
    """Return the requests of a file. Raises InvalidRequest, with the line, for anything else."""
    blocks: list[Lines] = [deque()]
    for number, line in enumerate(re.split(r"\r\n?|\n", read_text(path)), 1):
        if line.lstrip().startswith("###"):
            blocks.append(deque())
        else:
            blocks[-1].append((number, line))
    parser = _Parser(path)
    requests = [request for block in blocks for request in parser.requests(block)]
    if not 0 < len(requests) <= REQUESTS_MAX:
        raise InvalidRequest(
            f"{path} has {len(requests):,} requests (allowed: 1 to {REQUESTS_MAX:,}). "
            "Add a request, or split the file."
        )
    # VS Code also lets a request use a variable that is defined further down.
    return [entry._replace(variables=parser.variables | entry.variables) for entry in requests]


class _Parser:
    def __init__(self, path: Path) -> None:
        self._path = path
        self.variables: dict[str, str] = {}

    def _error(self, number: int, problem: str) -> InvalidRequest:
        return InvalidRequest(f"{self._path}, line {number}: {problem}")

    def requests(self, lines: Lines) -> Iterator[Request]:
        """Yield the requests of a block. Only `curl` lines need no separator."""
        tags = self._preamble(lines)
        while lines and curl.START.match(lines[0][1]):
            yield self._curl_request(lines, tags)
            tags = self._preamble(lines)
        if lines:
            yield self._request(lines, tags)

    def _curl_request(self, lines: Lines, tags: dict[str, str]) -> Request:
        number = lines[0][0]
        try:
            call = curl.read_call(lines, lambda name: read_text(self._path.parent / name))
        except InvalidRequest as error:
            raise self._error(number, str(error)) from error
        variables, following = dict(self.variables), (line for _, line in lines if line.strip())
        captures = self._captures(lines) if _AFTERWORD.match(next(following, "")) else {}
        return Request(
            f"{self._path}, line {number}", *call, tags | {curl.TAG: ""}, variables, captures
        )

    def _request(self, lines: Lines, tags: dict[str, str]) -> Request:
        number, line = lines.popleft()
        if not (start := _REQUEST.fullmatch(line.strip())):
            is_script = line.lstrip().startswith("<")
            raise self._error(
                number,
                _SCRIPT
                if is_script
                else "expected a request, such as POST http://localhost:8080/orders",
            )
        url = start[2]
        while lines and _continues(url, lines[0][1]):
            url = _VERSION.sub("", url) + lines.popleft()[1].strip()
        headers = self._headers(lines)
        media_type = next((v.lower() for name, v in headers if name.lower() == "content-type"), "")
        variables = dict(self.variables)
        body = self._body(lines, "application/graphql" if is_graphql(headers) else media_type)
        place, method = f"{self._path}, line {number}", (start[1] or "GET").upper()
        return Request(
            place,
            method,
            _VERSION.sub("", url),
            headers,
            body,
            tags,
            variables,
            self._captures(lines),
        )

    def _preamble(self, lines: Lines) -> dict[str, str]:
        """Read comments, tags and variables."""
        tags = {}
        while lines and _is_remark(lines[0][1]):
            number, line = lines.popleft()
            if variable := _VARIABLE.fullmatch(line):
                self.variables[variable[1]] = variable[2].strip()
            elif (comment := _COMMENT.fullmatch(line)) and comment["tag"] in _HARMLESS_TAGS:
                tags[comment["tag"]] = comment["value"].strip()
            elif comment and comment["tag"] and "=" not in line:
                raise self._error(number, f"@{comment['tag']} is not supported: remove it")
        return tags

    def _headers(self, lines: Lines) -> list[tuple[str, str]]:
        headers = []
        while lines and lines[0][1].strip() and not _AFTERWORD.match(lines[0][1]):
            number, line = lines.popleft()
            if _COMMENT.fullmatch(line):
                continue
            if not (header := _HEADER.fullmatch(line)):
                raise self._error(number, "expected a header, or an empty line before the body")
            headers.append((header[1], header[2].strip()))
        return headers

    def _body(self, lines: Lines, media_type: str) -> str:
        body = []
        while lines and not _AFTERWORD.match(lines[0][1]):
            body.append(lines.popleft())
        while body and _is_remark(body[-1][1]):
            lines.appendleft(body.pop())
        parts = []
        for number, line in body:
            if re.match(r"[A-Z]{3,7} (https?://|\{\{)|curl +(-|['\"]?https?://)", line):
                raise self._error(number, "separate requests by a line with ###")
            if include := _INCLUDE.fullmatch(line):
                parts.append(read_text(self._path.parent / include[1].strip()))
            elif not (_WITH_COMMENTS.search(media_type) and _COMMENT.fullmatch(line)):
                parts.append(line)
        if "x-www-form-urlencoded" in media_type:
            return re.sub(r"\s*([&=])\s*", r"\1", "".join(parts).strip())
        text = ("\r\n" if "multipart" in media_type else "\n").join(parts).strip()
        return f"{text}\n" if "ndjson" in media_type and text else text

    def _captures(self, lines: Lines) -> dict[str, str]:
        """Read the script after a request. A `<>` line names a saved response, and is skipped."""
        captures: dict[str, str] = {}
        self._preamble(lines)
        while lines:
            number, line = lines.popleft()
            code = re.sub(r"^\s*>\s*\{%|%\}\s*$|^<>.*|\s//.*", "", line)
            code = _JSON_PATH.sub(r"response.body\1", code)
            captures.update(_CAPTURE.findall(code))
            if _CAPTURE.sub("", code).strip("; \t"):
                raise self._error(number, _SCRIPT)
            self._preamble(lines)
        return captures


def is_graphql(headers: list[tuple[str, str]]) -> bool:
    """Whether a request's body is a GraphQL document, which variables may follow."""
    return (GRAPHQL_HEADER, "graphql") in ((name.lower(), text.lower()) for name, text in headers)


def _continues(url: str, line: str) -> bool:
    is_open = url.endswith(("?", "&")) and re.match(r"\s+\S", line)
    return bool(is_open or re.match(r"\s*[?&]|\s+/(?!/)", line))


def _is_remark(line: str) -> bool:
    return bool(not line.strip() or _COMMENT.fullmatch(line) or _VARIABLE.fullmatch(line))
