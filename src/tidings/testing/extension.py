"""The one interface through which other code takes part in a test broker's work."""

from collections.abc import Sequence
from typing import Protocol

from tidings.embedded import Record
from tidings.kafka.broker import Broker
from tidings.kafka.server.listeners import Listening
from tidings.kafka.server.request_handler import RequestHandler


class Extension(Protocol):
    """Observes and disturbs the requests of a `BrokerThread`, across its restarts.

    Each incarnation begins with `attach`, and ends with `detach`. A reset calls `reset` between two
    incarnations. The calls come from the broker's thread, unless a method says otherwise.
    """

    @property
    def request_handler(self) -> RequestHandler:
        """Handles the requests that pass the quarantine and the faults. It is read only once."""

    def attach(self, broker: Broker, first: Listening) -> Sequence[Listening]:
        """Prepare a broker before clients connect; return `first` and any listeners to add."""

    def detach(self) -> None:
        """End all work with the broker, which is about to stop."""

    def reset(self, *, is_by_client: bool) -> None:
        """Forget the broker's data. `is_by_client` means that the reset URL was requested."""

    def check_client_reset(self) -> None:
        """Raise InvalidRequest to refuse a request of the reset URL. Any thread may call this."""

    def note_appended(self, records: Sequence[Record]) -> None:
        """Observe records that a test has appended without a client. Any thread may call this."""

    def rejects_registry_request(self, method: str, path: str) -> bool:
        """Return whether a request to the schema registry fails with status 503."""
