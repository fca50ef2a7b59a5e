"""Translates `KAFKA_CREATE_TOPICS`, which declares topics for the wurstmeister/kafka image."""

from tidings.core.topics import SimilarNames
from tidings.inputs.config_type import InvalidConfig
from tidings.inputs.topic_configs import TOPIC_CONFIGS
from tidings.kafka.settings import PARTITION_COUNT_MAX, DeclaredTopic
from tidings.kafka_config.properties import Properties, Property
from tidings.topics.names import InvalidTopicName, check_new_name

CREATE_TOPICS = "create.topics"
"""Not one of Kafka's properties. `add_environment` puts each topic on a line of its own."""

_FORM = "Use NAME:PARTITIONS:REPLICAS or NAME:PARTITIONS:REPLICAS:CLEANUP_POLICY."

_REPLICAS_MAX = 2**15 - 1


def translate_topics(properties: Properties) -> tuple[DeclaredTopic, ...]:
    """Consume the declared topics.

    Raises:
        UsageError: A declaration is invalid.
    """
    declarations = properties.take(CREATE_TOPICS)
    if declarations is None:
        return ()
    topics: dict[str, DeclaredTopic] = {}
    names = SimilarNames()
    for line in filter(str.strip, declarations.value.splitlines()):
        topic = _topic(Property(line.strip(), declarations.source), names)
        if topics.get(topic.name, topic) != topic:
            raise declarations.error(f"{topic.name} is declared twice, with different values.")
        topics[topic.name] = topic
        names.add(topic.name)
    return tuple(topics.values())


def _topic(declaration: Property, earlier: SimilarNames) -> DeclaredTopic:
    fields = [field.strip() for field in declaration.value.split(":", 3)]
    name, partitions, replicas, policy = [*fields, "", "", ""][:4]
    try:
        check_new_name(name, earlier)
        configs = (
            {"cleanup.policy": TOPIC_CONFIGS["cleanup.policy"].parse(policy)} if policy else {}
        )
    except (InvalidTopicName, InvalidConfig) as error:
        raise declaration.error(f"{error}. {_FORM}") from error
    return DeclaredTopic(
        name,
        _count(declaration, partitions, PARTITION_COUNT_MAX),
        _count(declaration, replicas, _REPLICAS_MAX) or 1,
        tuple(configs.items()),
    )


def _count(declaration: Property, text: str, maximum: int) -> int | None:
    if not text:
        return None
    if not (text.isdecimal() and len(text) <= len(str(maximum)) and 1 <= int(text) <= maximum):
        raise declaration.error(
            f"{text!r} in {declaration.value!r} is not a number from 1 to {maximum}. {_FORM}"
        )
    return int(text)
