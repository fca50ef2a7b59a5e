"""Virtual environments outside the checkout, created with uv."""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[3]
TOOLS = Path(sys.executable).parent
SCRIPTS = "Scripts" if os.name == "nt" else "bin"


def run(*command, **options):
    """Run a command with our tools on the PATH; exit if it fails."""
    words = [str(word) for word in command]
    sys.stdout.write(f"$ {' '.join(words)}\n")
    sys.stdout.flush()
    environment = {**os.environ, "PATH": f"{TOOLS}{os.pathsep}{os.environ['PATH']}"}
    environment |= options.pop("env", {})
    if status := subprocess.run(words, env=environment, check=False, **options).returncode:
        sys.exit(f"{words[0]} failed with status {status}")


def create(folder, python=sys.executable):
    """Create an empty environment, and return the folder of its programs."""
    run(TOOLS / "uv", "venv", "--quiet", "--clear", "--no-project", "--python", python, folder)
    return Path(folder) / SCRIPTS


def install(programs, *arguments):
    run(TOOLS / "uv", "pip", "install", "--quiet", "--python", programs.parent, *arguments)
