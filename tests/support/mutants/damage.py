"""Planted bugs that surface with damaged blobs, permanent outages or short-lived processes."""

from tests.support.mutants.runner import Mutant
from tidings.simulator.focused_plans import UPKEEP

DAMAGE_MUTANTS = [
    Mutant(
        "a blob that is deleted during a read is reported as damaged",
        "engine/read/reader.py",
        "            except Outdated:\n                pass\n",
        "            except Outdated as error:\n"
        "                if type(error.__cause__) is Corrupt:\n"
        "                    raise\n",
        UPKEEP,
    ),
    Mutant(
        "a checkpoint that is deleted during a read is reported as damaged",
        "engine/journal.py",
        "            if await self.store.read_cell(CHECKPOINT_CELL) == cell:\n",
        "            if True:\n",
        UPKEEP,
    ),
    Mutant(
        "one damaged page blocks the collection of all others",
        "engine/upkeep/backlog.py",
        "        self.jobs = deque(jobs[:count_max])\n",
        "        self.jobs = deque([*self._failed][:1] or jobs[:count_max])\n",
    ),
    Mutant(
        "no section behind a damaged page is released",
        "engine/upkeep/dead_sections.py",
        "                return await self._find_past(error.tree, name, offset, created_page)\n",
        "                raise\n",
        UPKEEP,
    ),
    Mutant(
        "a node that writes another node's pages takes no checkpoint",
        "engine/upkeep/trimming.py",
        "self._incarnation or self._loop.time() < self._fallback_until_s",
        "self._incarnation",
        UPKEEP,
    ),
    Mutant(
        "a node without the order store answers pings",
        "engine/write/gossip.py",
        "case Ping() if self._journal.reachability.is_cut_off:",
        "case Ping() if False:",
    ),
    Mutant(
        "the first collection waits for a whole interval",
        "engine/upkeep/schedule.py",
        "0.0 if is_alone else FIRST_ROUND_SHARE * interval_s",
        "0.99 * interval_s",
        UPKEEP,
    ),
    Mutant(
        "small records wait while large ones are retried",
        "engine/write/blob_writer.py",
        "not is_urgent()",
        "True",
        UPKEEP,
    ),
    Mutant(
        "clients use the disk space that is reserved for deletions",
        "engine/write/reserve.py",
        "None if _REFUSED[self._shortage].isdisjoint(spaces) else",
        "None if True else",
        UPKEEP,
    ),
]
