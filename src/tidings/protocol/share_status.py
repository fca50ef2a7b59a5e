"""The state of a share group's jobs, which Kafka's protocol does not report.

DescribeConfigs v4 returns it for a resource type that Kafka does not have, so other brokers refuse
the request. The resource name is the group, and the one config is a `ShareStatus` in JSON.
"""

from collections.abc import Iterable
from heapq import nsmallest

import msgspec

SHARE_STATUS_RESOURCE = 101

RUNNING_JOBS_MAX = 1000
"""The number of running jobs that are listed. Those that have run longest come first."""


class PartitionStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The unfinished jobs of a partition. Each is in one of the four counts."""

    topic: str
    partition: int
    leader_id: int
    is_from_leader: bool
    """Only the leader knows the locks. Any other broker counts running jobs as waiting ones."""
    waiting: int
    """This includes the offsets without a job that no fetch has passed yet, such as markers."""
    running: int
    retrying: int
    """The jobs whose delay before the next attempt has not ended."""
    failed: int
    """The jobs that the group has given up on, and whose dead letters are not written yet."""
    oldest_age_ms: int | None
    """The time since the broker appended the oldest unfinished job, whatever its timestamp says.

    None if there is no such job, or the broker has not found it in time.
    """


class RunningJob(msgspec.Struct, frozen=True, kw_only=True):
    """A job that is locked for a member."""

    topic: str
    partition: int
    offset: int
    member_id: str
    client_id: str
    host: str
    attempt: int
    """The first is 1."""
    duration_ms: int


def longest(jobs: Iterable[RunningJob]) -> list[RunningJob]:
    """Return the jobs that are listed, in their order."""
    return nsmallest(RUNNING_JOBS_MAX, jobs, key=lambda job: (-job.duration_ms, job.offset))


class ShareStatus(msgspec.Struct, frozen=True):
    """The jobs of a share group, in the topics that the client may describe."""

    partitions: list[PartitionStatus]
    running_jobs: list[RunningJob]
    letter_topic: str | None
    """The group's dead-letter topic; None without one that the client may see."""
    letter_count: int | None
    """The records in that topic."""

    @property
    def is_complete(self) -> bool:
        """Whether all leaders have answered, so that no running job counts as a waiting one."""
        return all(each.is_from_leader for each in self.partitions)

    @property
    def waiting(self) -> int:
        """The number of jobs that the next idle member can get."""
        return sum(each.waiting for each in self.partitions)

    @property
    def running(self) -> int:
        """The number of jobs that members hold."""
        return sum(each.running for each in self.partitions)

    @property
    def retrying(self) -> int:
        """The number of jobs that wait for a retry."""
        return sum(each.retrying for each in self.partitions)

    @property
    def dead(self) -> int:
        """The number of dead letters, including those that are not written yet."""
        return (self.letter_count or 0) + sum(each.failed for each in self.partitions)

    @property
    def oldest_age_ms(self) -> int | None:
        """The highest age in any partition."""
        ages_ms = (each.oldest_age_ms for each in self.partitions)
        return max((age_ms for age_ms in ages_ms if age_ms is not None), default=None)
