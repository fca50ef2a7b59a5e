"""The Kafka services of public Compose files, with their expected results."""

import re
from pathlib import Path

import pytest
import yaml

COMPOSE_FILES = [
    pytest.param(case, id=re.sub(r"\W+", "-", case["source"]))
    for case in yaml.safe_load(Path(__file__).with_suffix(".yaml").read_text())
]


def warned_settings(log: str) -> list[str]:
    """Return the settings that the broker's log reports as having no effect."""
    return sorted(re.findall(r"WARNING.*?(\S+) has no effect", log, re.IGNORECASE))
