"""The live objects that all runs of a search share."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field

from tidings.trouble.databases import Database
from tidings.trouble.http_input.listeners import Endpoint, Forwarding
from tidings.trouble.supervision.guards.protection import Protection
from tidings.trouble.supervision.services import Service, Stack


@dataclass(frozen=True, slots=True)
class Resources:
    """The databases of the command line, and what a compose file or a Procfile provides."""

    protection: Protection = field(default_factory=Protection)
    databases: Sequence[Database] = ()
    services: Sequence[Service] = ()
    """The services that each instance runs instead of the application's command."""
    stack: Stack | None = None
    forwardings: Mapping[Endpoint, Forwarding] = field(default_factory=dict)
    """The addresses at which the input reaches containers."""

    @contextmanager
    def opened(self) -> Iterator[None]:
        """Prepare the databases. Raises InvalidRequest if a database cannot be copied."""
        with ExitStack() as stack:
            for database in self.databases:
                stack.enter_context(database.opened())
            yield
