"""Choosing the preferred publisher, and the timeout for forwarded submissions."""

from collections import Counter

import pytest

from tidings.engine.settings import Settings
from tidings.engine.write.preference import PUBLISH_TIMEOUT_FACTOR, Preference

NODES = ["n0", "n1", "n2", "n3", "n4"]
SETTINGS = Settings(
    ping_interval_s=1.0,
    forward_timeout_min_s=0.1,
    forward_timeout_max_s=2.0,
)


def preference_of(node_id: str, journal: str = "j") -> Preference:
    return Preference(node_id, NODES, journal, SETTINGS)


def ranking() -> list[str]:
    """Return all nodes in order of preference, by suspecting each in turn."""
    last = next(name for name in NODES if rank_of(name) == len(NODES) - 1)
    preference = preference_of(last)
    ranked: list[str] = []
    while preference.preferred() != last:
        ranked.append(preference.preferred())
        preference.suspect(ranked[-1], 0.0)
    return [*ranked, last]


def rank_of(name: str) -> int:
    """Return how many nodes `name` must suspect before it prefers itself."""
    preference = preference_of(name)
    rank = 0
    while (preferred := preference.preferred()) != name:
        preference.suspect(preferred, 0.0)
        rank += 1
    return rank


def test_all_nodes_prefer_the_same_publisher() -> None:
    assert len({preference_of(name).preferred() for name in NODES}) == 1


def test_preferred_publisher_is_independent_of_node_list_order() -> None:
    one = Preference("n0", NODES, "j", SETTINGS)
    other = Preference("n0", NODES[::-1], "j", SETTINGS)
    assert one.preferred() == other.preferred()


@pytest.mark.parametrize("count", [2, 3, 5])
def test_preferred_publishers_are_spread_evenly_across_journals(count: int) -> None:
    names = NODES[:count]
    counts = Counter(
        Preference("n0", names, f"journal-{number}", SETTINGS).preferred() for number in range(1000)
    )
    assert sum(counts.values()) == 1000
    assert all(0.8 < counts[name] * count / 1000 < 1.2 for name in names)


def test_suspected_node_is_skipped_until_it_is_trusted() -> None:
    first, second, *_, last = ranking()
    preference = preference_of(last)
    preference.suspect(first, 10.0)
    assert preference.preferred() == second
    preference.trust(first)
    assert preference.preferred() == first


def test_suspected_node_is_pinged_at_intervals() -> None:
    first, *_, last = ranking()
    preference = preference_of(last)
    assert preference.due_pings(10.0) == []
    preference.suspect(first, 10.0)
    assert preference.due_pings(10.0) == [first]
    assert preference.due_pings(10.99) == []
    assert preference.due_pings(11.0) == [first]
    preference.trust(first)
    assert preference.due_pings(20.0) == []


def test_only_higher_ranked_nodes_are_pinged() -> None:
    first, second, third, *others = ranking()
    preference = preference_of(second)
    for name in (first, third, *others):
        preference.suspect(name, 0.0)
    assert preference.due_pings(5.0) == [first]


def test_node_prefers_itself_if_all_higher_ranked_nodes_are_suspected() -> None:
    *others, last = ranking()
    preference = preference_of(last)
    for name in others:
        preference.suspect(name, 0.0)
    assert preference.preferred() == last


def test_node_ignores_a_suspicion_of_itself() -> None:
    first = ranking()[0]
    preference = preference_of(first)
    preference.suspect(first, 0.0)
    assert preference.preferred() == first


def test_timeout_starts_at_its_maximum_and_adapts_to_latency() -> None:
    preference = preference_of("n0")
    assert preference.publish_timeout_s == 2.0
    for _ in range(50):
        preference.note_outcome(0.25)
    assert preference.publish_timeout_s == pytest.approx(PUBLISH_TIMEOUT_FACTOR * 0.25, rel=0.01)


def test_timeout_stays_within_its_bounds() -> None:
    preference = preference_of("n0")
    for _ in range(50):
        preference.note_outcome(0.0)
    assert preference.publish_timeout_s == 0.1
    for _ in range(50):
        preference.note_outcome(100.0)
    assert preference.publish_timeout_s == 2.0


def test_timeout_doubles_after_a_suspicion() -> None:
    preference = preference_of("n0")
    for _ in range(50):
        preference.note_outcome(0.1)
    before = preference.publish_timeout_s
    preference.suspect("n1", 0.0)
    assert preference.publish_timeout_s == pytest.approx(2 * before)


# Membership changes ----------------------------------------------------------------------------


def test_rank_is_independent_of_join_order() -> None:
    first, *_, last = ranking()
    names = [name for name in NODES if name != first]
    preference = Preference(last, names, "j", SETTINGS)
    assert preference.preferred() != first
    names.append(first)
    assert preference.preferred() == first


def test_departed_node_is_neither_preferred_nor_pinged() -> None:
    first, second, *_, last = ranking()
    names = list(NODES)
    preference = Preference(last, names, "j", SETTINGS)
    preference.suspect(first, 0.0)
    names.remove(first)
    assert preference.preferred() == second
    assert preference.due_pings(10.0) == []


def test_returning_node_is_no_longer_suspected() -> None:
    first, *_, last = ranking()
    names = list(NODES)
    preference = Preference(last, names, "j", SETTINGS)
    preference.suspect(first, 0.0)
    names.remove(first)
    preference.preferred()
    names.append(first)
    assert preference.preferred() == first
