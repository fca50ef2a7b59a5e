"""Decides which fast paths the requests for a topic may take.

Produce, Fetch and OffsetCommit each have a general handler that applies every rule, and a fast path
that gives the same results for common requests. Fast paths are opt-in: each lists the configs and
settings that it is known to handle, and is closed while any other differs from its default. So a
new rule needs only the general handler.

The decision is cached until the topic or a dynamic broker config changes.
"""

import logging
from collections.abc import Set as AbstractSet
from typing import Final

import msgspec

from tidings.core.topics import Topic
from tidings.engine.log import Log
from tidings.inputs.topic_configs import KAFKA_DEFAULTS
from tidings.kafka.declarations import fast_fields
from tidings.kafka.settings import BrokerSettings
from tidings.topics.append_rules import AppendRules, rules_of

logger = logging.getLogger(__name__)

TOPICS_MAX: Final = 50_000
"""The maximum number of cached decisions."""


def _names(text: str) -> frozenset[str]:
    return frozenset(text.split())


# Fields of `TopicConfig` --------------------------------------------------------------------------

_UPKEEP = _names("""
    configured min_insync_replicas retention_bytes retention_ms segment_bytes segment_ms
    delete_retention_ms max_compaction_lag_ms min_cleanable_dirty_ratio min_compaction_lag_ms
    table_enable table_interval_ms table_rebuild table_retention_ms table_types record_formats
    blob_linger_ms blob_merge_age_ms errors_deadletterqueue_group_enable retention_share_groups
""")
"""These concern no request, or the log applies them to all."""

PRODUCE_ROUNDS: Final = _UPKEEP | _names("""
    cleanup_policy max_message_bytes message_timestamp_after_max_ms message_timestamp_before_max_ms
    compression_gzip_level compression_lz4_level compression_zstd_level compression_type
    max_decompressed_message_bytes
""")
"""The topic configs that `produce_rounds` and `produce_codec` handle."""

_APPENDS = _names("""
    cleanup_policy max_message_bytes message_timestamp_after_max_ms message_timestamp_before_max_ms
    compression_gzip_level compression_lz4_level compression_zstd_level compression_type
    max_decompressed_message_bytes message_timestamp_type schema_rules
""")
"""These concern only appends."""

FETCH: Final = _UPKEEP | _APPENDS
"""The topic configs that `fetch_fast_path` handles."""

COMMIT_BURSTS: Final = _UPKEEP | _APPENDS
"""The topic configs that `offsets.offset_commits` handles."""

# Configs of groups and brokers --------------------------------------------------------------------

GROUP_CONFIGS_OF_BURSTS: Final = _names("""
    consumer.assignment.interval.ms consumer.heartbeat.interval.ms consumer.session.timeout.ms
    streams.heartbeat.interval.ms streams.initial.rebalance.delay.ms streams.num.standby.replicas
    streams.session.timeout.ms
""")
"""The group configs that `offsets.offset_commits` handles."""

SETTINGS: Final = fast_fields(BrokerSettings) | {"default.replication.factor"}
"""The fields of `BrokerSettings`, and the dynamic configs without one, that all paths handle."""


class TopicPaths(msgspec.Struct):
    """The fast paths that are open for one version of a topic."""

    topic: Topic
    rules: AppendRules
    produce_rounds: bool
    fetch: bool
    """Becomes False when the decision is discarded, because a waiting request may still hold it."""
    commit_bursts: bool


class FastPaths:
    """A broker's decisions about fast paths."""

    def __init__(self, log: Log, settings: BrokerSettings) -> None:
        """Call `update` before `of`."""
        self._log = log
        fields = settings.__dataclass_fields__
        self._unhandled_settings = {
            name
            for name in fields.keys() - SETTINGS
            if getattr(settings, name) != fields[name].default
        }
        self._is_open = False
        self._by_id: dict[bytes, TopicPaths] = {}

    def update(self, dynamic_settings: AbstractSet[str]) -> None:
        """Decide anew after the dynamic configs have changed; see `ClusterConfigs.overridden`."""
        unhandled = self._unhandled_settings.union(dynamic_settings - SETTINGS)
        if unhandled:
            logger.info("fast paths are off because of %s", ", ".join(sorted(unhandled)))
        self._is_open = not unhandled
        self._discard()

    def of(self, topic: Topic) -> TopicPaths:
        """Return the paths that are open for a topic."""
        paths = self._by_id.get(topic.topic_id)
        if paths is None or paths.topic is not topic:
            if paths is not None:
                paths.fetch = False
            elif len(self._by_id) >= TOPICS_MAX:
                self._discard()
            paths = self._by_id[topic.topic_id] = self._decide(topic)
        return paths

    def _decide(self, topic: Topic) -> TopicPaths:
        config = self._log.config_of(topic)
        changed = {
            name
            for name in config.__struct_fields__
            if getattr(config, name) != getattr(KAFKA_DEFAULTS, name)
        }
        return TopicPaths(
            topic,
            rules_of(config),
            produce_rounds=self._is_open and changed <= PRODUCE_ROUNDS,
            fetch=self._is_open and changed <= FETCH,
            commit_bursts=self._is_open and changed <= COMMIT_BURSTS,
        )

    def _discard(self) -> None:
        for paths in self._by_id.values():
            paths.fetch = False
        self._by_id.clear()
