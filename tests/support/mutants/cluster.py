"""Planted bugs that simulated clusters must catch."""

from tests.support.mutants.groups import GROUP_MUTANTS
from tests.support.mutants.runner import Mutant
from tidings.simulator.cluster_plan import CLUSTER

COORDINATOR = "kafka/groups/group_coordinator.py"
LIVE_GROUP = "kafka/groups/live_group.py"
GROUPS = "core/groups.py"
GOSSIP = "engine/write/gossip.py"
LANE = "engine/write/lane.py"
HANDSHAKE = "kafka/cluster/peers/handshake.py"
JOINING = "kafka/cluster/joining.py"
OFFSETS = "kafka/handlers/offsets.py"
PRODUCERS = "core/producers.py"
PUBLISHER = "engine/write/publisher.py"

CLUSTER_MUTANTS = [
    *GROUP_MUTANTS,
    # A stale publisher hint is trusted.
    Mutant(
        "a node never publishes itself while another is preferred",
        LANE,
        "            self._publisher.offer(wanted_part(), None, wanted_part)\n",
        "            self._gossip.forward(preferred, submission)\n",
        test="tests/engine/write/test_gossip.py::"
        "test_forwarder_appends_directly_if_the_publisher_is_silent",
    ),
    Mutant(
        "a presumed coordinator returns committed offsets without a barrier",
        OFFSETS,
        "        await broker.log.barrier()\n    except Unavailable as error:\n        return _not",
        '        if broker.brokers.preferred("group/readers") != broker.settings.node_id:\n'
        "            await broker.log.barrier()\n"
        "    except Unavailable as error:\n        return _not",
        CLUSTER,
        test="tests/kafka/groups/test_stale_coordinator.py::"
        "test_offset_fetch_sees_commits_made_through_other_brokers",
    ),
    Mutant(
        "a publisher assumes that it wins every slot",
        PUBLISHER,
        "                        return held == data\n                    return ambiguous",
        "                        return True\n                    return ambiguous",
        CLUSTER,
    ),
    # A gap of the watch is ignored.
    Mutant(
        "watch notifications are folded across gaps",
        JOINING,
        "        journal.learn(slot, [entry])\n",
        "        journal.state.next_slot = max(journal.state.next_slot, slot)\n"
        "        journal.learn(slot, [entry])\n",
        CLUSTER,
    ),
    # A forwarded batch is applied twice.
    Mutant(
        "a forwarded submission is published as the receiver's own",
        GOSSIP,
        "                    publisher.offer(submission, encoded=encoded, anchor=anchor,",
        '                    origin = submission.origin + "+"\n'
        "                    publisher.offer(msgspec.structs.replace(submission, origin=origin))\n"
        "                    publisher.offer(submission, encoded=encoded, anchor=anchor,",
        CLUSTER,
    ),
    Mutant(
        "a retried idempotent batch is stored twice",
        PRODUCERS,
        "                return batch\n",
        "                return None\n",
        CLUSTER,
    ),
    # A coordinator is not fenced.
    Mutant(
        "a commit through a former coordinator is accepted",
        GROUPS,
        "        return operation.version not in (ANY_VERSION, self._version(operation.group))\n",
        "        return False\n",
        CLUSTER,
    ),
    Mutant(
        "a coordinator sends commits without the group's version",
        COORDINATOR,
        "                details=details,\n                version=version,\n",
        "                details=details,\n",
        CLUSTER,
    ),
    Mutant(
        "a former coordinator can still save its group",
        GROUPS,
        "        if operation.version != self._version(operation.group) + 1:\n",
        "        if False:\n",
        CLUSTER,
    ),
    Mutant(
        "the first commit of a burst supersedes the later ones",
        OFFSETS,
        "        latest.pop(shape, None)\n",
        "        request = latest.pop(shape, request)\n",
        CLUSTER,
    ),
    Mutant(
        "a classic group responds before its state is durable",
        LIVE_GROUP,
        "        self._effects.extend(effects)\n",
        "        for effect in effects:\n"
        "            if isinstance(effect, Answer):\n"
        "                self._owner.respond(effect.ticket, effect.body)\n"
        "        self._effects.extend(effects)\n",
        CLUSTER,
    ),
    # A closed connection is noticed too late.
    Mutant(
        "a broker writes to a peer connection that is closed",
        HANDSHAKE,
        "    if writer.is_closing():\n",
        "    if False:\n",
        CLUSTER,
        test="tests/kafka/cluster/peers/test_rogue_peers.py::"
        "test_write_to_a_closed_connection_raises_a_connection_error",
    ),
    # An orphan is collected too early.
    Mutant(
        "an orphan is deleted while its number is still reserved",
        "engine/upkeep/planner.py",
        "[job for job in numbered if job in due], pages",
        "[*(j for j in numbered if j in due), *map(jobs.DeleteNumberedBlobs, expired)], pages",
        CLUSTER,
    ),
]
