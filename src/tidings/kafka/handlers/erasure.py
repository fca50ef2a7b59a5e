"""Requests an erasure pass, and describes its progress; see `tidings.protocol.erasure`."""

import msgspec
from kio.schema.errors import ErrorCode

from tidings.core.table_documents import has_files_of_deleted_topics, keeps_lost_rows
from tidings.engine.calls.base import ban_of, eraser_of, executor_of
from tidings.kafka.broker import Broker
from tidings.kafka.handlers.refusal import ItemError
from tidings.pacing import Pace
from tidings.protocol.erasure import ENDED, WAITING, ErasureStatus, KeptInTopic

REQUEST_DIGITS_MAX = 19


async def request_pass(broker: Broker, *, validate_only: bool) -> None:
    """Store a request, which some broker of the cluster then serves."""
    if reason := ban_of(broker.log).reason:
        # The user expects the pass to compact first.
        raise ItemError(ErrorCode.policy_violation, reason)
    if not validate_only:
        await eraser_of(broker.log).request()


async def describe_pass(broker: Broker, name: str) -> tuple[ErasureStatus, list[str]]:
    """Return the status of the pass for a request, and the tables that keep deleted records."""
    eraser = eraser_of(broker.log)
    is_number = name.isascii() and name.isdecimal() and len(name) <= REQUEST_DIGITS_MAX
    request = int(name) if is_number else 0 if name else eraser.newest_request
    if not 0 < request <= eraser.newest_request:
        raise ItemError(ErrorCode.invalid_request, "no such erasure was requested; request another")
    progress, has_ended = eraser.progress_of(request)
    least_s, most_s = eraser.estimate_s()
    status = ErasureStatus(
        request, WAITING, least_s, most_s, executor_of(broker.log).delay.current_s
    )
    if progress is not None:
        status = msgspec.structs.replace(
            status,
            stage=ENDED if has_ended else progress.stage.name.lower(),
            done_count=progress.done_count,
            total_count=progress.total_count,
            started_ms=progress.started_ms,
            failure=progress.failure,
            covers_cut_batches=progress.covers_cut_batches,
            kept={
                topic: KeptInTopic(**msgspec.structs.asdict(kept))
                for topic, kept in progress.kept.items()
                if has_ended
            },
        )
    if not has_ended:
        return status, []
    status = msgspec.structs.replace(
        status,
        store_kinds=list(broker.store_kinds),
        orphans_until_ms=eraser.orphans_until_ms(),
        has_deleted_tables=has_files_of_deleted_topics(broker.log.state),
    )
    topics = Pace().over(list(broker.log.state.topics))
    return status, [topic async for topic in topics if keeps_lost_rows(broker.log.state, topic)]
