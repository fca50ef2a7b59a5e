"""Lints JavaScript with Biome: `python -m tests.programs.biome check`. See biome.json.

Biome comes from npm. Without npm, the check is skipped with a notice, or fails if CI=true.
"""

import os
import subprocess
import sys

from tests.support.servers.dependencies import Missing, biome


def main() -> int:
    """Run Biome and return its exit status."""
    try:
        program = biome()
    except Missing as missing:
        sys.stderr.write(f"JavaScript was not checked, because {missing}.\n")
        return int(os.environ.get("CI") == "true")
    return subprocess.run([program, *sys.argv[1:]], check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
