"""Input that consists only of records in topics, which the `feeder` writes for every kind."""

from dataclasses import dataclass

from tidings.trouble.supervision.inputs.source import Delivery, InputSource, Recipient


@dataclass(frozen=True, kw_only=True)
class RecordInput(InputSource):
    """The records of files."""

    def delivery(self, recipient: Recipient) -> Delivery:  # noqa: ARG002 -- see InputSource
        """See `InputSource`."""
        return Delivery()


NO_INPUT = RecordInput()
"""The input of an application that writes its own, or gets it from `--setup`."""
