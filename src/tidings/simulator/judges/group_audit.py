"""Folds the journal again, and checks the invariants of consumer groups.

Y4  an offset commit or an update of the group document takes effect only if the coordinator knew
    the group's latest document. Generations never decrease;
Y5  a commit that takes effect never moves a group's offset backward: members of one generation read
    forward, and a partition's next owner resumes where the previous owner stopped.
"""

from tidings.core.entry import CommitOffsets, DeleteGroup, Operation, SaveGroup
from tidings.core.membership.document import decode_group, generation_of
from tidings.core.pages import PageFormat
from tidings.core.results import Done, GroupSaved, Reason, Refused, Result
from tidings.simulator.judges.reference import Reference
from tidings.simulator.nodes.storage import Storage
from tidings.simulator.trace import Trace
from tidings.types import Offset, TopicPartition


class GroupReference(Reference):
    """A `Reference` that also checks Y4 and Y5."""

    def __init__(self, storage: Storage, trace: Trace, page_format: PageFormat) -> None:
        super().__init__(storage, trace, page_format)
        # For each group: the version and generation of its document, and its offsets.
        self._documents: dict[str, tuple[int, int]] = {}
        self._stored: dict[str, bytes] = {}
        self._offsets: dict[tuple[str, TopicPartition], Offset] = {}
        # The newest version of each group's document, even of deleted ones.
        self._newest_versions: dict[str, int] = {}

    def _check_operation(self, operation: Operation, result: Result, page: int) -> None:
        super()._check_operation(operation, result, page)
        match operation, result:
            case SaveGroup(), GroupSaved(version):
                self._check_save(operation, version)
            case DeleteGroup(group), Done():
                self._documents.pop(group, None)
                for key in [key for key in self._offsets if key[0] == group]:
                    del self._offsets[key]
            case CommitOffsets(), Done():
                self._check_commit(operation)
            case SaveGroup(), Refused(Reason.FENCED):
                self._trace.count("save fenced")
            case CommitOffsets(), Refused(Reason.FENCED):
                self._trace.count("commit fenced")
            case _:
                pass

    def _check_save(self, operation: SaveGroup, saved_version: int) -> None:
        version, generation = self._documents.get(operation.group, (0, 0))
        assert operation.version == version + 1, (
            f"Y4: version {operation.version} of a group was saved on top of {version}"
        )
        document = operation.document
        if operation.is_amendment:
            self._trace.count("group amended")
            document = self._stored[operation.group] + document
        self._stored[operation.group] = document
        new = generation_of(decode_group(document))
        assert new >= generation, f"Y4: generation {new} of a group follows {generation}"
        newest = self._newest_versions.get(operation.group, 0)
        assert saved_version > newest, f"Y4: version {saved_version} of a group follows {newest}"
        self._newest_versions[operation.group] = saved_version
        self._documents[operation.group] = saved_version, new

    def _check_commit(self, operation: CommitOffsets) -> None:
        version, _ = self._documents.get(operation.group, (0, 0))
        assert operation.version == version, (
            f"Y4: a commit that follows from version {operation.version} took effect at {version}"
        )
        for name, offset in operation.offsets:
            before = self._offsets.get((operation.group, name), 0)
            assert offset >= before, f"Y5: {name} went back from {before} to {offset}"
            self._offsets[operation.group, name] = offset
