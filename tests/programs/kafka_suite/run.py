"""Runs Apache Kafka's integration tests against Tidings, and compares them with the expectations.

The tests come unchanged from Kafka's test jars. The classes in java/ precede those jars on the
class path, so that each broker of a test is a Tidings process. Each worker runs in a network
namespace of its own. Exit status: 0 as expected, 1 an unexpected result, 2 cannot run here.
"""

# ruff: noqa: T201 -- a command

import argparse
import contextlib
import itertools
import json
import os
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

from tests import ROOT
from tests.programs.kafka_suite.suite_results import Expectations, Results, summary_table
from tests.support.servers import databases, dependencies
from tests.support.servers.hosts import in_namespaces, namespaces_unavailable_reason

HERE = Path(__file__).parent

CLASS_TIMEOUT_S = 3600
"""How long one class may run. JUnit also limits each test."""

LAUNCHER_PORT = 9000

RESOURCES = {
    "META-INF/services/org.junit.jupiter.api.extension.Extension": "tidings.Runner$Hook",
    # The default attaches an agent, which takes seconds in each JVM.
    "mockito-extensions/org.mockito.plugins.MockMaker": "mock-maker-subclass",
    "mockito-extensions/org.mockito.plugins.MemberAccessor": "member-accessor-reflection",
}


def class_path() -> str:
    """Fetch Kafka's jars and compile our classes, once.

    Raises:
        Missing: Java or Maven is not installed, or the registry is unreachable.
    """
    recipe, sources = HERE / "pom.xml", sorted((HERE / "java").iterdir())

    def fetch(folder: Path) -> None:
        goal = ["dependency:copy-dependencies", "-DincludeScope=runtime"]
        maven = [dependencies.find_program("mvn"), "--batch-mode", "--quiet", "-f", str(recipe)]
        dependencies.run([*maven, *goal, f"-DoutputDirectory={folder}"])

    jars = dependencies.cached_build("kafka-suite-jars", [recipe], fetch)

    def compile_sources(folder: Path) -> None:
        javac = [
            dependencies.find_program("javac"),
            "-proc:none",
            "-cp",
            f"{jars}/*",
            "-d",
            str(folder),
        ]
        dependencies.run([*javac, *map(str, sources)])
        for path, content in RESOURCES.items():
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            (folder / path).write_text(content)

    return (
        f"{dependencies.cached_build('kafka-suite', [recipe, *sources], compile_sources)}:{jars}/*"
    )


@contextlib.contextmanager
def launcher(postgres_address: str, folder: Path, log):
    command = [sys.executable, str(HERE / "launcher.py"), str(LAUNCHER_PORT)]
    server = databases.Server(
        [*command, postgres_address, str(folder)],
        f"127.0.0.1:{LAUNCHER_PORT}",
        ready="The launcher is ready.",
        output=log,
        environment={"PYTHONPATH": os.pathsep.join(sys.path)},
    )
    server.start()
    try:
        yield
    finally:
        server.kill()


@contextlib.contextmanager
def jvm(folder: Path, log) -> Iterator[subprocess.Popen[str]]:
    with tempfile.TemporaryDirectory(dir=folder) as scratch:
        java = dependencies.java(
            "-Xmx2g",
            "-XX:-UsePerfData",
            f"-Djava.io.tmpdir={scratch}",
            f"-Dtidings.launcher.port={LAUNCHER_PORT}",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
        )
        with subprocess.Popen(
            [*java, "-cp", class_path(), "tidings.Runner"],
            cwd=scratch,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
        ) as process:
            try:
                yield process
            finally:
                process.kill()


def run_class(process: subprocess.Popen[str], name: str, results: Results) -> bool:
    """Run the methods of a class that have no result. Return whether the JVM can run another."""
    skipped = list(results.of(name))
    paths = {"results": str(results.path(name)), "log": str(results.log_path(name))}
    print(json.dumps({"name": name, "skipped": skipped, **paths}), file=process.stdin, flush=True)
    watchdog = threading.Timer(CLASS_TIMEOUT_S, process.kill)
    watchdog.start()
    # The JVM prints its own warnings to stdout as well.
    lines = (line.strip() for line in process.stdout)
    reply = next((line for line in lines if line in ("continue", "restart")), None)
    watchdog.cancel()
    if reply:
        results.mark_complete(name)
    methods = results.of(name).values()
    print(f"{name}: {sum(not traces for traces in methods)} of {len(methods)} passed", flush=True)
    return reply == "continue"


def run_classes(names: list[str], results: Results) -> None:
    """Run the classes that no other worker has claimed. The caller is in a new namespace."""
    # A tmpfs private to this namespace makes syncs cheap, and needs no cleanup.
    folder = Path("/dev/shm")
    subprocess.run(["mount", "-t", "tmpfs", "none", str(folder)], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    tempfile.tempdir = str(folder)
    with (
        databases.postgres("max_connections=300") as postgres,
        (results.folder / "brokers.log").open("a+b") as log,
        launcher(postgres.address, folder, log),
    ):
        claimed = filter(results.claim, names)
        for first in claimed:
            with jvm(folder, log) as process:
                for name in itertools.chain([first], claimed):
                    if not run_class(process, name, results):
                        break


def run_workers(names: list[str], results: Results, jobs: int) -> None:
    """Run the classes in parallel processes, each of which has only a loopback network."""
    class_path()
    if reason := namespaces_unavailable_reason():
        raise dependencies.Missing(reason)
    for name in names:
        results.release(name)
    options = ["--worker", "--results", str(results.folder), *names]
    command = in_namespaces([sys.executable, "-m", __spec__.name, *options])
    with contextlib.ExitStack() as workers:
        for _ in range(min(jobs, len(names))):
            workers.enter_context(subprocess.Popen(command))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("classes", nargs="*", help="Class name suffixes. Default: all classes.")
    parser.add_argument(
        "--results",
        type=Path,
        default=ROOT / "build" / "kafka-tests",
        help="The folder for results and logs.",
    )
    parser.add_argument("--jobs", type=int, default=3, help="Number of parallel workers.")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--resume", action="store_true", help="Run only tests without a result.")
    mode.add_argument("--retry", action="store_true", help="Resume, and repeat unexpected results.")
    mode.add_argument("--report", action="store_true", help="Only report the existing results.")
    parser.add_argument("--worker", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def main() -> int:
    arguments = parse_arguments()
    expectations = Expectations.load(HERE / "expectations.toml")
    results = Results(arguments.results.resolve())
    try:
        names = expectations.select(arguments.classes)
        if arguments.worker:
            run_classes(names, results)
            return 0
        if not arguments.report:
            for name in names:
                if arguments.retry:
                    results.forget(name, expectations.unexpected(name, results.of(name)))
                elif not arguments.resume:
                    results.clear(name)
            pending = [name for name in names if not results.is_complete(name)]
            run_workers(pending, results, arguments.jobs)
    except (dependencies.Missing, LookupError) as error:
        print(error, file=sys.stderr)
        return 2
    print(summary_table(names, results, expectations))
    problems = [line for name in names for line in expectations.problems(name, results)]
    print(*problems, f"{len(problems)} unexpected. Logs are in {results.folder}.", sep="\n")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
