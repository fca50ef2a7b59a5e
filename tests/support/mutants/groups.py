"""Planted bugs in groups with broker-side assignment."""

from tests.support.mutants.runner import Mutant
from tidings.simulator.cluster_plan import CLUSTER
from tidings.simulator.group_simulation import GROUPS

HEARTBEAT_GROUP = "core/membership/heartbeat_group.py"
ASSIGNED_MEMBERS = "core/membership/assigned_members.py"
STREAMS_MEMBERS = "core/membership/streams_members.py"
LIVE_GROUPS = "kafka/groups/live_groups.py"
DEAD_LETTERS = "kafka/groups/dead_letters.py"
SHARING = "core/sharing.py"
SHARE_PARTITIONS = "kafka/groups/share_partitions.py"

GROUP_MUTANTS = [
    Mutant(
        "a member is assigned partitions that another member still owns",
        ASSIGNED_MEMBERS,
        "            if name not in member.assigned and self._is_free(member, name):\n",
        "            if name not in member.assigned:\n",
        CLUSTER,
    ),
    Mutant(
        "a consumer group responds before its state is saved",
        HEARTBEAT_GROUP,
        "        self._effects += [*self._saved(), Answer(ticket, body)]\n",
        "        self._effects += [Answer(ticket, body), *self._saved()]\n",
        CLUSTER,
        test="tests/core/membership/test_consumer_group.py::"
        "test_h1_new_member_is_saved_before_the_response",
    ),
    Mutant(
        "a silent member of a consumer group keeps its partitions",
        HEARTBEAT_GROUP,
        "            if is_late or member.deadline_ms <= now_ms:\n",
        "            if is_late:\n",
        CLUSTER,
    ),
    Mutant(
        "a streams task is assigned to several processes",
        STREAMS_MEMBERS,
        "        return (tuple(task), in_process) if role is Role.ACTIVE else (in_process,)\n",
        "        return (in_process,)\n",
        CLUSTER,
        test="tests/core/membership/test_streams_group.py::"
        "test_m7_task_moves_only_after_its_owner_has_closed_it",
    ),
    Mutant(
        "a share group confirms an acknowledgement before it is stored",
        SHARE_PARTITIONS,
        "        while self._saved_count < needed_count:\n",
        "        while False:\n",
        GROUPS,
    ),
    Mutant(
        "a record that is released during another member's read is skipped",
        SHARING,
        "        expected, is_over = looked_from, False\n",
        "        expected, is_over = self.first_available(rules) or 0, False\n",
        test="tests/core/test_sharing.py::test_record_released_during_a_fetch_stays_available",
    ),
    Mutant(
        "an acknowledgement that arrives during a save counts as saved",
        SHARE_PARTITIONS,
        "            self._saved_count = count\n",
        "            self._saved_count = self._latest_count\n",
        GROUPS,
    ),
    Mutant(
        "a retried acknowledgement does not wait for the first to be stored",
        SHARE_PARTITIONS,
        "            self._latest_count += 1\n",
        "            self._latest_count += 1\n        else:\n            return\n",
        GROUPS,
    ),
    Mutant(
        "an acknowledgement is accepted after its lock has expired",
        SHARING,
        "run.owner == member and run.until_ms > now_ms\n",
        "run.owner == member\n",
        GROUPS,
    ),
    Mutant(
        "the locks of a slow member never expire",
        SHARING,
        "if run.until_ms and run.until_ms <= now_ms]",
        "if run.until_ms and run.until_ms < 0]",
        GROUPS,
    ),
    Mutant(
        "a dead letter is written again after a restart",
        DEAD_LETTERS,
        "if one.offset in written]:",
        "if one.offset < 0]:",
        GROUPS,
    ),
    Mutant(
        "a restart forgets that a record was rejected",
        SHARING,
        "RecordState.ARCHIVING, failed[index]",
        "RecordState.ARCHIVED, None",
        GROUPS,
    ),
    Mutant(
        "offset retention deletes a commit that is in progress",
        LIVE_GROUPS,
        "        closed.is_saving = True\n",
        "        return closed\n",
        GROUPS,
    ),
]
