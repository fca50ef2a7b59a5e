"""Reads the account that `tidings resend` of version 0.7.0 kept in the commits of a group.

All letters before a committed offset were sent. Its metadata lists later ranges by the distance of
each start and stop from the one before.
"""

from collections.abc import Collection
from itertools import accumulate
from typing import Annotated

import msgspec
from kio.schema.errors import ErrorCode

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.resending.entries import IN_DOUBT, SENT, State
from tidings.client.resending.offset_set import Span
from tidings.errors import InvalidRequest

_Distances = list[Annotated[int, msgspec.Meta(ge=0)]]


class _Metadata(msgspec.Struct, forbid_unknown_fields=True):
    sent: _Distances = []
    step: _Distances = []
    attempt: object = None


async def old_account(
    cluster: Cluster, topic: str, partitions: Collection[int], group: str | None
) -> dict[tuple[State, int], list[Span]]:
    """Return the offsets by state and partition. None stands for the default group.

    Raises:
        InvalidRequest: Another program has written the commits.
        BrokerRefused: The user may not describe the group that they have named.
    """
    name = group or f"tidings-resend-{topic}"
    try:
        commits = await admin.commits(cluster, name, {topic: [*partitions]})
    except BrokerRefused as refused:
        is_hidden = refused.code is ErrorCode.group_authorization_failed and group is None
        if is_hidden or refused.code is ErrorCode.group_id_not_found:
            return {}
        raise
    found: dict[tuple[State, int], list[Span]] = {}
    for (_, number), (position, text) in commits.items():
        # A reset leaves no metadata, but neither does a consumer, which has sent nothing back.
        is_reset = not text and group is None
        try:
            metadata = _Metadata() if is_reset else msgspec.json.decode(text, type=_Metadata)
        except msgspec.MsgspecError as error:
            raise InvalidRequest(
                f"The group {name} has offsets that `tidings resend` has not committed. "
                + ("Omit --group." if group else "Delete that group.")
            ) from error
        found[SENT, number] = [(-1, position - 1), *_spans(position, metadata.sent)]
        found[IN_DOUBT, number] = _spans(position, metadata.step)
    return found


def _spans(position: int, distances: list[int]) -> list[Span]:
    bounds = list(accumulate(distances, initial=position))
    pairs = zip(bounds[1::2], bounds[2::2], strict=False)
    return [(start, stop - 1) for start, stop in pairs if start < stop]
