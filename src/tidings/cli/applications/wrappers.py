"""Recognizes commands that hide an application from trouble, and names the option that fits."""

import re
from collections.abc import Sequence
from pathlib import PurePath

from tidings.errors import InvalidRequest
from tidings.trouble.supervision.services import engine_arguments

_HOST_NETWORK = re.compile(r"--net(?:work)?[= ](?:host|container:)")

_BACKGROUND_JOBS = re.compile(r"(?<![&>])&(?![&>]).*\bwait\b(?! -n)", re.DOTALL)


def advice_on(
    command: Sequence[str], *, is_broker_local: bool, has_compose_file: bool = False
) -> str:
    """Return a warning about a command, or an empty string.

    Raises:
        InvalidRequest: The command starts a container that cannot reach the broker.
    """
    words = engine_arguments(command) or command
    program = PurePath(words[0]).stem
    if engine_arguments(command):
        is_plain_run = "compose" not in program and list(words[1:2]) == ["run"]
        if is_plain_run and is_broker_local and not _HOST_NETWORK.search(" ".join(words)):
            raise InvalidRequest(
                "a container on a bridge network cannot reach the broker. Describe it in a compose "
                "file, and use --compose FILE. For a test suite, --network host is enough."
            )
        return (
            f"Signals reach only {program}, not its containers. To test services in containers, "
            "use --compose FILE."
        )
    if program in ("sh", "bash", "dash", "zsh") and any(map(_BACKGROUND_JOBS.search, words)):
        return "If the command starts several services, one that exits is not restarted. " + (
            "End it with `wait -n` in Bash."
            if has_compose_file
            else "Name them in a Procfile, and use --procfile FILE."
        )
    return ""
