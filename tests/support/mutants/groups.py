"""Planted bugs in groups with broker-side assignment."""

from tests.support.mutants.runner import Mutant
from tidings.simulator.cluster_plan import CLUSTER
from tidings.simulator.group_simulation import GROUPS

HEARTBEAT_GROUP = "core/membership/heartbeat_group.py"
ASSIGNED_MEMBERS = "core/membership/assigned_members.py"
STREAMS_MEMBERS = "core/membership/streams_members.py"
LIVE_GROUPS = "kafka/groups/live_groups.py"
LETTER_INTENTS = "kafka/groups/letter_intents.py"
SHARE_PARTITION = "core/share_partition.py"
SHARE_PARTS = "core/share_parts.py"
LIVE_SHARE_PARTITION = "kafka/groups/live_share_partition.py"
SESSION_KEEPER = "kafka/groups/session_keeper.py"
SHARE_DELIVERY = "kafka/groups/share_delivery.py"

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
        LIVE_SHARE_PARTITION,
        "        while self._saved_count < needed_count:\n",
        "        while self._saved_count < needed_count - 3:\n",
        GROUPS,
    ),
    Mutant(
        "a record that is released during another member's read is skipped",
        SHARE_PARTITION,
        "        expected = looked_from\n",
        "        expected = self.first_available(rules) or 0\n",
        test="tests/core/test_share_partition.py::test_record_released_during_a_fetch_stays_available",
    ),
    Mutant(
        "an acknowledgement that arrives during a save counts as saved",
        LIVE_SHARE_PARTITION,
        "self._sent = count, []\n",
        "self._sent = runs.change_count, []\n",
        GROUPS,
    ),
    Mutant(
        "a retried acknowledgement does not wait for the first to be stored",
        LIVE_SHARE_PARTITION,
        "        needed_count = runs.change_count\n",
        "        needed_count = runs.change_count if runs.changed else 0\n",
        GROUPS,
    ),
    Mutant(
        "an acknowledgement is accepted after its lock has expired",
        SHARE_PARTITION,
        "run.owner == member and run.until_ms > now_ms)",
        "run.owner == member)",
        test="tests/kafka/groups/test_sharing_races.py::"
        "test_acknowledgement_after_lock_expiry_is_rejected",
    ),
    Mutant(
        "the locks of a slow member never expire",
        SHARE_PARTITION,
        "self.runs, now_ms + rules.lock_ms\n",
        "self.runs, now_ms + rules.lock_ms * 1000\n",
        GROUPS,
    ),
    Mutant(
        "a lock ends after a tenth of its duration",
        SHARE_PARTITION,
        "self.runs, now_ms + rules.lock_ms\n",
        "self.runs, now_ms + rules.lock_ms // 10\n",
        GROUPS,
    ),
    Mutant(
        "the session of a member ends while it works on a long job",
        SESSION_KEEPER,
        "        if member_id in members:\n",
        "        if member_id in members and loop_now_ms() < session.used_ms + 45_000:\n",
        GROUPS,
    ),
    Mutant(
        "a frozen member keeps its jobs",
        SESSION_KEEPER,
        "            session.is_missed = True\n",
        "            pass\n",
        GROUPS,
    ),
    Mutant(
        "a worker that fetches ahead gets a second job",
        SHARE_DELIVERY,
        "locks_max - session.held_count())",
        "locks_max)",
        GROUPS,
    ),
    Mutant(
        "a redelivery is not stored before its response",
        SHARE_DELIVERY,
        "run.delivery_count > 1]",
        "run.delivery_count > 99]",
        GROUPS,
    ),
    Mutant(
        "jobs are delivered although their outcomes cannot be stored",
        LIVE_SHARE_PARTITION,
        "                    self.has_failed = True\n",
        "",
        GROUPS,
    ),
    Mutant(
        "a failed save forgets the progress in memory",
        LIVE_SHARE_PARTITION,
        "(isinstance(error, Conflict) or self.is_outdated)",
        "isinstance(error, TidingsError)",
        GROUPS,
    ),
    Mutant(
        "a changed part of a share partition is not saved",
        SHARE_PARTS,
        "dict.fromkeys(_changed_cuts(new_cuts, runs.changed))",
        "{}",
        test="tests/core/test_share_parts.py::"
        "test_stored_documents_restore_the_partition_after_every_save",
    ),
    Mutant(
        "retention does not wait for unfinished jobs",
        "topics/share_retention.py",
        "    return min(starts, default=None)\n",
        "    return None\n",
        GROUPS,
    ),
    Mutant(
        "a dead letter is written again after a restart",
        LETTER_INTENTS,
        "if one.offset in written]:",
        "if one.offset < 0]:",
        GROUPS,
    ),
    Mutant(
        "a record is finished after its letter, in a second write",
        LIVE_SHARE_PARTITION,
        "        self.partition.begin_letters(offsets)\n",
        "        await self._save([letters], Space.PASSING)\n"
        "        self.partition.archive(offsets, rules)\n"
        "        return self.note_change()\n",
        GROUPS,
    ),
    Mutant(
        "a restart forgets that a record was rejected",
        SHARE_PARTITION,
        "                    state = _ARCHIVING\n",
        "                    state = _ARCHIVED\n",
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
