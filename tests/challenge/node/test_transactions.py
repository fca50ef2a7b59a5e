"""Tests for the kafka workload's transactions, which combine sends and polls in one message."""

from collections.abc import Mapping, Sequence
from typing import Any

import pytest

from tests.support.challenge.simulated_cluster import simulate
from tests.support.sweeps import sample
from tidings.challenge.checker.commits import check_commits
from tidings.challenge.checker.verdict import Verdict
from tidings.challenge.node.design import Polled
from tidings.challenge.node.designs import MODULES, TRANSACTIONAL
from tidings.challenge.node.designs.journal import JournalDesign
from tidings.challenge.workbench.settings import Fault
from tidings.errors import Unavailable

KILLS = {"latency_ms": 10, "faults": (Fault.KILL,), "nemesis_interval_s": 2, "rate": 50}


def simulate_transactions(seed: int, **conditions: Any) -> Verdict:
    verdict, _ = simulate("journal", seed, txn=True, **conditions)
    assert verdict.tallies["txn"].ok > 50
    return verdict


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(sample(1, sweep=3)))
@pytest.mark.parametrize("conditions", [{}, KILLS, {**KILLS, "faults": (Fault.PARTITION,)}])
def test_journal_transactions_are_valid(conditions: Any, seed: int) -> None:
    verdict, outcome = simulate("journal", seed, txn=True, **conditions)
    assert verdict.tallies["txn"].ok > 50
    assert check_commits(outcome.commit_history).anomalies == {}
    assert verdict.valid, [anomalies[0].sentence for anomalies in verdict.anomalies.values()]


async def transact_non_atomically(
    self: JournalDesign,
    sends: Sequence[tuple[str, Any]],
    poll_count: int,
    offsets: Mapping[str, int],
) -> tuple[list[int], list[Polled]]:
    """Occasionally stop in the middle of a transaction, leaving it partly applied."""
    del offsets
    sent_offsets: list[int] = []
    for key, message in sends:
        if sent_offsets and message % 5 == 0:
            raise Unavailable("no more")
        sent_offsets.append(await self.send(key, message))
    return sent_offsets, [{}] * poll_count


def test_partly_applied_transaction_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(JournalDesign, "transact", transact_non_atomically)
    assert "G1a" in simulate_transactions(0).bad


async def transact_after_sending(
    self: JournalDesign,
    sends: Sequence[tuple[str, Any]],
    poll_count: int,
    offsets: Mapping[str, int],
) -> tuple[list[int], list[Polled]]:
    sent_offsets = [await self.send(*send) for send in sends]
    return sent_offsets, [await self.poll(offsets), *({} for _ in range(poll_count - 1))][
        :poll_count
    ]


def test_transaction_reading_its_own_sends_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(JournalDesign, "transact", transact_after_sending)
    assert "precommitted-read" in simulate_transactions(0).bad


def test_transactional_list_matches_designs() -> None:
    for name, module in MODULES.items():
        imported = __import__(module, fromlist=["create"])
        has_transact = any(
            "transact" in vars(member)
            for member in vars(imported).values()
            if isinstance(member, type)
        )
        assert has_transact == (name in TRANSACTIONAL), name
