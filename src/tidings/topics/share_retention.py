"""Protects records from retention and compaction until share groups have finished them.

Unlike the protection for tables, this one never ends. A table can do without some records, but a
job that is deleted is lost. So a backlog can fill the disk, which then refuses new records.
"""

from tidings.core.sharing import decode_share_partition
from tidings.engine.log import Log
from tidings.topics.share_documents import ShareKey
from tidings.types import Offset, TopicPartition


def first_unfinished(log: Log, name: TopicPartition) -> Offset | None:
    """Return the first offset that the groups in `retention.share.groups` need, if there are any.

    A group without a start offset needs all records.
    """
    topic = log.state.topics.get(name.topic)
    if topic is None:
        return None
    documents = (
        log.state.shared.by_name.get(ShareKey(group_id, topic.topic_id, name.partition).document)
        for group_id in log.config_of(topic).retention_share_groups
    )
    starts = (
        Offset(decode_share_partition(stored.content).start_offset if stored else 0)
        for stored in documents
    )
    return min(starts, default=None)
