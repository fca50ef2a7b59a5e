"""Continuous fault injection for a development broker: `tidings serve --trouble`."""

from collections.abc import Sequence

from tidings.kafka.broker import Broker
from tidings.kafka.server.connections import Connections
from tidings.kafka.server.listeners import Listening
from tidings.kafka.server.request_handler import RequestHandler
from tidings.trouble.injection.injector import Setup, Trouble
from tidings.trouble.planning.plan import Plan


class EndlessTrouble:
    """Injects the trouble of a seed for as long as the broker runs."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._connections: Connections | None = None

    def surround(self, handler: RequestHandler) -> RequestHandler:
        """Wrap the broker's request handler."""
        self._trouble = Trouble(self._disconnect_node, handler)
        self._trouble.configure(Setup(self._plan, is_endless=True))
        return self._trouble.request_handler

    def begin(
        self, broker: Broker, connections: Connections, listening: Sequence[Listening]
    ) -> Sequence[Listening]:
        """Prepare the broker before clients connect; return its listeners."""
        self._connections = connections
        first, *others = listening
        if first.settings.advertised_port is not None:
            # Clients could not reach the ports of the other nodes.
            return listening
        return [*self._trouble.attach(broker, first), *others]

    def _disconnect_node(self, port: int) -> None:
        if self._connections is not None:
            self._connections.end_at(port)
