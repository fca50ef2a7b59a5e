"""Explains why no client has connected, and suggests the options that the project needs.

The project's files show where a suite looks for its broker: in a variable of its own, or at a fixed
port of localhost.
"""

import os
import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from itertools import islice
from pathlib import Path

from tidings.system.local_ports import is_taken
from tidings.trouble.environment import BROKER_VARIABLES
from tidings.trouble.passwords import shell_line

KAFKA_PORT = 9092

FILES_MAX = 3000
FILE_BYTES_MAX = 128 * 1024
"""How many of the project's files are searched, and how much of each."""

FOLDERS_MAX = 3000

_SUFFIXES = (
    *(".py", ".js", ".mjs", ".cjs", ".ts", ".go", ".java", ".kt", ".scala", ".groovy", ".rs"),
    *(".rb", ".cs", ".php", ".ex", ".exs", ".properties", ".conf", ".yml", ".yaml", ".sh"),
)

_SKIPPED_FOLDERS = ("node_modules", "target", "build", "dist", "vendor", "venv", "docs", "examples")

_VARIABLE = re.compile(
    r"""(?:(?i:env)\w{0,24}(?:::var|\.get|\.fetch)?[.(\[]\s?["']?|\$\{\??)"""
    r"([A-Z0-9_]{0,40}(?:KAFKA|BROKER|BOOTSTRAP|SEEDS|SCHEMA)[A-Z0-9_]{0,40})\b"
)
_HOLDS_URL = re.compile(r"SCHEMA_?REGISTRY(?:_(?:UR[IL]|ADDR(?:ESS)?|ENDPOINT))?$")
_HOLDS_ADDRESS = re.compile(
    r"(?:^|_)(?:KAFKA|BROKERS?|SEEDS|"
    r"(?:KAFKA|BROKERS?|BOOTSTRAP)_(?:SERVERS?|ADDR(?:ESS)?|HOSTS?|UR[IL]|LIST))$"
)
_TEST_PATH = re.compile("test|spec|e2e", re.IGNORECASE)
_BROKER_PORT = re.compile(r"(?:localhost|127\.0\.0\.1):([1-5]?909[2-4])\b")
_REGISTRY_PORT = re.compile(
    r"(?i:schema|registry)[^\n]{0,80}?http://(?:localhost|127\.0\.0\.1):([1-5]?[0-9]{4})\b"
)


def describe_missing_client(
    arguments: Sequence[str],
    variables: Collection[str],
    port: int,
    *,
    has_failed: bool,
    had_http_clients: bool = False,
) -> str:
    """Return advice for a command without a client, or an empty string if none is needed.

    Args:
        arguments: The words after `tidings run`.
        variables: The variables that the command was given.
        port: The port of our broker.
        has_failed: Whether the command has failed.
        had_http_clients: Whether it has used an HTTP service, which may be all that it needs.
    """
    has_other = port != KAFKA_PORT and is_taken(KAFKA_PORT)
    notice = f"No client connected to the broker, whose address was in {BROKER_VARIABLES[0]}."
    if not (has_failed or has_other):
        remedy = "If tests were skipped, see --variable and --port."
        return "" if had_http_clients else f"{notice} {remedy}"
    names, ports, registry_ports = _search(Path())
    names = [name for name in names if name not in variables]
    fixed = int(ports[0]) if ports else KAFKA_PORT
    name = next(filter(_HOLDS_ADDRESS.search, names), "NAME")
    if had_http_clients and name == "NAME" and not (ports or has_other):
        return ""
    registry = []
    if url_name := next(filter(_HOLDS_URL.search, names), None):
        registry = ["--registry-variable", url_name]
    elif registry_ports and not any(
        word.startswith("--schema-registry-port") for word in arguments
    ):
        registry = ["--schema-registry-port", registry_ports[0]]

    def line(*options: str) -> str:
        return "  " + shell_line(["tidings", "run", *options, *registry, *arguments])

    lines = [notice]
    if has_other:
        lines.append(
            f"Another program listens on port {KAFKA_PORT}. The command may have used that broker, "
            "and changed its data. Stop it before you use its port."
        )
    if registry and name == "NAME" and not (ports or had_http_clients):
        lines += ["If the command needs only the schema registry:", line()]
    by_port = ["If the command has a fixed address, use its port:", line("--port", str(fixed))]
    by_name = ["If the command reads another variable, name it:", line("--variable", name)]
    if port == fixed or any(word.partition("=")[0] == "--port" for word in arguments):
        by_port = []
    return "\n".join(lines + (by_port + by_name if name == "NAME" else by_name + by_port))


def _search(project: Path) -> list[list[str]]:
    """Return a project's variables, broker ports and registry ports, the likeliest first."""
    names, ports, registry_ports = Counter[str](), Counter[str](), Counter[str]()
    for path in islice(_source_files(project), FILES_MAX):
        try:
            with path.open("rb") as file:
                text = file.read(FILE_BYTES_MAX).decode(errors="replace")
        except OSError:
            continue
        # One test outweighs all other files.
        weight = FILES_MAX if _TEST_PATH.search(str(path)) else 1
        names.update(dict.fromkeys(_VARIABLE.findall(text), weight))
        ports.update(dict.fromkeys(_BROKER_PORT.findall(text), weight))
        registry_ports.update(dict.fromkeys(_REGISTRY_PORT.findall(text), weight))
    return [_ranked(counts) for counts in (names, ports, registry_ports)]


def _ranked(counts: Counter[str]) -> list[str]:
    return sorted(counts, key=lambda text: (-counts[text], len(text), text))


def _source_files(project: Path) -> Iterator[Path]:
    for folder, folders, names in islice(os.walk(project), FOLDERS_MAX):
        folders[:] = sorted(n for n in folders if n[0] != "." and n not in _SKIPPED_FOLDERS)
        for path in (Path(folder, name) for name in sorted(names)):
            # A compose file has the broker's own listeners, which are not what the suite uses.
            if path.suffix in _SUFFIXES and "compose" not in path.name and path.is_file():
                yield path
