"""What helps against several kinds of trouble."""

ONCE = "An idempotent producer (enable.idempotence) sends records again without writing them twice."

TRY_AGAIN = (
    "A write may take a while, and fail at first: let the producer retry, and wait for the result "
    "before you count on it."
)

COMES_LATE = "Records may come late: wait for them, and not for a fixed time."

COMES_AGAIN = (
    "Records whose offsets were not committed come again: commit offsets in one transaction with "
    "the output, or see to it that a repeat does no harm."
)

NEXT_COMMIT = "A commit may fail: catch the error and go on, for the next commit includes it."
