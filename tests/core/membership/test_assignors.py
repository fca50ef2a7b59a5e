"""The uniform and range assignors produce complete, balanced and sticky assignments."""

from hypothesis import given
from hypothesis import strategies as st

from tidings.core.membership.assignors import (
    ASSIGNORS,
    Assignment,
    Subscriber,
    choose_assignor,
    range_,
    uniform,
)

TOPICS = {b"a": 7, b"b": 3, b"c": 1}


def members(*topics: str, before: list[Assignment] | None = None) -> list[Subscriber]:
    """Return one member per string. Each letter is a topic that the member subscribes to."""
    return [
        Subscriber(
            f"m{number}",
            None,
            {name.encode(): TOPICS[name.encode()] for name in names},
            list(before[number]) if before else (),
        )
        for number, names in enumerate(topics)
    ]


SUBSCRIPTIONS = st.lists(st.sampled_from(["a", "b", "ab", "abc", "bc"]), min_size=1, max_size=6)


@given(SUBSCRIPTIONS, SUBSCRIPTIONS, st.sampled_from(sorted(ASSIGNORS)))
def test_each_partition_is_assigned_to_exactly_one_subscriber(
    old_subscriptions: list[str], new_subscriptions: list[str], name: str
) -> None:
    before = (ASSIGNORS[name](members(*old_subscriptions)) + [{}] * 6)[: len(new_subscriptions)]
    subscribers = members(*new_subscriptions, before=before)
    assignments = ASSIGNORS[name](subscribers)
    assigned = [partition for assignment in assignments for partition in assignment]
    subscribed = {topic for names in new_subscriptions for topic in names}
    assert sorted(assigned) == sorted(
        (topic.encode(), number) for topic in subscribed for number in range(TOPICS[topic.encode()])
    )
    for subscriber, assignment in zip(subscribers, assignments, strict=True):
        assert all(topic in subscriber.topics for topic, _ in assignment)
    assert ASSIGNORS[name](subscribers) == assignments


@given(st.integers(1, 6), st.integers(1, 6))
def test_uniform_moves_as_few_partitions_as_possible(old_count: int, new_count: int) -> None:
    before = uniform(members(*["ab"] * old_count))
    assignments = uniform(members(*["ab"] * new_count, before=(before + [{}] * 6)[:new_count]))
    sizes = [len(assignment) for assignment in assignments]
    assert max(sizes) - min(sizes) <= 1
    retained_count = sum(
        name in assignment
        for assignment, old in zip(assignments, before, strict=False)
        for name in old
    )
    assert retained_count == sum(
        min(len(old), len(assignment)) for old, assignment in zip(before, assignments, strict=False)
    )


def test_uniform_balances_members_with_different_subscriptions() -> None:
    assignments = uniform(members("a", "ab", "ab"))
    assert [len(assignment) for assignment in assignments] == [4, 3, 3]
    # A new member receives partitions only from the topics that it subscribes to.
    assignments = uniform(members("a", "ab", "ab", "b", before=[*assignments, {}]))
    assert sorted(len(assignment) for assignment in assignments) == [2, 2, 3, 3]


def test_range_keeps_topics_copartitioned() -> None:
    subscribers = [
        Subscriber(name, instance, {b"a": 4, b"b": 4}, ())
        for name, instance in (("x", None), ("z", "i2"), ("y", "i1"))
    ]
    assignments = range_(subscribers)
    numbers = [
        [number for topic, number in assignment if topic == b"a"] for assignment in assignments
    ]
    assert numbers == [[3], [2], [0, 1]]
    assert numbers == [
        [number for topic, number in assignment if topic == b"b"] for assignment in assignments
    ]


def test_assignor_is_chosen_by_majority_with_uniform_as_default() -> None:
    assert choose_assignor([None, None]) == "uniform"
    assert choose_assignor([None, "range", "uniform", "range"]) == "range"
