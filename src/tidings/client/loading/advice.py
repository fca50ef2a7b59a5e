"""Tells the user how to continue if the input does not fit the position of `--resume-at`."""

from collections.abc import Iterator

from tidings.client.loading.account import Account
from tidings.client.loading.source_offsets import SENT
from tidings.client.printed_commands import line_for_other_cluster


def for_missing_records(account: Account) -> Iterator[str]:
    """Say how to get the records that the position requires, or how to go on without them."""
    position = account.offsets(SENT)
    yield (
        "`consume --group --commit` commits the records that enter a pipe, even if they are never "
        "sent. To get them again, move the group back on the broker that it has read:"
    )
    for (topic, number), offset in sorted(position.required.items()):
        options = "--topic", topic or "TOPIC", "--partition", number, "--to", offset
        yield f"  {line_for_other_cluster('groups reset', 'GROUP', *options)}"
    yield "Or read without --group, which also sends the records before the group's last run."
    is_same = position == account.start
    yield f"Then continue {'with the same position' if is_same else _with(position.text())}."
    without = account.offsets(SENT, requires_missing=False).text()
    yield f"If the missing records are deleted or unwanted, continue {_with(without)}."


def for_other_input(account: Account) -> Iterator[str]:
    """Say what to do with an input whose records differ from those of the position."""
    own = account.new_offsets(SENT).text()
    yield f"If the input is from another topic, or from a recreated one, send it {_with(own)}."
    unchecked = account.offsets(SENT).text(has_checksums=False)
    yield f"If you have only edited or decoded the same records, continue {_with(unchecked)}."


def _with(position: str) -> str:
    return f"with --resume-at {position}" if position else "without a position"
