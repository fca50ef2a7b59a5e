"""The phase of a run in which an application gets its input as HTTP requests."""

from collections.abc import Callable, Iterator
from math import inf

from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.http_input.listeners import Listeners
from tidings.trouble.http_input.sender import Sender
from tidings.trouble.supervision.application import Application
from tidings.trouble.supervision.deployment import Deployment
from tidings.trouble.supervision.variations import Variation

GAP_S = 0.1
GAP_MAX_S = 2.0
"""A request waits until the application has been idle for the first time, or at most the second."""

WARM_UP_S = 1.0
"""How long a service listens before it gets a request. Many connect their clients only then."""

FIRST_WARM_UP_S = 5.0
"""The same in the first run, which does not know yet which consumers to wait for."""


class RequestPhase:
    """Sends each request when the application is ready, and has finished the previous one."""

    def __init__(
        self,
        application: Application,
        thread: HostedBroker,
        deployment: Deployment,
        variation: Variation | None,
    ) -> None:
        """Call this before the services start. See `Sender` for the errors."""
        self._application = application
        self._thread = thread
        self._deployment = deployment
        self._warm_up_s = WARM_UP_S if application.timing.start_s else FIRST_WARM_UP_S
        self._serving_since_s = inf
        is_local = application.command or not application.stack
        listeners = Listeners(
            application.forwardings, deployment.process_groups if is_local else None
        )
        selected = [index for _, index in variation.order] if variation else []
        requests = application.requests
        essential = () if selected else application.essential_requests
        self.sender = Sender(
            requests, selected or range(len(requests)), listeners, thread.record(), essential
        )

    def is_serving(self) -> bool:
        """Whether the current start has been complete for a moment. Poll this until it is."""
        now_s = self._deployment.now_s()
        since_s = min(self._serving_since_s, now_s) if self._has_started() else inf
        is_warm = now_s >= since_s + self._warm_up_s
        self._serving_since_s = inf if is_warm else since_s
        return is_warm

    def _has_started(self) -> bool:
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
