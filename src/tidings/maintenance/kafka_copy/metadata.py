"""Writes the topics, groups, ACLs and quotas of a snapshot to a log, and compares them."""

from collections.abc import Mapping

from msgspec.structs import replace

from tidings.core.groups import NO_LEADER_EPOCH
from tidings.core.limits import TOPIC_PARTITIONS_MAX
from tidings.core.membership.document import ShareGroupDocument, decode_group, encode_group
from tidings.core.sharing import SharePartitionDocument, encode_share_partition
from tidings.engine.log import Log
from tidings.errors import Corrupt, InvalidRequest
from tidings.kafka.groups.entry_parts import in_parts
from tidings.kafka.groups.live_groups import NO_DOCUMENT
from tidings.maintenance.copy.destination_log import concurrently
from tidings.maintenance.kafka_copy.snapshot import Commits, Diverged, Selection, Snapshot, describe
from tidings.topics.configs import own_configs
from tidings.topics.share_documents import ShareKey

SOURCE_ID = "copied.topic.id"
"""The hidden config with a topic's id at the source.

The copy has an id of its own. Otherwise a client that has seen the source would take our leader
epoch, which is always 0, for stale metadata.
"""


async def create_topics(log: Log, snapshot: Snapshot, selection: Selection) -> None:
    """Create the missing topics and partitions, and drop the topics that are excluded.

    Raises:
        Diverged, InvalidRequest: See `check_topics`; or a topic has too many partitions.
    """
    await concurrently(filter(selection.excludes, log.state.topics), log.delete_topic)
    check_topics(log, snapshot, selection)

    async def create(name: str) -> None:
        topic_id, count, configs, _ = snapshot.topics[name]
        if count > TOPIC_PARTITIONS_MAX:
            raise InvalidRequest(
                f"{name} has over {TOPIC_PARTITIONS_MAX} partitions. Add --exclude-topic {name}."
            )
        if name not in log.state.topics:
            await log.create_topic(name, count, configs=configs | {SOURCE_ID: topic_id.hex()})
        elif log.state.topics[name].partition_count < count:
            await log.create_partitions(name, count)

    await concurrently(snapshot.topics, create)


def check_topics(log: Log, snapshot: Snapshot, selection: Selection) -> None:
    """Raise `Diverged` if a copied topic is not among those of the snapshot."""
    for name, copied in log.state.topics.items():
        topic = snapshot.topics.get(name)
        if not selection.selects(name):
            raise Diverged(name, f"the interrupted copy has {name}, which --topic now omits")
        if topic is None:
            raise Diverged(name, f"{name} was deleted at the source, or ACLs now hide it")
        is_same = copied.configs[SOURCE_ID] in ("", topic.topic_id.hex())
        if not is_same or topic.partition_count < copied.partition_count:
            raise Diverged(name, f"{name} was deleted and recreated at the source")


async def update_configs(log: Log, snapshot: Snapshot) -> None:
    """Give each topic the configs that it has in the snapshot."""

    async def update(name: str) -> None:
        present, wanted = own_configs(log.state.topics[name].configs), snapshot.topics[name].configs
        if present != wanted:
            await log.alter_topic(name, dict.fromkeys(present) | wanted)

    await concurrently(snapshot.topics, update)


def stored_groups(log: Log) -> dict[str, bool]:
    """Return whether it is a share group, for each group that an interrupted copy has seen."""
    return {
        name: isinstance(decode_group(group.document), ShareGroupDocument)
        for name, group in log.state.groups.items()
    }


async def remember_groups(log: Log, groups: Mapping[str, bool], now_ms: int) -> None:
    """Store the names of new groups for `stored_groups`, in case the source stops listing them."""
    new = [group for group in groups if group not in log.state.groups]
    await concurrently(new, lambda group: _save_group(log, group, now_ms, is_share=groups[group]))


async def replace_groups_and_documents(log: Log, snapshot: Snapshot, now_ms: int) -> None:
    """Write the groups, without members, and the ACLs and quotas. Offset retention starts anew."""
    groups = snapshot.groups | snapshot.share_groups

    async def write_group(group: str) -> None:
        commits = _stable(snapshot, snapshot.groups.get(group, {}))
        # A consumer with one of the source's epochs would wait for our metadata to reach it.
        details = {name: (NO_LEADER_EPOCH, metadata) for name, (_, metadata) in commits.items()}
        await _save_group(log, group, now_ms, is_share=group in snapshot.share_groups)
        stale = [name for name in log.state.groups[group].committed if name not in commits]
        for part in await in_parts(stale):
            await log.delete_offsets(group, part)
        for part in await in_parts(commits, details):
            offsets = {name: commits[name][0] for name in part}
            await log.commit_offsets(group, offsets, may_move_back=True, details=details)

    await concurrently(
        [group for group in log.state.groups if group not in groups], log.delete_group
    )
    await concurrently(groups, write_group)
    stored = {name: document.content for name, document in log.state.shared.by_name.items()}
    documents = dict.fromkeys(stored) | _documents(log, snapshot)
    changed = [name for name in documents if documents[name] != stored.get(name)]
    await concurrently(changed, lambda name: log.save_documents({name: documents[name]}))


async def _save_group(log: Log, group: str, now_ms: int, *, is_share: bool) -> None:
    stored = log.state.groups.get(group)
    version = stored.version + 1 if stored else 1
    if is_share:
        document = encode_group(ShareGroupDocument(0, 0, {}, [], now_ms))
        await log.save_group(group, version, document)
    else:
        await log.save_group(group, version, encode_group(replace(NO_DOCUMENT, saved_ms=now_ms)))


def compare(log: Log, snapshot: Snapshot) -> None:
    """Raise `Corrupt` if the log differs from the snapshot."""
    state = log.state

    def expect(subject: str, copied: object, original: object) -> None:
        if copied != original:
            raise Corrupt(f"the copy differs from the source in {subject}. Run the command again")

    expect("its topics", state.topics.keys(), snapshot.topics.keys())
    for topic, (_, count, configs, _) in snapshot.topics.items():
        expect(f"the partitions of {topic}", state.topics[topic].partition_count, count)
        expect(f"the configs of {topic}", own_configs(state.topics[topic].configs), configs)
    for name, partition in snapshot.partitions.items():
        expect(f"the end of {describe(name)}", state.end_offset(name), partition.stable)
        # A new leader may still have records that its predecessor had deleted.
        start = min(state.log_start_offset(name), partition.start)
        expect(f"the start of {describe(name)}", start, partition.start)
    expect("its groups", state.groups.keys(), (snapshot.groups | snapshot.share_groups).keys())
    for group, commits in snapshot.groups.items():
        stored = state.groups[group].committed
        copied = {name: (commit.offset, commit.metadata) for name, commit in stored.items()}
        expect(f"the offsets of group {group}", copied, _stable(snapshot, commits))
    documents = {name: document.content for name, document in state.shared.by_name.items()}
    expect("its ACLs, quotas or share groups", documents, _documents(log, snapshot))


def _stable(snapshot: Snapshot, commits: Commits) -> Commits:
    """Move a group that has read into an open transaction back to where the copy ends."""
    return {
        name: (snapshot.stable_offset(name, offset), metadata)
        for name, (offset, metadata) in commits.items()
    }


def _documents(log: Log, snapshot: Snapshot) -> dict[str, bytes]:
    documents = dict(snapshot.documents)
    for group, commits in snapshot.share_groups.items():
        for name, (offset, _) in _stable(snapshot, commits).items():
            key = ShareKey(group, log.state.topics[name.topic].topic_id, name.partition)
            documents[key.document] = encode_share_partition(SharePartitionDocument(offset))
    return documents
