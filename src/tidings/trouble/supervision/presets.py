"""The checks, faults and waits that each form of the command line stands for."""

from typing import NamedTuple


class Preset(NamedTuple):
    """The defaults are those of a test suite, and of a stated promise."""

    compares_all: bool = False
    """Whether all results are checked, whatever the promise names."""
    learns_first: bool = False
    """Whether several baselines precede the first run, and wait until their results have settled.
    Otherwise there is one, and the others follow only after a difference."""
    prepares_topics: bool = False
    """Whether the application finds the topics and offsets that a deployed one would have."""
    has_all_faults: bool = False
    """Whether the optional kinds of trouble are on, except for bad records."""


STATED = Preset()

SHORT_FORM = Preset(compares_all=True, learns_first=True, prepares_topics=True, has_all_faults=True)
