"""Trouble of a broker that runs all day, for `tidings serve --trouble`."""

from collections.abc import Sequence

from tidings.kafka.broker import Broker
from tidings.kafka.server.connections import Connections
from tidings.kafka.server.listening import Listening
from tidings.kafka.server.request_handler import RequestHandler
from tidings.testing.trouble.maker import Trouble
from tidings.testing.trouble.plan import Plan


class EndlessTrouble:
    """Causes the trouble of a seed, again and again."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._connections: Connections | None = None

    def surround(self, handler: RequestHandler) -> RequestHandler:
        """Stand between the connections and what answers their requests."""
        self._trouble = Trouble(self._cut_node, handler)
        self._trouble.begin(self._plan, is_endless=True)
        return self._trouble.request_handler

    def begin(
        self, broker: Broker, connections: Connections, listening: Sequence[Listening]
    ) -> Sequence[Listening]:
        """Begin with a broker; return where it listens."""
        self._connections = connections
        first, *others = listening
        if first.settings.advertised_port is not None:
            # Clients would not find the other nodes.
            return listening
        return [*self._trouble.begin_life(broker, first), *others]

    def _cut_node(self, port: int) -> None:
        if self._connections is not None:
            self._connections.end_at(port)
