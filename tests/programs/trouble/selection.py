"""Decides which programs of the collections run, and how often."""

import argparse
import re
import zlib
from typing import NamedTuple

from tests import ROOT

RESULTS = ROOT / "build" / "trouble"


class Part(NamedTuple):
    """One of `count` disjoint samples, which together have every program."""

    number: int = 0
    count: int = 1

    def has(self, name: str) -> bool:
        return zlib.crc32(name.encode()) % self.count == self.number % self.count


def read_part(text: str) -> Part:
    """Parse NUMBER/COUNT. A larger number wraps around, so it can be the number of a week."""
    if not (match := re.fullmatch(r"(\d+)/([1-9]\d*)", text)):
        raise argparse.ArgumentTypeError(f"expected NUMBER/COUNT, such as 2/6, but got {text!r}")
    return Part(int(match[1]), int(match[2]))


def selected_runs(options: argparse.Namespace, name: str, *, is_faulty: bool) -> int:
    """Return how many runs a program gets, which is 0 unless the options select it."""
    if not (re.search(options.only, name) and options.part.has(name)):
        return 0
    return options.mistake_runs if is_faulty else options.runs
