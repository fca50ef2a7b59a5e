"""Handles submissions whose blobs were lost before an entry referred to them.

This happens when a single store holds both the journal and the blobs, and a lagging replica takes
over.
"""

from collections.abc import Container, Sequence

import msgspec

from tidings.core.blob_names import page_blob
from tidings.core.blob_numbers import data_blob
from tidings.core.entry import MarkPagesDurable, Submission

_NEVER_RESERVED = -1
"""A blob number that makes the fold reject a submission (X1)."""

_NO_PAGES = MarkPagesDurable(-1)


def needed_blobs(submissions: Sequence[Submission]) -> list[str]:
    """Return the names of the blobs that must be stored before submissions are published.

    Only the newest page is listed: a store that lost an older page has lost the newest too.
    """
    names = []
    for submission in submissions:
        if submission.blob_number > 0:
            names.append(data_blob(submission.origin, submission.blob_number))
        if MarkPagesDurable in {*map(type, submission.operations)}:
            names += [
                _newest_page(operation)
                for operation in submission.operations
                if type(operation) is MarkPagesDurable and operation.page >= 0
            ]
    return names


def _newest_page(operation: MarkPagesDurable) -> str:
    return page_blob(operation.page, operation.history)


def without_blobs(submission: Submission, lost: Container[str]) -> Submission:
    """Return a copy of a submission without its lost blobs, or the original if none was lost.

    The fold refuses a submission without its data blob, as if the blob's number were doomed. Its
    lane then stores the same bytes again. Pages that are not marked as durable are written again.
    """
    if not any(name in lost for name in needed_blobs([submission])):
        return submission
    number = submission.blob_number
    if number > 0 and data_blob(submission.origin, number) in lost:
        number = _NEVER_RESERVED
    operations = [
        _NO_PAGES
        if isinstance(operation, MarkPagesDurable) and _newest_page(operation) in lost
        else operation
        for operation in submission.operations
    ]
    return msgspec.structs.replace(submission, blob_number=number, operations=operations)
