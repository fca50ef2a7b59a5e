"""Implements `tidings verify`: prints the report and returns an exit status."""

from collections.abc import Callable
from pathlib import Path

from tidings.errors import Unavailable
from tidings.maintenance.verify.folder import verify_folder
from tidings.maintenance.verify.index import FindMalformed

SOUND, DAMAGED, NOT_VERIFIED = 0, 1, 2


def run(folder: Path, *, say: Callable[[str], None], find_malformed: FindMalformed) -> int:
    """Verify a data folder. Return 0 if it is intact, 1 if damaged, and 2 if unreadable."""
    try:
        report = verify_folder(folder, find_malformed)
    except Unavailable as error:
        say(f"Not verified: {error}")
        return NOT_VERIFIED
    for line in report.lines():
        say(line)
    return SOUND if report.is_sound else DAMAGED
