"""Installs the locked Python packages for another platform."""

import sys
from collections.abc import Sequence
from pathlib import Path

from tests import ROOT
from tests.support.servers.dependencies import run

LOCK = ROOT / "requirements" / "dev.lock"

TEST_TOOLS = ("aiokafka", "confluent-kafka", "hypothesis", "kafka-python", "pytest-timeout")
"""What the portable tests need besides Tidings."""


def install_packages(platform: str, target: Path, more: Sequence[str] = ()) -> None:
    """Install wheels of Tidings' dependencies and of the test tools, for a platform of uv.

    Raises:
        Missing: The registry is unreachable.
    """
    command = [sys.executable, "-m", "uv", "pip", "install", "--system-certs", "--no-cache"]
    command += [
        f"--python={sys.executable}",
        f"--python-platform={platform}",
        "--python-version=3.14",
    ]
    command += ["--only-binary=:all:", f"--target={target}", f"--constraint={LOCK}"]
    command += [f"--requirement={ROOT / 'pyproject.toml'}", "--extra=sql", "--extra=registry"]
    run([*command, *TEST_TOOLS, *more])
