"""Lets tests use the format level after the newest, to test the way to it before it exists."""

import sys

import pytest

from tidings.core import levels
from tidings.core.documents import DocumentKind


def pretend_next_level(monkeypatch: pytest.MonkeyPatch) -> int:
    """Make the imported modules support one more format level, and return that level."""
    level = levels.NEWEST_LEVEL + 1
    for name, module in list(sys.modules.items()):
        if name.startswith("tidings.") and "NEWEST_LEVEL" in vars(module):
            monkeypatch.setattr(module, "NEWEST_LEVEL", level)
    for kind in (DocumentKind.ENTRY, DocumentKind.CHECKPOINT):
        for attribute in ("newest_version", "starts", "known_starts"):
            monkeypatch.setattr(kind, attribute, getattr(kind, attribute))
        kind.__init__(kind.value[0], level)
    return level
