"""Follow the README and then the tutorial, as a new user would, with one checkout and one broker.

Every command but `make test` runs as printed, on the default ports of a network namespace.
"""

import os
import re
import signal
import subprocess
from contextlib import contextmanager

import pytest

from tests import ROOT
from tests.support.checkout import create_checkout
from tests.support.servers.private_network import private_network


def code_blocks(page):
    return re.findall(r"^```(\w+)\n(.*?)^```", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)


@contextmanager
def running_broker(folder, environment):
    """Run `make run` until the block ends."""
    with subprocess.Popen(
        ["make", "run"],
        cwd=folder,
        env=environment,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as broker:
        try:
            while "listens on 127.0.0.1:9092;" not in (line := broker.stdout.readline()):
                assert line, "the broker did not start"
            yield
        finally:
            if broker.poll() is None:
                os.killpg(broker.pid, signal.SIGTERM)


def apply_diff(file, diff):
    for hunk in diff.split("@@\n"):
        lines = hunk.splitlines(keepends=True)
        old, new = ("".join(line[1:] for line in lines if line[0] != sign) for sign in "+-")
        assert file.read_text().count(old) == 1
        file.write_text(file.read_text().replace(old, new))


def follow_page(page, folder, environment, programs):
    """Run a page's code blocks and return the results; `programs` names its Python files."""
    names, results = iter(programs), []

    def run(script):
        command = ["sh", "-ec", f". .venv/bin/activate\n{script}"]
        result = subprocess.run(
            command, cwd=folder, env=environment, capture_output=True, text=True, check=False
        )
        results.append(result)

    for language, text in code_blocks(page):
        match language:
            case "sh" if text not in ("make run\n", "make run\nmake test\n"):
                run(text)
            case "text":
                pattern = re.escape(text).replace(re.escape("..."), ".*")
                if "lost record" in text:  # Which order is lost depends on timing.
                    pattern = re.sub(r"\d+|cleo", r"\\w+", pattern)
                assert re.fullmatch(pattern, results[-1].stdout, re.DOTALL), results[-1]
            case "python":
                program = folder / next(names)
                program.write_text(text)
            case "diff":
                apply_diff(program, text)
    return results


@pytest.mark.extended
@pytest.mark.real
def test_readme_and_tutorial_work_in_order(tmp_path):
    folder, environment = create_checkout(tmp_path)
    with private_network(), running_broker(folder, environment):
        readme = follow_page("README.md", folder, environment, ["test_orders.py"])
        steps = follow_page("docs/guides/tutorial.md", folder, environment, ["billing.py"])
    *tutorial, buggy, fixed, transactional = steps
    first_record, suite, pytest_example, search, challenge = readme
    for step in (first_record, suite, pytest_example, challenge, *tutorial, fixed, transactional):
        assert step.returncode == 0, (step.args, step.stdout, step.stderr)
    assert all("1 passed" in step.stdout for step in (suite, pytest_example))
    assert challenge.stdout.count("\nVALID\n") == 2
    assert (search.returncode, buggy.returncode) == (1, 1)
    assert re.search(r"lost: invoices(?s:.*)\[failed delivery\]", buggy.stdout), buggy.stdout
    assert all("3 runs passed" in step.stdout for step in (fixed, transactional))
