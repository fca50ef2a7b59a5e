"""Errors in a broker's responses."""

from kio.schema.errors import ErrorCode

_MEANING = {
    ErrorCode.cluster_authorization_failed: "the user is not authorized to do this",
    ErrorCode.group_authorization_failed: "the user is not authorized to do this",
    ErrorCode.group_id_not_found: "the group does not exist",
    ErrorCode.group_subscribed_to_topic: "members of the group read this topic; stop them first",
    ErrorCode.non_empty_group: "the group has members; stop them first",
    ErrorCode.topic_already_exists: "the topic already exists",
    ErrorCode.topic_authorization_failed: "the user is not authorized to do this",
    ErrorCode.unknown_member_id: "the group has members; stop them first",
    ErrorCode.unknown_topic_id: "the topic was deleted, and its name may have been reused",
    ErrorCode.unknown_topic_or_partition: "the topic or partition does not exist",
}
"""Fallback explanations for error codes that come without a message."""


class BrokerRefused(Exception):
    """A broker returned an error. The message includes the Kafka error name."""

    def __init__(self, subject: str, code: int, text: str | None = None) -> None:
        self.subject = subject
        self.code = ErrorCode(code)
        reason = text or _MEANING.get(self.code, "the broker rejected the request")
        super().__init__(f"{subject}: {reason} ({self.code.name.upper()})")


def explain_refused_deletion(code: int) -> str | None:
    """Return the known reason for an error in the response to a deletion, which has no message."""
    if code != ErrorCode.invalid_request:
        return None
    return (
        "the broker refuses to delete. Tidings does that on a backup: restore the backup with "
        "`tidings copy --keep-source`, and delete in the new copy"
    )


def check(subject: str, code: int, text: str | None = None) -> None:
    """Raise BrokerRefused if `code` is an error."""
    if code != ErrorCode.none:
        raise BrokerRefused(subject, code, text)
