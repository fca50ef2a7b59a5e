"""Follow the README and then the tutorial, as a new user would, with one checkout and one broker.

By default the checkout reuses the test's virtual environment. If FRESH_CLONE_PYTHON is set, as by
`make first-use`, the test clones the repository and `make run` installs everything with that
Python.
"""

import os
import re
import shlex
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests import ROOT

FRESH_CLONE_PYTHON = os.environ.get("FRESH_CLONE_PYTHON")
FREE_PORTS = "--port 0 --console-port 0 --schema-registry-port 0 --no-tables"


def code_blocks(page):
    return re.findall(r"^```(\w+)\n(.*?)^```", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)


def create_checkout(folder):
    """Create a checkout in `folder`; return the command that starts its broker."""
    if FRESH_CLONE_PYTHON:
        subprocess.run(["git", "clone", "--quiet", ROOT, folder], check=True)
        return ["make", "run", f"PYTHON={FRESH_CLONE_PYTHON}", f"OPTIONS={FREE_PORTS}"]
    bin_folder = Path(sys.executable).parent
    (folder / ".venv" / "bin").mkdir(parents=True)
    (folder / ".venv" / "bin" / "activate").write_text(f"PATH={shlex.quote(str(bin_folder))}:$PATH")
    for name in ("examples", "pyproject.toml"):
        (folder / name).symlink_to(ROOT / name)
    return [bin_folder / "tidings", "serve", *FREE_PORTS.split()]


@contextmanager
def running_broker(command, folder):
    """Start the broker and yield the address that it prints."""
    with subprocess.Popen(
        command, cwd=folder, stdout=subprocess.PIPE, text=True, start_new_session=True
    ) as broker:
        try:
            while not (ready := re.search(r"listens on (\S+);", line := broker.stdout.readline())):
                assert line, "the broker did not start"
                sys.stdout.write(line)
            yield ready[1]
        finally:
            if broker.poll() is None:
                os.killpg(broker.pid, signal.SIGTERM)


def apply_diff(file, diff):
    for hunk in diff.split("@@\n"):
        lines = hunk.splitlines(keepends=True)
        old, new = ("".join(line[1:] for line in lines if line[0] != sign) for sign in "+-")
        assert file.read_text().count(old) == 1
        file.write_text(file.read_text().replace(old, new))


def follow_page(page, folder, address, programs):
    """Run a page's code blocks and return the results; `programs` names its Python files."""
    variables = {"TIDINGS_BROKER": address, "KAFKA_BOOTSTRAP_SERVERS": address}
    environment = os.environ | variables | {"TMPDIR": str(folder)}
    names, results = iter(programs), []

    def run(script):
        if not FRESH_CLONE_PYTHON:
            script = script.replace("--time-limit 20", "--time-limit 1 --recovery-time 0")
        command = ["sh", "-ec", f". .venv/bin/activate\n{script}"]
        result = subprocess.run(
            command, cwd=folder, env=environment, capture_output=True, text=True, check=False
        )
        results.append(result)

    for language, text in code_blocks(page):
        match language:
            # `make recipes` runs the line with npm.
            case "sh" if not re.search(r"^make run|npm test", text):
                run(text)
            case "text":
                pattern = re.escape(text).replace(re.escape("..."), ".*")
                assert re.fullmatch(pattern, results[-1].stdout, re.DOTALL), results[-1]
            case "python":
                program = folder / next(names)
                program.write_text(text)
                if "asyncio.run" in text:
                    run(f"python {program.name}")
            case "diff":
                apply_diff(program, text)
    return results


@pytest.mark.real
def test_readme_and_tutorial_work_in_order(tmp_path):
    folder = tmp_path / "checkout"
    with running_broker(create_checkout(folder), folder) as address:
        readme = follow_page("README.md", folder, address, ["test_orders.py", "news.py"])
        steps = follow_page("docs/guides/tutorial.md", folder, address, ["billing.py"])
    *tutorial, buggy, fixed, transactional = steps
    query, search, pytest_example, library_example, challenge = readme
    for step in (
        query,
        pytest_example,
        library_example,
        challenge,
        *tutorial,
        fixed,
        transactional,
    ):
        assert step.returncode == 0, (step.args, step.stdout, step.stderr)
    assert "1 passed" in pytest_example.stdout
    assert library_example.stdout == "[b'hello']\n"
    assert challenge.stdout.endswith("\nVALID\n")
    assert (search.returncode, buggy.returncode) == (1, 1)
    assert re.search(r"lost: invoices(?s:.*)\[failed delivery\]", buggy.stdout), buggy.stdout
    assert all("3 runs passed" in step.stdout for step in (fixed, transactional))
