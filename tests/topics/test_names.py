"""Topic name rules, as observed on Apache Kafka 4.2."""

import pytest

from tidings.core.topics import SimilarNames
from tidings.topics.names import NAME_CHARACTERS_MAX, name_refusal


@pytest.mark.parametrize("name", ["a", "A.b_c-1", "...", "_", "a" * NAME_CHARACTERS_MAX])
def test_valid_topic_name_is_accepted(name: str) -> None:
    assert name_refusal(name) is None


@pytest.mark.parametrize(
    "name", ["", ".", "..", "a b", "é", "a/b", "a\n", "\0", "a" * (NAME_CHARACTERS_MAX + 1)]
)
def test_invalid_topic_name_is_rejected(name: str) -> None:
    assert name_refusal(name)


def test_dots_and_underscores_collide() -> None:
    assert SimilarNames(["x", "a.b"]).other_than("a_b") == "a.b"
    assert SimilarNames(["a.b_c"]).other_than("a.b.c") == "a.b_c"


def test_identical_or_unrelated_names_do_not_collide() -> None:
    assert SimilarNames(["a_b", "a-b", "ab"]).other_than("a_b") is None
    assert SimilarNames(["a.b"]).other_than("ab") is None
