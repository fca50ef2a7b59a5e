"""Parses the `curl` lines of a request file. They are never run.

`shlex` could split a line into words as a shell does. But `shlex` would also split
`{{placeholders}}`, and would not report which `$` or `|` the shell would have acted on.
"""

import base64
import re
from collections import deque
from collections.abc import Callable, Iterator
from typing import NamedTuple
from urllib.parse import quote_plus

from tidings.errors import InvalidRequest

START = re.compile(r"\s*(?:\$\s+)?curl(?:\.exe)?(?=\s|$)", re.IGNORECASE)

TAG = "curl line"
"""Marks the requests of `curl` lines. No file can spell this tag."""

_PLACEHOLDER = re.compile(r"(\{\{[^{}]+\}\})")
_PART = re.compile(
    r"""(?P<space>\s+|\\\n|(?<!\S)\#[^\n]*)|'(?P<single>[^']*)'|"(?P<double>(?:[^"\\]|\\.)*)\""""
    r"""|\$'(?P<ansi>(?:[^'\\]|\\.)*)'|\\(?P<escaped>.)"""
    r"""|(?P<plain>(?:\{\{[^{}]+\}\}|(?!\$')[^\s'"\\])+)""",
    re.DOTALL,
)
_EXPANSION = re.compile(r"\$\w+|\$[({]|`")
_OPERATOR = re.compile(r"[|;<>]+|^&+|&&")
_DOUBLE_ESCAPE = re.compile(r'\\(?:\n|([$`"\\]))')
_ANSI_ESCAPE = re.compile(
    rb"\\(?:(?P<unicode>u[0-9a-fA-F]{1,4}|U[0-9a-fA-F]{1,8})|x(?P<hex>[0-9a-fA-F]{1,2})"
    rb"|(?P<octal>[0-7]{1,3})|(?P<other>.))",
    re.DOTALL,
)
_ANSI_CHARACTERS = {
    bytes([name]): bytes([value])
    for name, value in zip(b"abeEfnrtv\\'\"?", b"\a\b\x1b\x1b\f\n\r\t\v\\'\"?", strict=True)
}
_GLOB = re.compile(
    r"\\(?P<escaped>[][{}])|\{\{[^{}]+\}\}|\[\]|\[[0-9a-fA-F.]*:[0-9a-fA-F:.]*:[0-9a-fA-F.]*\]"
    r"|(?P<glob>\[(?:[0-9]+-[0-9]+|[a-zA-Z]-[a-zA-Z])(?::[0-9]+)?\]|\{[^{}]+\})|(?P<other>[][{}])"
)
"""Matches curl's URL globs, but not placeholders, empty brackets or IPv6 addresses."""

_LONG_NAMES = {
    "-A": "--user-agent",
    "-b": "--cookie",
    "-d": "--data",
    "-e": "--referer",
    "-f": "--fail",
    "-G": "--get",
    "-g": "--globoff",
    "-H": "--header",
    "-I": "--head",
    "-i": "--include",
    "-k": "--insecure",
    "-L": "--location",
    "-S": "--show-error",
    "-s": "--silent",
    "-u": "--user",
    "-v": "--verbose",
    "-X": "--request",
}

_HEADER_OPTIONS = {"--cookie": "Cookie", "--referer": "Referer", "--user-agent": "User-Agent"}
_DATA_OPTIONS = ("--data", "--data-ascii", "--data-binary", "--data-raw", "--data-urlencode")
_WITH_VALUE = (
    *_HEADER_OPTIONS,
    *_DATA_OPTIONS,
    "--header",
    "--json",
    "--request",
    "--url",
    "--user",
)

_WITHOUT_EFFECT = (
    *("--compressed", "--fail", "--include", "--insecure", "--location"),
    *("--show-error", "--silent", "--verbose"),
)
"""Options that are ignored: they affect only curl's output, or are always in effect."""


class Call(NamedTuple):
    """The request of one `curl` command."""

    method: str
    url: str
    headers: list[tuple[str, str]]
    body: str


def read_call(lines: deque[tuple[int, str]], read_file: Callable[[str], str]) -> Call:
    """Remove a command from the start of some numbered lines, and return its request.

    Raises:
        InvalidRequest: The command needs a shell, or has an option that is not supported.
    """
    options = list(_options(deque(_words(_take_command(lines)))))
    values = dict(options)
    urls = [value for name, value in options if name == "--url"]
    if len(urls) != 1:
        raise InvalidRequest(
            f"curl needs exactly one URL, but has {len(urls)}. "
            "Write one command for each request, and quote its values."
        )
    headers = [_header(*option) for option in options if _is_header(option[0])]
    if len(cookies := [value for name, value in options if name == "--cookie"]) > 1:
        headers = [header for header in headers if header[1] not in cookies]
        headers.append(("Cookie", ";".join(cookies)))
    data = [_data(*option, read_file) for option in options if option[0] in _DATA_OPTIONS]
    documents = [_data(*option, read_file) for option in options if option[0] == "--json"]
    url = urls[0] if "--globoff" in values else _without_globs(urls[0])
    body = "&".join(data) + "".join(documents)
    defaults = {}
    if documents:
        defaults = {"Content-Type": "application/json", "Accept": "application/json"}
    elif data and "--get" in values:
        url, body = f"{url}{'&' if '?' in url else '?'}{body}", ""
    elif data:
        defaults = {"Content-Type": "application/x-www-form-urlencoded"}
    given = {name.lower() for name, _ in headers}
    headers += [header for header in defaults.items() if header[0].lower() not in given]
    method = "HEAD" if "--head" in values else "POST" if defaults else "GET"
    method = values.get("--request", method).upper()
    if not method.isalpha():
        raise InvalidRequest(f"{method!r} is not an HTTP method. Use a method such as POST")
    return Call(method, url, [(name, value) for name, value in headers if value is not None], body)


def _take_command(lines: deque[tuple[int, str]]) -> str:
    """Remove the lines of one command from `lines`, and return the command.

    A command continues after a backslash, within quotes, and on a line that starts with an option.
    """
    parts = [START.sub("", lines.popleft()[1], count=1)]
    unclosed = _unclosed(parts[0])
    while lines and (unclosed or lines[0][1].lstrip().startswith("-")):
        parts.append(lines.popleft()[1])
        unclosed = _unclosed(unclosed[: 2 if unclosed[:1] == "$" else 1].strip("\\") + parts[-1])
    # Editors leave spaces after a backslash, which nobody means as an argument.
    return re.sub(r"\\[ \t]+\n", "\\\\\n", "\n".join(parts)).rstrip()


def _unclosed(line: str) -> str:
    """Return the unfinished end of a line: an unclosed quoted string, or a final backslash."""
    line, position = line.rstrip(), 0
    while match := _PART.match(line, position):
        position = match.end()
    return line[position:]


def _words(command: str) -> Iterator[str]:
    word, position = None, 0
    while position < len(command):
        if not (part := _PART.match(command, position)):
            raise InvalidRequest(
                "curl's line has an unclosed quote, or ends with a backslash. "
                "Copy the whole command."
            )
        position = part.end()
        if part.lastgroup != "space":
            word = (word or "") + _literal(part)
        elif word is not None and part[0] != "\\\n":
            yield word
            word = None
    if word is not None:
        yield word


def _literal(part: re.Match[str]) -> str:
    """Return the unquoted value of one part of a shell word.

    Raises InvalidRequest if the part needs a shell, as `$NAME` or a pipe does.
    """
    assert part.lastgroup is not None
    text = part[part.lastgroup]
    if part.lastgroup in ("single", "escaped"):
        return text
    if part.lastgroup == "ansi":
        return _unescaped(text)
    bare = _PLACEHOLDER.sub("_", _DOUBLE_ESCAPE.sub("_", text))
    if expansion := _EXPANSION.search(bare):
        raise InvalidRequest(
            f"no shell runs this line, so {expansion[0]} would not be expanded. Use a variable of "
            "the file, or {{$processEnv NAME}}"
        )
    if part.lastgroup == "double":
        return _DOUBLE_ESCAPE.sub(lambda escape: escape[1] or "", text)
    if operator := _OPERATOR.search(bare):
        raise InvalidRequest(f"no shell runs this line: remove {operator[0]} and what follows it")
    return text


def _unescaped(text: str) -> str:
    """Return the value of the quoted string `$'text'`, as Bash reads it."""

    def bytes_of(escape: re.Match[bytes]) -> bytes:
        if escape["unicode"]:
            return chr(int(escape["unicode"][1:], 16)).encode()
        if escape["hex"] or escape["octal"]:
            return bytes([int(escape["hex"] or escape["octal"], 16 if escape["hex"] else 8) & 0xFF])
        if escape["other"] == b"c":
            raise InvalidRequest("the escape \\c is not supported in $'…': use \\xHH")
        return _ANSI_CHARACTERS.get(escape["other"], escape[0])

    try:
        value = _ANSI_ESCAPE.sub(bytes_of, text.encode()).decode()
    except ValueError as error:
        raise InvalidRequest("the escapes in $'…' must give valid UTF-8") from error
    if "\0" in value:
        raise InvalidRequest(
            "$'…' has a null character, which a shell cannot pass to curl. Remove it."
        )
    return value


def _without_globs(url: str) -> str:
    """Return the URL that curl requests without --globoff, if that is exactly one."""

    def literal(match: re.Match[str]) -> str:
        if match["glob"]:
            raise InvalidRequest(
                f"curl takes {match['glob']} in a URL for a range or a list. Put a backslash "
                "before each bracket or brace, or add --globoff"
            )
        # curl would send nothing for such a URL, but released request files may have one.
        return quote_plus(match["other"]) if match["other"] else match["escaped"] or match[0]

    return _GLOB.sub(literal, url)


def _options(words: deque[str]) -> Iterator[tuple[str, str]]:
    """Yield each option by its long name, with its value. A plain word is the URL."""
    while words:
        word, attached = words.popleft(), ""
        if not word.startswith("-"):
            yield "--url", word
            continue
        if not word.startswith("--"):
            word, attached = word[:2], word[2:]
        name = _LONG_NAMES.get(word, word)
        if name in _WITH_VALUE:
            if not (attached or words):
                raise InvalidRequest(f"curl's option {word} needs a value")
            yield name, attached or words.popleft()
        elif name in (*_WITHOUT_EFFECT, "--get", "--globoff", "--head"):
            yield name, ""
            if attached:
                words.appendleft(f"-{attached}")
        else:
            raise InvalidRequest(
                f"curl's option {word.partition('=')[0]} is not supported. Remove it, or write the "
                "request in the syntax of HTTP"
            )


def _is_header(option: str) -> bool:
    return option in (*_HEADER_OPTIONS, "--header", "--user")


def _header(option: str, value: str) -> tuple[str, str | None]:
    """Return a header's name and value. The value is None if the header must not be sent."""
    if option == "--user":
        if ":" not in value:
            raise InvalidRequest("curl's option --user needs USER:PASSWORD")
        # The sender encodes a login that has yet to be filled in.
        login = value if "{{" in value else base64.b64encode(value.encode()).decode()
        return "Authorization", f"Basic {login}"
    if option == "--cookie" and "=" not in value:
        raise InvalidRequest("curl's option --cookie needs NAME=VALUE: files are not supported")
    if option in _HEADER_OPTIONS:
        return _HEADER_OPTIONS[option], value or None
    if empty := re.fullmatch(r"([\w-]+);", value):
        return empty[1], ""
    name, colon, text = value.partition(":")
    if not colon or name.startswith("@"):
        raise InvalidRequest("curl's option --header needs NAME: VALUE")
    return name.strip(), text.strip() or None


def _data(option: str, value: str, read_file: Callable[[str], str]) -> str:
    if option == "--data-urlencode":
        name, equals, text = value.partition("=")
        if "@" in name or "{{" in value:
            raise InvalidRequest(f"curl's option {option} takes no files or variables: use --data")
        return f"{name}={quote_plus(text)}" if name and equals else quote_plus(text or name)
    if option == "--data-raw" or not value.startswith("@"):
        return value
    if value == "@-":
        raise InvalidRequest(f"curl's option {option} cannot read standard input: name a file")
    text = read_file(value[1:])
    return re.sub("[\r\n]", "", text) if option in ("--data", "--data-ascii") else text
