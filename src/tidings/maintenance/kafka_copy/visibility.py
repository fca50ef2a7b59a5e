"""Finds out whether ACLs can hide topics from the user. Listings omit them without an error.

Groups need no check here. A user who may list the ACLs may describe the cluster, and so sees the
names of all groups. The copy then notices each group whose offsets it may not read.
"""

from collections.abc import Iterable
from itertools import batched
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.client.acls import acls
from tidings.maintenance.kafka_copy.snapshot import Selection, listed
from tidings.maintenance.kafka_copy.source import ACLS, DESCRIBED_TOPICS_MAX, KafkaSource
from tidings.protocol.security.acls import ANYTHING, Acl, AclFilter, PatternType, ResourceType
from tidings.topics.names import INTERNAL_TOPICS

if TYPE_CHECKING:
    from tidings.client.messages import MetadataRequestTopic

_UNUSED_NAME = "~tidings-permission-check"
"""A topic name, or the end of one, that no ACL is expected to name."""

_METADATA_WITHOUT_CREATION = 4
"""The first version of Metadata in which a client can ask about a topic without creating it."""


async def find_visibility_gap(source: KafkaSource) -> str | None:
    """Return None if the source shows that it hides no topic, or else why it may hide some.

    The source decides, because only it knows the user's principal, its super users and its rule for
    topics without ACLs. It is asked about a name that no ACL matches, and one name for each ACL.

    Raises:
        BrokerRefused, Unavailable: The source failed.
    """
    cluster = source.cluster
    topic_acls = AclFilter(resource_type=ResourceType.TOPIC)
    entries = await source.optional("describe_acls", ACLS, lambda: acls(cluster, topic_acls))
    if entries is None:
        refusal = source.refusals[ACLS]
        if refusal.code is ErrorCode.security_disabled:
            return None
        if refusal.code is ErrorCode.cluster_authorization_failed:
            return "this user lacks Describe on the cluster, and so cannot list the ACLs"
        return f"the ACLs cannot be listed ({refusal.reason})"
    if not cluster.first.serves("metadata", _METADATA_WITHOUT_CREATION):
        return "the source is too old to show which topics a user may describe"
    names, denied = _sample_names(entries, source.selection), []
    for some in batched(names, DESCRIBED_TOPICS_MAX, strict=False):
        topics: list[MetadataRequestTopic] = [{"name": name} for name in some]
        answer = await cluster.first.ask("metadata", topics=topics, allow_auto_topic_creation=False)
        denied += [
            topic.name.replace(_UNUSED_NAME, ANYTHING)
            for topic in answer.topics
            if topic.name and topic.error_code == ErrorCode.topic_authorization_failed
        ]
    if ANYTHING in denied:
        return "this user lacks Describe on all topics"
    return f"this user lacks Describe on the topics {listed(denied)}" if denied else None


def _sample_names(entries: Iterable[Acl], selection: Selection) -> list[str]:
    """Return a name for each set of ACLs that can apply to a topic that is not excluded."""
    names = {
        acl.resource_name + (_UNUSED_NAME if acl.pattern_type is PatternType.PREFIXED else "")
        for acl in entries
    }
    relevant = names - {ANYTHING, *INTERNAL_TOPICS}
    return [_UNUSED_NAME, *sorted(name for name in relevant if not selection.excludes(name))]
