"""Saves the results of runs as JUnit XML, which CI systems display."""

import re
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple
from xml.etree.ElementTree import Element, ElementTree, SubElement, indent

from tidings.errors import InvalidRequest
from tidings.inputs.urls import without_password
from tidings.trouble.passwords import masked

_SUITE = "tidings trouble"

_INVALID_IN_XML = re.compile("[^\t\n\r -\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


class Case(NamedTuple):
    """One run."""

    name: str
    seconds: float
    failure: str = ""
    """A one-line summary; empty if the run passed."""
    details: str = ""
    doubts: str = ""
    """Why a run that has not failed is skipped."""


def write_junit(path: Path, cases: Sequence[Case]) -> None:
    """Write a test suite to a file, replacing it.

    Raises:
        InvalidRequest: It cannot be written.
    """
    root = Element("testsuites")
    suite = SubElement(
        root,
        "testsuite",
        name=_SUITE,
        tests=str(len(cases)),
        failures=str(sum(bool(case.failure) for case in cases)),
        errors="0",
        skipped=str(sum(bool(case.doubts and not case.failure) for case in cases)),
        time=f"{sum(case.seconds for case in cases):.3f}",
    )
    for case in cases:
        element = SubElement(suite, "testcase", classname=_SUITE, name=_publishable(case.name))
        element.set("time", f"{case.seconds:.3f}")
        if case.failure:
            failure = SubElement(element, "failure", message=_publishable(case.failure))
            failure.text = _publishable(case.details)
        elif case.doubts:
            SubElement(element, "skipped", message="inconclusive").text = _publishable(case.doubts)
    indent(root)
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        ElementTree(root).write(path, encoding="utf-8", xml_declaration=True)
    except OSError as error:
        raise InvalidRequest(
            f"cannot write {path}: {error}. Give --junit a path in a writable folder."
        ) from error


def _publishable(text: str) -> str:
    """Remove characters that XML cannot hold, and URL credentials, because CI keeps the file."""
    return _INVALID_IN_XML.sub("\ufffd", without_password(masked(text)))
