"""`make trouble` fails unless every selected program gets its expected verdict."""

import re
import shutil
import sys
from contextlib import nullcontext
from itertools import chain

import pytest

from tests import ROOT
from tests.programs.trouble import run, verdicts
from tests.programs.trouble.applications import run_collection
from tests.programs.trouble.bugs import run_bugs
from tests.programs.trouble.first_verdicts import run_first_verdicts
from tests.programs.trouble.frameworks.catalog import SERVICES
from tests.programs.trouble.learned import run_learned
from tests.programs.trouble.selection import read_part
from tests.programs.trouble.verdicts import Result, Verdict, is_expected


@pytest.mark.parametrize(
    ("name", "accepted"),
    [
        ("outbox faulty", {Verdict.FAILED}),
        ("outbox sound", {Verdict.PASSED}),
        ("refunds faulty", {Verdict.FAILED, Verdict.INCONCLUSIVE}),
        ("heartbeats sound", {Verdict.PASSED, Verdict.SETTLED}),
    ],
)
def test_only_the_right_verdict_or_a_listed_one_is_accepted(name, accepted):
    results = [Result(name, name.endswith("faulty"), verdict) for verdict in Verdict]
    assert {result.verdict for result in results if is_expected("learned", result)} == accepted


def test_known_alarm_excuses_only_its_symptoms():
    alarm = Result("kafka-python 3.0.12", False, Verdict.FAILED, frozenset({"hung"}))
    assert is_expected("bugs", alarm)
    assert not is_expected("bugs", alarm._replace(symptoms={"hung", "lost"}))


def test_every_exception_names_a_program():
    programs = {("bugs", series.name) for series in run_bugs.all_series()}
    programs |= {("applications", series.name) for series in run_collection.all_series()}
    programs |= {("first-verdicts", f"{bug.service} faulty") for bug in run_first_verdicts.BUGS}
    programs |= {("frameworks", f"{service.name} sound") for service in SERVICES}
    for case in run_learned.cases():
        programs |= {("learned", f"{case.name} {variant}") for variant in case.variants}
    listed = {*verdicts.KNOWN_MISSES, *verdicts.NEED_SUGGESTED_OPTIONS, *verdicts.KNOWN_ALARMS}
    assert listed - programs == set()


def test_weekly_parts_cover_every_program_once():
    workflow = (ROOT / ".github/workflows/checks.yml").read_text()
    (count,) = re.findall(r"make trouble OPTIONS='--part \$\(WEEK\)/(\d+)'", workflow)
    names = [case.name for case in run_learned.cases()]
    weeks = range(2974, 2974 + int(count))
    parts = [list(filter(read_part(f"{week}/{count}").has, names)) for week in weeks]
    assert all(parts)
    assert sorted(chain.from_iterable(parts)) == sorted(names)


def test_totals_count_only_the_right_verdicts():
    results = [Result("", is_faulty, verdict) for is_faulty in (True, False) for verdict in Verdict]
    results.append(Result("", True, Verdict.FAILED))
    assert run.totals_of(results) == "2 of 6 bugs found, 1 of 5 sound variants passed"


@pytest.mark.parametrize(("only", "count"), [("stale-local", 2), ("no such program", 0)])
def test_crashing_searches_or_an_empty_selection_fail(only, count, tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(run_first_verdicts, "FOLDER", tmp_path)
    monkeypatch.setattr(run_first_verdicts, "dependencies", lambda: nullcontext({"database": ""}))
    monkeypatch.setattr(sys, "executable", shutil.which("false"))
    assert run.main(["--collections=first-verdicts", "--only", only]) == 1
    assert f"0 of {count} selected" in capsys.readouterr().out
