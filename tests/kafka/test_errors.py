import tidings.errors
from tidings.core.membership.messages import GroupError
from tidings.errors import Corrupt, Indeterminate, TidingsError, Unavailable
from tidings.kafka.errors import CODE_OF_ERROR, code_of
from tidings.kafka.groups.group_errors import code_of_refusal
from tidings.ports import AccessDenied
from tidings.topics.names import InvalidTopicName


def test_each_error_class_has_a_distinct_code() -> None:
    error_classes = [
        error_class
        for error_class in vars(tidings.errors).values()
        if isinstance(error_class, type) and error_class.__base__ is TidingsError
    ]
    error_classes.append(InvalidTopicName)
    assert sorted(map(str, CODE_OF_ERROR)) == sorted(map(str, error_classes))
    assert len(dict.fromkeys(CODE_OF_ERROR.values())) == len(error_classes)


def test_error_subclass_inherits_the_code_of_its_parent() -> None:
    class Full(Unavailable):
        """An error class of a third-party store."""

    assert (
        code_of(Full("no space")) is code_of(AccessDenied("no such user")) is code_of(Unavailable())
    )


def test_transient_errors_have_retriable_codes() -> None:
    assert code_of(Unavailable("")).retriable
    assert code_of(Indeterminate("")).retriable
    assert code_of(Corrupt("")).value == 2


def test_each_group_error_has_a_distinct_code() -> None:
    assert len({code_of_refusal(error) for error in GroupError}) == len(GroupError)
