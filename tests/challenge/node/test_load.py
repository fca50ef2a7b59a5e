"""Tests for loading designs by name and for their options."""

import pytest

from tidings.challenge.node.designs import MODULES, load
from tidings.errors import InvalidRequest


def test_unknown_design_error_lists_the_available_designs() -> None:
    with pytest.raises(InvalidRequest, match=r"choose one of .*journal"):
        load("raft")


@pytest.mark.parametrize("name", [name for name in MODULES if name != "journal"])
def test_no_gossip_option_requires_journal_design(name: str) -> None:
    with pytest.raises(InvalidRequest, match="requires the journal design"):
        load(name, gossip=False)
