"""The settings for the topics and queues that are created at startup."""

from collections.abc import Mapping

import click

from tidings.cli.settings.resolution import Setting
from tidings.core.topics import SimilarNames
from tidings.inputs.queues import Queue
from tidings.kafka.settings import PARTITION_COUNT_MAX, DeclaredTopic
from tidings.topics.names import CollidingName, InvalidTopicName, check_new_name

TOPIC_METAVAR = "NAME[:PARTITIONS]"

TopicCounts = Mapping[str, int | None]
"""The partition count of each topic; None for the default."""


def read_topics(
    context: click.Context, parameter: click.Parameter, texts: tuple[str, ...]
) -> TopicCounts:
    """Parse the values of `--topic`; a click callback."""
    del context, parameter
    topics: dict[str, int | None] = {}
    names = SimilarNames()
    for text in texts:
        name, colon, digits = text.partition(":")
        try:
            check_new_name(name, names)
        except InvalidTopicName as error:
            remedy = (
                "" if isinstance(error, CollidingName) else " Repeat the option for several topics."
            )
            raise click.BadParameter(f"{error}.{remedy}") from error
        names.add(name)
        count = _read_count(text, digits) if colon else None
        if topics.setdefault(name, count) != count:
            raise click.BadParameter(f"{name} is given twice, with different partition counts.")
    return topics


def _read_count(text: str, digits: str) -> int:
    is_number = digits.isdecimal() and len(digits) <= len(str(PARTITION_COUNT_MAX))
    if not (is_number and 1 <= int(digits) <= PARTITION_COUNT_MAX):
        raise click.BadParameter(
            f"Expected NAME or NAME:PARTITIONS, with 1 to {PARTITION_COUNT_MAX:,} partitions, "
            f"not {text!r}."
        )
    return int(digits)


def declared_topics(topics: TopicCounts) -> tuple[DeclaredTopic, ...]:
    """Return the value of `--topic` in the form that the broker's settings have."""
    return tuple(DeclaredTopic(name, count, 1, ()) for name, count in topics.items())


def _read_queues(
    context: click.Context, parameter: click.Parameter, texts: tuple[str, ...]
) -> TopicCounts:
    queues = read_topics(context, parameter, texts)
    read_topics(context, parameter, (*texts, *(Queue(name).letter_topic for name in queues)))
    return queues


QUEUE_SETTING = Setting(
    ["--queue"],
    multiple=True,
    default=(),
    show_default=False,
    metavar=TOPIC_METAVAR,
    callback=_read_queues,
    help="Create this job queue at startup, unless it exists. Can be repeated.",
)

TOPIC_SETTING = Setting(
    ["--topic"],
    multiple=True,
    default=(),
    show_default=False,
    metavar=TOPIC_METAVAR,
    callback=read_topics,
    help="Create this topic at startup, unless it exists. Can be repeated.",
)
