"""The phase of a run in which an application gets its input as HTTP requests."""

from collections.abc import Callable, Iterator

from tidings.testing.broker_thread import BrokerThread
from tidings.testing.trouble.http_input.listeners import Listeners
from tidings.testing.trouble.http_input.sender import Sender
from tidings.testing.trouble.supervision.application import Application
from tidings.testing.trouble.supervision.deployment import Deployment
from tidings.testing.trouble.supervision.variations import Variation

GAP_S = 0.1
GAP_MAX_S = 2.0
"""A request waits until the application has been idle for the first time, or at most the second."""


class RequestPhase:
    """Sends each request when the application is ready, and has finished the previous one."""

    def __init__(
        self,
        application: Application,
        thread: BrokerThread,
        deployment: Deployment,
        variation: Variation | None,
    ) -> None:
        """Call this before the services start. See `Sender` for the errors."""
        self._application = application
        self._thread = thread
        self._deployment = deployment
        is_local = application.command or not application.stack
        listeners = Listeners(
            application.forwardings, deployment.process_groups if is_local else None
        )
        selected = [index for _, index in variation.order] if variation else []
        requests = application.requests
        self.sender = Sender(requests, selected or range(len(requests)), listeners, thread.record())

    def is_serving(self) -> bool:
        """Whether all servers listen, and all consumers that an earlier run has shown read."""
        stack, instances = self._application.stack, self._thread.trouble.cluster.instances
        are_reading = all(map(instances.is_stage_ready, self._application.stages))
        return (
            are_reading and (not stack or stack.is_ready()) and not self.sender.missing_listeners()
        )

    def send_next(
        self, now_s: Callable[[], float], read_listings: Callable[[], None]
    ) -> Iterator[None]:
        """Yield until the next request has its outcome, and the application is idle."""
        recorder, instances = self._thread.record(), self._thread.trouble.cluster.instances
        instances.working.update(self._deployment.instances)  # Trouble spares only their start.
        outcome = self.sender.send_next()
        while not outcome.done():
            yield None
        outcome.result()
        began_s = idle_since_s = now_s()
        while now_s() < min(idle_since_s + GAP_S, began_s + GAP_MAX_S):
            steps = recorder.steps
            yield None
            idle_since_s = idle_since_s if recorder.steps == steps else now_s()
        read_listings()
