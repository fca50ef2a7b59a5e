"""The state of a share group's jobs, which Kafka's protocol does not report.

DescribeConfigs v4 returns it for a resource type that Kafka does not have, so other brokers refuse
the request. The resource name is the group, and the one config is a `ShareStatus` in JSON.
"""

import msgspec

SHARE_STATUS_RESOURCE = 101


class PartitionStatus(msgspec.Struct, frozen=True):
    """The unfinished jobs of a partition."""

    topic: str
    partition: int
    oldest_age_ms: int | None
    """The time since the broker appended the oldest unfinished job, whatever its timestamp says.

    None if there is no such job, or the broker has not found it in time.
    """


class ShareStatus(msgspec.Struct, frozen=True):
    """The jobs of a share group, in the topics that the client may describe."""

    partitions: list[PartitionStatus]

    @property
    def oldest_age_ms(self) -> int | None:
        """The highest age in any partition."""
        ages_ms = (each.oldest_age_ms for each in self.partitions)
        return max((age_ms for age_ms in ages_ms if age_ms is not None), default=None)
