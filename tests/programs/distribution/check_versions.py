"""`make versions`: runs tests with the lowest or the newest dependencies that we allow.

Usage: check_versions.py lowest|newest PYTHON [PYTEST_ARGUMENTS]
"""

import sys
import tomllib

from tests.programs.distribution.environments import ROOT, TOOLS, create, install, run

TESTS = [
    "tests/cli",
    "tests/client",
    "tests/kafka_config",
    "tests/testing/contract",
    "tests/data",
    "tests/embedded",
    "tests/image",
    "tests/protocol",
    "tests/released",
    "tests/services",
    "tests/stores",
    "tests/web",
    "tests/challenge/workbench/test_progress.py",
    "tests/trouble/http_input",
    "tests/kafka/test_serve.py",
    "tests/kafka/security/test_tokens.py",
    "tests/testing/test_broker_security.py",
]
"""The tests of the code that calls the dependencies."""

NEED_LOCKED_CLICK = [
    "test_outline_completions_match_real_completions",
    "test_outline_help_matches_real_help",
]
"""The help outline was generated with the locked click; other versions may differ."""


def main(versions, python, *arguments):
    resolution = {"lowest": "lowest-direct", "newest": "highest"}[versions]
    folder = ROOT / "build" / f"versions-{versions}"
    programs = create(folder, python)
    pins = folder / "pins.txt"
    compile_options = ["--quiet", "--no-header", "--no-annotate", "--only-binary", ":all:"]
    if versions == "newest":
        # PyIceberg's wheels lag behind new Python versions, and it is quick to compile.
        compile_options += ["--no-binary", "pyiceberg"]
    run(
        *(TOOLS / "uv", "pip", "compile", *compile_options, "--python", folder),
        *("--resolution", resolution, "--all-extras", ROOT / "pyproject.toml", "-o", pins),
    )
    # The test tools get the newest versions that are compatible with the pinned dependencies.
    group = tomllib.loads((ROOT / "pyproject.toml").read_text())["dependency-groups"]["dev"]
    tools = [requirement for requirement in group if isinstance(requirement, str)]
    omitted = ["duckdb>", "import-linter", "mypy", "ruff", "types-"]
    omitted.append("duckdb-extension")  # Each of these requires one exact version of DuckDB.
    tools = [name for name in tools if not name.startswith(tuple(omitted))]
    install(programs, "--requirement", pins, "--editable", ROOT, *tools)
    # Unlocked versions emit deprecation warnings, which Python hides from users by default.
    warnings = ["-W", "ignore::DeprecationWarning", "-W", "ignore::PendingDeprecationWarning"]
    run(
        programs / "python",
        "-m",
        "pytest",
        "-q",
        *warnings,
        *(f"--deselect=tests/cli/test_help.py::{name}" for name in NEED_LOCKED_CLICK),
        *(arguments or ["-n2", *TESTS]),
        cwd=ROOT,
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
