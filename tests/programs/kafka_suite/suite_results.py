"""The results of Kafka's tests, and their comparison with expectations.toml.

A test is a method. It passes if all its invocations pass, such as one for each group protocol.
"""

import json
import tomllib
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

KINDS = ("design", "internals", "incidental", "difference")
"""Why a test fails; expectations.toml explains each kind."""

MESSAGE_CHARACTERS_MAX = 300

OWN_PACKAGE = "tidings."
"""Test classes in this Java package are ours, and do not count as Kafka's."""


class Results:
    """A folder with a file of JSON lines for each class, which Runner.java appends to."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        folder.mkdir(parents=True, exist_ok=True)

    def path(self, name: str) -> Path:
        return self.folder / f"{name}.jsonl"

    def log_path(self, name: str) -> Path:
        return self.folder / f"{name}.log"

    def _marker(self, name: str) -> Path:
        return self.folder / f"{name}.complete"

    def _lines(self, name: str) -> list[str]:
        return self.path(name).read_text().splitlines() if self.path(name).exists() else []

    def of(self, name: str) -> dict[str, list[str]]:
        """Return the stack traces of each method that ran; none for a method that passed."""
        methods: dict[str, list[str]] = {}
        for result in map(json.loads, self._lines(name)):
            methods.setdefault(result["method"], []).extend(result["failures"])
        return methods

    def without_broker(self, name: str) -> set[str]:
        """Return the methods that never reached a broker, such as those that parse options."""
        results = map(json.loads, self._lines(name))
        return {result["method"] for result in results if not result["reaches_broker"]}

    def is_complete(self, name: str) -> bool:
        return self._marker(name).exists()

    def mark_complete(self, name: str) -> None:
        self._marker(name).touch()

    def claim(self, name: str) -> bool:
        """Reserve a class for the calling worker. Return False if another worker has it."""
        try:
            (self.folder / f"{name}.claimed").touch(exist_ok=False)
        except FileExistsError:
            return False
        return True

    def release(self, name: str) -> None:
        (self.folder / f"{name}.claimed").unlink(missing_ok=True)

    def forget(self, name: str, methods: Collection[str]) -> None:
        """Remove the results of methods, so that they run again."""
        if methods:
            remaining = [
                line for line in self._lines(name) if json.loads(line)["method"] not in methods
            ]
            self.path(name).write_text("".join(f"{line}\n" for line in remaining))
            self._marker(name).unlink(missing_ok=True)

    def clear(self, name: str) -> None:
        for path in (self.path(name), self.log_path(name), self._marker(name)):
            path.unlink(missing_ok=True)


class Failure(NamedTuple):
    kind: str
    reason: str
    error: str
    """A substring that each stack trace must contain."""
    may_pass: bool


@dataclass(frozen=True)
class Expectations:
    classes: list[str]
    failures: dict[str, dict[str, Failure]]
    """The expected failures, by class and method."""

    @classmethod
    def load(cls, path: Path) -> Expectations:
        """Read the file.

        Raises:
            LookupError: It names an unknown class or kind, or a test twice.
        """
        document = tomllib.loads(path.read_text())
        expectations = cls(document["classes"], {name: {} for name in document["classes"]})
        for entry in document.get("failures", ()):
            if entry["kind"] not in KINDS:
                raise LookupError(f"Unknown kind {entry['kind']}. Use one of {', '.join(KINDS)}.")
            failure = Failure(
                entry["kind"], entry["reason"], entry.get("error", ""), entry.get("may_pass", False)
            )
            for test in entry["tests"]:
                suffix, _, method = test.rpartition(".")
                (name,) = expectations.select([suffix])
                if expectations.failures[name].setdefault(method, failure) is not failure:
                    raise LookupError(f"{test} is listed twice.")
        return expectations

    def select(self, suffixes: Sequence[str]) -> list[str]:
        """Return the classes that match these name suffixes, or all if none are given.

        Raises:
            LookupError: A name matches no class, or several.
        """
        selected = []
        for suffix in suffixes:
            matches = [name for name in self.classes if f".{name}".endswith(f".{suffix}")]
            if len(matches) != 1:
                raise LookupError(f"{suffix} must match one class, but matches {matches}.")
            selected += matches
        return selected or self.classes

    def unexpected(self, name: str, methods: Mapping[str, list[str]]) -> list[str]:
        """Return the methods whose result differs from the expectation."""

        def is_expected(method: str, traces: list[str]) -> bool:
            failure = self.failures[name].get(method)
            if failure is None:
                return not traces
            return all(failure.error in trace for trace in traces) if traces else failure.may_pass

        return [method for method, traces in methods.items() if not is_expected(method, traces)]

    def problems(self, name: str, results: Results) -> Iterator[str]:
        """Yield a line for each result of a class that differs from the expectation."""
        methods = results.of(name)
        for method in self.unexpected(name, methods):
            if methods[method]:
                message = methods[method][0].splitlines()[1][:MESSAGE_CHARACTERS_MAX]
                yield f"FAILED {name}.{method}: {message}"
            else:
                yield f"PASSED {name}.{method}: remove it from the expected failures"
        if not (results.is_complete(name) and methods):
            yield f"INCOMPLETE {name}: continue with --resume"
            return
        for method in self.failures[name]:
            if method not in methods:
                yield f"MISSING {name}.{method}: it is an expected failure, but did not run"


def summary_table(names: Sequence[str], results: Results, expectations: Expectations) -> str:
    """Return a Markdown table that counts Kafka's tests that reach a broker, by outcome."""
    rows: dict[str, Counter[str]] = {}
    for name in names:
        if name.startswith(OWN_PACKAGE):
            continue
        expected, unrelated = expectations.failures[name], results.without_broker(name)
        rows[name.removeprefix("org.apache.").removeprefix("kafka.")] = Counter(
            "passed"
            if not traces
            else expected[method].kind
            if method in expected
            else "unexpected"
            for method, traces in results.of(name).items()
            if traces or method not in unrelated
        )
    total = rows["total"] = sum(rows.values(), Counter())
    columns = ("passed", *KINDS, *(["unexpected"] if total["unexpected"] else []))
    lines = [("class", "tests", *columns), ("---",) * (len(columns) + 2)]
    for name, outcomes in rows.items():
        lines.append((name, str(outcomes.total()), *(str(outcomes[key] or "") for key in columns)))
    return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)
