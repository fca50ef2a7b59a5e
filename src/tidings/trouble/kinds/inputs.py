"""Trouble in the layout of the application's input; `input_writer` carries it out."""

# ruff: noqa: ARG002 -- kinds share one signature, and most need only a part of it

from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.moments import At, Moment
from tidings.trouble.kinds.kind import Effect, Kind, KindRole


class _Layout(Kind):
    at = At.INPUT
    description: str

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        return moment.subject == self.name

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        return f"{moment.partition.topic} {self.description}"


class TransactionalInput(_Layout):
    """The records were written in transactions, so commit markers take up offsets."""

    name = "transactional input"
    description = "was written in transactions, with commit markers between its records"


class AbortedInput(_Layout):
    """Aborted transactions contain copies of some records, as after a producer's crash."""

    name = "aborted input"
    role, combines = KindRole.ALONE, False  # A consumer may get each of these records twice.
    effect = Effect.RECORDS_ABORTED
    description = "contained aborted transactions with copies of its records"


class DuplicateInput(_Layout):
    """A producer without idempotence has sent some batches twice."""

    name = "duplicate input"
    role, combines = KindRole.ALONE, False
    description = "contained some records twice, as after a retry of their producer"


class CompactedInput(_Layout):
    """Compaction has removed other records, leaving offset gaps within and between batches."""

    name = "compacted input"
    description = "had the offset gaps that compaction leaves"


class EmptyBatches(CompactedInput):
    """Compaction has emptied batches, but keeps each because it is its producer's last batch.

    Each empty batch spans one offset. Sarama before 1.46 hangs at longer empty batches, so longer
    batches and empty transaction markers are written only if the scope `triggers_known_bugs`.
    """

    name = "empty batches"
    description = "had the empty batches that compaction leaves"


class MalformedInput(_Layout):
    """Another producer has written records that no deserializer accepts, between the others."""

    name = "malformed input"
    role, combines = KindRole.ALONE, False
    description = "contained malformed records"


class NullInput(MalformedInput):
    """There are records without a value between the others, as Debezium writes after a delete."""

    name = "null input"
    description = "contained records with a null value"


BAD_RECORD_KINDS = frozenset((MalformedInput.name, NullInput.name))


class LateInput(_Layout):
    """Each partition's last record arrives once the application is idle.

    This reveals a consumer that has stopped reading after other trouble, but had already fetched
    all earlier records.
    """

    name = "late input"
    at = At.LAST_INPUT
    description = "got its last records only when the application had become idle"


class LateBacklog(_Layout):
    """Each partition has one record at first. The others arrive at once, after a recovery.

    They arrive while the application is down, or else when it is idle after its first trouble. A
    later fault then meets an application that holds records, and a redelivered batch also has new
    records.
    """

    name = "late backlog"
    at = At.BACKLOG
    combines = False
    description = "got one record per partition, and the others at once after a restart or a pause"


class MorePartitions(_Layout):
    """The topic has several partitions, whereas most tests use only one."""

    name = "more partitions"
    role = KindRole.ALONE  # After other trouble, a missing commit is not judged.
    at = At.ARRIVAL
    extra_count = 2
    description = f"had {extra_count} more partitions"


class ReturningPartition(_Layout):
    """The application scales out and back in, with a third of the input in each phase.

    The first instance thus gets back partitions in which another instance has advanced meanwhile.
    """

    name = "returning partition"
    at = At.ARRIVAL
    role, combines = KindRole.REPEATS, False
    description = "was read by one instance, then by all, and then by the first one again"


class IdleRestart(_Layout):
    """The application is killed when it has committed half of the input, and then gets the rest.

    This reveals state that does not survive a restart. Other kills miss it if one commit covers
    the whole input, since they come either before that commit or after all records.
    """

    name = "idle restart"
    at = At.ARRIVAL
    role, combines = KindRole.REPEATS, False
    weight = 3.0  # It is planned before the many kills at single requests.
    description = "got its second half after the application had been killed while idle"


class PacedInput(_Layout):
    """The second half of the records arrives gradually, while the application runs."""

    name = "paced input"
    at = At.ARRIVAL
    description = "got half of its records gradually, while the application was running"


class SingleRecords(_Layout):
    """Each record is a batch of its own. With `small batches`, a fetch returns one record."""

    name = "single records"
    at = At.ARRIVAL
    description = "had a batch for each record"
