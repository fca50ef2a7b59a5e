"""Saves the baselines of some sound services, for the tests of the judge's properties."""

import contextlib
import gzip
import sys
import tempfile
from pathlib import Path

import msgspec

from tests.programs.trouble.learned.run_learned import INPUTS
from tests.support.trouble.command_line import task_of_arguments
from tests.support.trouble.histories import SAVED_BASELINES
from tidings.testing import broker
from tidings.trouble.planning.plan import BASELINE
from tidings.trouble.supervision.commands import CommandRunner

SERVICES = (
    "declined-payments",
    "invoice-references",
    "order-lines",
    "soft-deletes",
    "windows",
    "subtotals",
    "ledger",
)

PROGRAM = Path(__file__).with_name("service.py")


def main() -> None:
    SAVED_BASELINES.mkdir(exist_ok=True)
    for name in SERVICES:
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder), broker() as kafka:
            Path("input").write_text(INPUTS["orders.jsonl"])
            options = ["--input=orders=input", "--database=DATABASE_URL=shop.db", "--output=runs"]
            task, resources = task_of_arguments(
                [*options, sys.executable, str(PROGRAM), name, "sound"]
            )
            with resources.opened():
                runner = CommandRunner(task, resources, kafka.thread)
                assert not runner.run(BASELINE).has_failed
                runner.baselines.complete()
        data = gzip.compress(msgspec.json.encode(runner.baselines.learned.evidence), mtime=0)
        (SAVED_BASELINES / f"{name}.json.gz").write_bytes(data)


if __name__ == "__main__":
    main()
