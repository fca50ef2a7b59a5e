"""`make dist`: builds the distributions into dist/, checks them, and installs and runs each.

They are the sdist, a pure-Python wheel, and a wheel with the extension modules for this platform.
Windows uses the pure wheel.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.programs.distribution.environments import ROOT, TOOLS, create, install, run

DIST = ROOT / "dist"

HAS_EXTENSIONS = """
import sys, tidings.protocol.batches.walk as walk
sys.exit(walk.__spec__.origin.endswith(".so") != (sys.argv[1] == "True") and f"found {walk}")
"""


def build(scratch):
    """Build the wheels from the sdist, which proves that the sdist is complete."""
    shutil.rmtree(DIST, ignore_errors=True)
    uv_build = [
        TOOLS / "uv",
        "build",
        "--quiet",
        "--no-create-gitignore",
        "--python",
        sys.executable,
    ]
    run(*uv_build, "--sdist", "--out-dir", DIST, ROOT)
    (sdist,) = DIST.glob("*.tar.gz")
    run(*uv_build, "--wheel", "--out-dir", DIST, sdist, env={"TIDINGS_EXTENSIONS": "no"})
    compiled = {"TIDINGS_EXTENSIONS": "yes"}
    if sys.platform == "linux":
        run(*uv_build, "--wheel", "--out-dir", scratch, sdist, env=compiled)
        run(TOOLS / "auditwheel", "repair", "--wheel-dir", DIST, *scratch.glob("*.whl"))
    elif sys.platform == "darwin":
        run(*uv_build, "--wheel", "--out-dir", DIST, sdist, env=compiled)


def check():
    wheels = sorted(DIST.glob("*.whl"))
    run(TOOLS / "twine", "check", "--strict", *DIST.iterdir())
    # The compiled modules are not at importable paths on purpose; `tidings.compiled` loads them.
    run(TOOLS / "check-wheel-contents", "--ignore=W004", *wheels)
    for wheel in wheels:
        if "-linux_" in wheel.name:
            sys.exit(f"Package indexes refuse the platform tag of {wheel.name}")


def readme_example():
    """Return the README's first commands for a running broker, and the output that it shows."""
    blocks = re.findall(
        r"^```(\w+)\n(.*?)^```", (ROOT / "README.md").read_text("utf-8"), re.DOTALL | re.MULTILINE
    )
    first = next(number for number, (_, text) in enumerate(blocks) if "tidings produce" in text)
    commands = [line for line in blocks[first][1].splitlines() if "activate" not in line]
    return "\n".join(commands), blocks[first + 1][1]


def try_distribution(file, scratch):
    programs = create(scratch / "venv")
    install(programs, f"{file}[sql]")
    is_compiled = "none-any" not in file.name and os.name != "nt"
    run(programs / "python", "-c", HAS_EXTENSIONS, is_compiled, cwd=scratch)
    commands, expected = readme_example()
    commands += "\ntidings sql --format csv 'select value.status from payments'"
    expected += "status\npaid\n"
    serve = [programs / "tidings", "serve", "--port=0", "--console-port=0", "--data", file.name]
    with subprocess.Popen(serve, cwd=scratch, stdout=subprocess.PIPE, text=True) as broker:
        try:
            address = re.search(r"listens on (\S+);", broker.stdout.readline())[1]
            path = f"{programs}{os.pathsep}{os.environ['PATH']}"
            output = subprocess.run(
                [shutil.which("bash"), "-ec", commands],
                cwd=scratch,
                env={**os.environ, "PATH": path, "TIDINGS_BROKER": address},
                stdout=subprocess.PIPE,
                text=True,
                check=True,
            ).stdout
        finally:
            broker.terminate()
    if not output.endswith(expected):
        sys.exit(f"With {file.name}, the README's example printed:\n{output}")


def main():
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        build(Path(folder))
        check()
        for file in sorted(DIST.iterdir()):
            try_distribution(file, Path(folder))
    sys.stdout.write("".join(f"ok  dist/{file.name}\n" for file in sorted(DIST.iterdir())))


if __name__ == "__main__":
    main()
