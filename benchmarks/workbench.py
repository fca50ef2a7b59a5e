"""Measures the workbench's own overhead and its maximum operation rate.

    python benchmarks/workbench.py [--rates 1000,4000] [--time-limit 5]

The nodes are stubs that only respond, one in C and one in Python. Everything else is as in a normal
run: real processes, the message log, progress output and the history. The stubs never return
records, so the history is not checked. Like Jepsen, the workbench does not compensate for late
operations, so it never quite reaches the requested rate.

`busy` is the workbench's CPU use as a fraction of one core, and `each` its CPU time per operation.
"""

import argparse
import asyncio
import resource
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tidings.challenge.workbench.displays import PlainDisplay
from tidings.challenge.workbench.figures import measure
from tidings.challenge.workbench.runner import precise_loop, run
from tidings.challenge.workbench.settings import Settings

NODES = Path(__file__).parent / "nodes"
KINDS = ("send", "poll")


def commands(folder: Path) -> dict[str, tuple[str, ...]]:
    """Return the commands of the stub nodes that are available on this machine."""
    by_language: dict[str, tuple[str, ...]] = {
        "Python": (sys.executable, str(NODES / "answer_only.py"))
    }
    compiler = shutil.which("cc")
    if compiler is not None:
        binary = folder / "answer_only"
        source = NODES / "answer_only.c"
        subprocess.run([compiler, "-O2", "-o", str(binary), str(source)], check=True)
        by_language = {"C": (str(binary),), **by_language}
    return by_language


def cpu_s() -> float:
    """Return the CPU time of this process."""
    used = resource.getrusage(resource.RUSAGE_SELF)
    return used.ru_utime + used.ru_stime


def ignore(line: str) -> None:
    """Discard progress updates."""
    del line


def measure_run(command: tuple[str, ...], rate: float, time_limit_s: float) -> str:
    """Execute one run and return its table row."""
    with tempfile.TemporaryDirectory() as store:
        settings = Settings(
            command=command,
            store=Path(store),
            node_count=5,
            concurrency=20,
            rate=rate,
            time_limit_s=time_limit_s,
            recovery_s=0.0,
            final_polls_s=0.0,
            seed=1,
        )

        async def main() -> str:
            before_s = cpu_s()
            display = PlainDisplay(ignore, ignore)
            outcome = await run(settings, display=display, interrupt=asyncio.Event())
            if outcome.failure is not None:
                return outcome.failure
            used_s = cpu_s() - before_s
            achieved = outcome.main_phase_operations / outcome.main_phase_s
            send = measure(outcome.history).kinds["send"].latencies_ms
            return (
                f"{achieved:9,.0f}/s {send['p50']:7.2f} ms {send['p99']:7.2f} ms "
                f"{used_s / outcome.main_phase_s:7.0%} "
                f"{1e6 * used_s / outcome.main_phase_operations:6.0f} us"
            )

        with asyncio.Runner(loop_factory=precise_loop) as runner:
            return runner.run(main())


def main() -> None:
    """Measure every node at every rate."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("--rates", default="1000,4000")
    parser.add_argument("--time-limit", type=float, default=5.0)
    arguments = parser.parse_args()
    print(f"{'5 nodes':8} {'target':>8} {'achieved':>11} {'p50':>10} {'p99':>10} busy    each")
    with tempfile.TemporaryDirectory() as folder:
        for name, command in commands(Path(folder)).items():
            for rate in map(float, arguments.rates.split(",")):
                line = measure_run(command, rate, arguments.time_limit)
                print(f"{name:8} {rate:8,.0f} {line}", flush=True)


if __name__ == "__main__":
    main()
