"""Each long check and each benchmark runs for a moment, so that it cannot break unnoticed."""

import importlib
import os
import re
import shlex
import subprocess
import sys

import pytest

from tests import ROOT
from tests.support.servers import dependencies
from tests.support.servers.skipping import skip_if_missing
from tidings.simulator.plan import CORRECT_DESIGNS
from tidings.simulator.runs import KINDS

RULES = (ROOT / "checks.mk").read_text()
BENCHMARK_TARGETS = {"bench", "bench-cluster", "scale"}
CHECKS = {*re.findall(r"^([a-z-]+): setup", RULES, re.MULTILINE), "image", "kubernetes"}
CHECKS -= BENCHMARK_TARGETS

COLLECT = "-m pytest -q --collect-only -o python_files=*_checks.py"

SHORT_RUNS = {
    "sim": "-m tests.programs.batch_orders --size 2 0",
    "sim-mutants": "-m tests.programs.planted_bugs --catches {folder}/catches 'counts as stored'",
    "matrix": "-m tests.programs.design_matrix --designs journal --time-limit 2 --first 1",
    "fuzz": "-m tests.programs.fuzz.produce -runs=100",
    "sanitizers": "-m tests.programs.sanitizers tests/engine/read/test_joining.py",
    "restores": "-m tests.programs.restores copy_through_a_folder",
    "lakehouse": "-m tests.programs.lakehouse.run --records 500 --kills 1 --engines ClickHouse "
    "--widening-kills 0",
    "clients": "-m tests.programs.comparisons.configs",
    "kafka-tests": "-m tests.programs.kafka_suite.run --results {folder} ListGroupsRequestTest "
    "SaslClientsWithInvalidCredentialsTest",
    "recipes": "-m tests.programs.recipes node",
    "migration": "-m tests.programs.kafka_copy.gaps confluent-kafka-2.16.2",
    "queries": "-m tests.programs.cdc.run --changes 12 --format plain",
    "trouble": "-m tests.programs.trouble.run --collections applications --runs 2 "
    "--jobs 1 --only 'confluent-kafka: .commits_(after|before)_processing'",
    # These two build an image, which takes minutes, so their tests are only collected.
    "image": f"{COLLECT} tests/programs/image",
    "kubernetes": f"{COLLECT} tests/programs/kubernetes",
    "broker": "benchmarks/broker --quick --rounds 1 --peers Tidings "
    "--scenarios lifetime one-by-one",
    "checker.py": "benchmarks/checker.py --sizes 100",
    "postgres_cost.py": "benchmarks/postgres_cost.py --segments 1 --backlog 60 --rounds 1 "
    "--setups linger+slot+blob --values JSON",
    "churn.py": "benchmarks/churn.py --connections 60 --idle 0",
    "data.py": "benchmarks/data.py --rows 100",
    "interfaces": "-m benchmarks.interfaces --records 1 --rounds 1 --shapes zstd",
    "deletion.py": "benchmarks/deletion.py erase {folder} --mib 10 --overdue",
    "designs.py": "benchmarks/designs.py --rounds 1 --time-limit 1 --only 'journal, 2 nodes'",
    "growth.py": "benchmarks/growth.py --batches 1000 --data {folder}/data",
    "kafka_copy.py": "benchmarks/kafka_copy.py --pause --topics 2 --groups 2",
    "producer_waits.py": "benchmarks/producer_waits.py --seconds 1",
    "backlogs.py": "-m benchmarks.backlogs --readers SQL 2:10:100",
    "replays.py": "-m benchmarks.replays --blobs 10 --partitions 4",
    "tables.py": "benchmarks/tables.py --records 1000 --rounds 0",
    "trouble_speed.py": "-m benchmarks.trouble_speed --only guide --runs 2",
}
"""The arguments of Python, by the target of a check or the name of a benchmark."""

OWN_TESTS = {
    "sweeps": "tests/simulator/test_mutants.py",
    "chaos": "tests/programs/chaos/test_chaos.py",
    "chaos-cluster": "tests/programs/chaos/test_cluster.py",
    "platforms": "tests/platforms/test_windows.py",
    "isolation": "tests/trouble/databases/test_isolation.py",
    "regressions": "tests/benchmarks/test_instructions.py",
    "cluster": "tests/benchmarks/test_cluster_benchmark.py",
    "scale": "tests/benchmarks/test_scale.py",
}
"""The checks and benchmarks whose short run is an ordinary test."""

JAVA = {"clients", "kafka-tests", "migration", "queries", "kafka_copy.py"}
PROGRAMS = {
    "sanitizers": "gcc",
    "restores": "psql",
    "recipes": "npm",
    "broker": "go",
    "interfaces": "kcat",
}


def benchmarks():
    folder = ROOT / "benchmarks"
    scripts = [*folder.glob("*.py"), *(path.parent for path in folder.glob("*/__main__.py"))]
    return {path.name for path in scripts}


def test_every_check_and_benchmark_has_a_short_run():
    assert CHECKS | benchmarks() == SHORT_RUNS.keys() | OWN_TESTS.keys()
    assert [path for path in OWN_TESTS.values() if not (ROOT / path).exists()] == []


def test_every_check_is_scheduled_and_listed_in_the_manual():
    workflows = [path.read_text() for path in (ROOT / ".github/workflows").iterdir()]
    scheduled = "".join(text for text in workflows if "schedule:" in text)
    assert CHECKS - set(re.findall(r'(?:"|make )([a-z-]+)', scheduled)) == set()
    rows = re.findall(r"^\| `([a-z-]+)` \|", (ROOT / "docs/testing.md").read_text(), re.MULTILINE)
    assert CHECKS - set(rows) == set()


def test_two_nights_simulate_every_correct_design_and_every_kind_once():
    lists = " ".join(re.findall(r"^SIM_(?:DESIGNS|HALF_[01]) := (.*)", RULES, re.MULTILINE))
    assert sorted(lists.split()) == sorted(["$(SIM_DESIGNS)", *CORRECT_DESIGNS, *KINDS])


def test_make_bench_runs_exactly_the_commands_that_the_manual_cites():
    manual = "".join(path.read_text() for path in (ROOT / "docs").glob("[egr]*/*.md"))
    recipe = RULES.partition("\nbench:")[2].partition("\n\n")[0]
    command = r"python (?:-m )?benchmarks[^`\n]*"
    needs_own_file_system = "python benchmarks/deletion.py full FOLDER"
    assert {*re.findall(command, recipe), needs_own_file_system} == {*re.findall(command, manual)}
    for name in benchmarks():
        assert re.search(rf"benchmarks[./]{name.removesuffix('.py')}\b", recipe), name


@pytest.mark.extended
@pytest.mark.parametrize("module", sorted(set(re.findall(r"-m (tests\.[\w.]+)", RULES))))
def test_every_program_of_a_check_can_be_imported(module):
    if ".fuzz." not in module:
        assert importlib.import_module(module)
        return
    # A fuzzer instruments the modules that it imports, so it needs a process of its own.
    subprocess.run([sys.executable, "-c", f"import {module}"], env=with_fuzzer(), check=True)


def with_fuzzer():
    with skip_if_missing():
        atheris = dependencies.python_packages("{}.{}".format(*sys.version_info), ["atheris"])
    return os.environ | {"PYTHONPATH": f"{ROOT}:{atheris}"}


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize("name", SHORT_RUNS)
def test_short_run_succeeds(name, tmp_path):
    with skip_if_missing():
        if name in JAVA:
            dependencies.kafka_jars()
        if name in PROGRAMS:
            dependencies.find_program(PROGRAMS[name])
    result = subprocess.run(
        [sys.executable, *shlex.split(SHORT_RUNS[name].format(folder=tmp_path))],
        cwd=ROOT,
        env=with_fuzzer() if name == "fuzz" else None,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout[-5000:]
    assert result.stdout
