"""The description of an application, and the environment variables that it gets."""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from tidings.system.process import STOP_TIMEOUT_S
from tidings.trouble.environment import BROKER_VARIABLES
from tidings.trouble.history.outputs import SENT_REQUESTS
from tidings.trouble.http_input.listeners import Endpoint, Forwarding
from tidings.trouble.http_input.sender import record_of
from tidings.trouble.http_input.syntax import Request
from tidings.trouble.injection.input_writer import Input
from tidings.trouble.relays.addresses import Dependency
from tidings.trouble.supervision.protection import Protection
from tidings.trouble.supervision.result import Timing
from tidings.trouble.supervision.services import Service, Stack
from tidings.trouble.supervision.shell import Shell

RUN_VARIABLE = "TROUBLE_RUN"
FOLDER_VARIABLE = "TROUBLE_FOLDER"
INSTANCE_VARIABLE = "TROUBLE_INSTANCE"

TIME_LIMIT_S = 300.0

INSTANCES_MAX = 8


class Application(NamedTuple):
    """A command, and how to run it."""

    command: Sequence[str]
    variables: Sequence[str] = BROKER_VARIABLES
    environment: Mapping[str, str] = {}
    """Further variables, with their values."""
    inputs: Sequence[Input] = ()
    input_command: str = ""
    """A shell command that writes the input once the application is ready."""
    requests: Sequence[Request] = ()
    """The input, if it arrives by HTTP."""
    essential_requests: Collection[int] = ()
    """If requests name generated ids, the indexes of those whose failure could change the ids."""
    forwardings: Mapping[Endpoint, Forwarding] = {}
    """The addresses at which requests reach its containers."""
    dependencies: Sequence[Dependency] = ()
    instance_count: int = 1
    is_restarted: bool = False
    """Whether trouble may end its processes, and whether they are restarted when they exit."""
    allows_duplicates: bool = False
    """Whether it may be stopped as soon as all outputs exist, since nothing looks for repeats."""
    time_limit_s: float = TIME_LIMIT_S
    idle_timeout_s: float | None = None
    stop_timeout_s: float = STOP_TIMEOUT_S
    timing: Timing = Timing()
    """As an earlier run has shown it."""
    work_timeout_s: float | None = None
    """Replaces the default idle timeout while records are unprocessed."""
    services: Sequence[Service] = ()
    """What each instance runs, if that is not `command`."""
    stack: Stack | None = None
    starts_at_end: bool = False
    """Whether its groups need committed offsets to see their input."""
    awaits_reader: bool = False
    """Whether the input is written only once the application reads, since it starts at the end."""
    stages: Sequence[str] = ()
    """The topics that it reads besides its sources. Input that is held back waits for these too."""
    is_fenced: bool = True
    """Whether it is denied the originals of its databases."""
    protection: Protection = Protection()
    """A search with databases needs one of its own."""
    shell: Shell = Shell()
    """Runs the user's commands around the current run."""

    @property
    def fixed_inputs(self) -> Sequence[Input]:
        """The records or requests of which a baseline can get any selection."""
        return self.inputs or [Input(SENT_REQUESTS, list(map(record_of, self.requests)))]

    def shell_variables(self, broker_address: str) -> dict[str, str]:
        """Return the variables of a command that reaches the dependencies without their relays."""
        direct = {
            server.variable: server.value(None, self.environment)
            for server in self.dependencies
            if not server.is_copy
        }
        return {**dict.fromkeys(self.variables, broker_address), **self.environment, **direct}
