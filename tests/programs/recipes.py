"""Runs the recipes of docs/guides/running-tests.md in copies of the projects: `make recipes`."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import yaml

from tests import ROOT
from tests.support.servers import dependencies

RECIPES = ROOT / "examples" / "recipes"
PAGE = (ROOT / "docs" / "guides" / "running-tests.md").read_text()

TIME_LIMIT_S = 1800


def script_below(heading: str) -> str:
    """Return the first shell block below a heading of the page."""
    return re.search(rf"^### {heading}.*?^```sh\n(.*?)^```", PAGE, re.MULTILINE | re.DOTALL)[1]


def job_script() -> str:
    """Return the shell steps of the CI job."""
    job = yaml.safe_load((RECIPES / "github-actions.yaml").read_text())["jobs"]["test"]
    commands = [step["run"] for step in job["steps"] if "run" in step]
    assert commands[-1] == script_below("CI").strip(), "the page shows the job's last step"
    return "\n".join(commands)


def git_url() -> str:
    commit = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=ROOT, text=True).strip()
    return f"git+{ROOT.as_uri()}@{commit}"


def passes(project: str, script: str, **variables: str) -> bool:
    uv = dependencies.python_packages("{}.{}".format(*sys.version_info), ["uv"]) / "bin"
    path = os.pathsep.join([str(Path(sys.executable).parent), str(uv), os.environ["PATH"]])
    with tempfile.TemporaryDirectory() as folder:
        return not subprocess.run(
            ["sh", "-exc", script],
            cwd=shutil.copytree(RECIPES / project, Path(folder, project)),
            env=os.environ | variables | {"PATH": path},
            timeout=TIME_LIMIT_S,
            check=False,
        ).returncode


def main() -> int:
    recipes = {
        "node": lambda: passes("node", script_below("Node")),
        "go": lambda: passes("go", script_below("Go")),
        "spring": lambda: passes("spring", script_below("Spring")),
        "checkout": lambda: passes("node", job_script(), TIDINGS_SOURCE=str(ROOT)),
        "git": lambda: passes("node", job_script(), TIDINGS_SOURCE=git_url()),
    }
    results = {name: recipes[name]() for name in sys.argv[1:] or recipes}
    for name, has_passed in results.items():
        sys.stdout.write(f"{name}: {'passed' if has_passed else 'FAILED'}\n")
    return not all(results.values())


if __name__ == "__main__":
    sys.exit(main())
