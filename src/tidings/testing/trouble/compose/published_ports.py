"""The ports that a compose file publishes. The user's own stack may be listening on them."""

from collections.abc import Callable
from contextlib import ExitStack

from tidings.errors import InvalidRequest
from tidings.system.fence import HIDDEN_PROCESS, Hidden, Server, Target, fence
from tidings.system.local_ports import is_local, is_taken
from tidings.system.process import Process


class PublishedPorts:
    """Serves those that are free, and keeps a suite away from the others."""

    def __init__(self, say: Callable[[str], None]) -> None:
        self._say = say
        # The variable that leads to the test's service, for each port of another program.
        self._foreign: dict[int, str] = {}
        self._reported: set[int] = set()

    def claim(self, port: int, variable: str, listen: Callable[[int], object]) -> None:
        """Listen on a port, or warn that it leads elsewhere."""
        if is_taken(port):
            self._foreign[port] = variable
            self._say(
                f"Port {port} belongs to another program, perhaps your own stack. The address of "
                f"the test's service is in ${variable}."
            )
            return
        try:
            listen(port)
        except OSError as error:
            self._say(f"Cannot listen on port {port}: {error.strerror}. Use ${variable}.")

    def launch(self, start: Callable[[], Process]) -> Process:
        """Start a process that cannot connect to the ports of other programs.

        Raises:
            InvalidRequest: There are such ports, and this system cannot deny them.
        """
        if not self._foreign:
            return start()
        with ExitStack() as stack:
            try:
                thread = stack.enter_context(fence(self.is_allowed, watches_files=False))
            except OSError as error:
                raise InvalidRequest(
                    f"no fence can keep the command away from port {min(self._foreign)} "
                    f"({error.strerror}). Stop the program that listens there, or publish another "
                    "port in a second --compose file."
                ) from error
            return thread.submit(start).result()

    def is_allowed(self, target: Target) -> bool:
        """Whether a command may connect to a target. Say why if it may not."""
        if isinstance(target, Hidden):
            self._say(f"The command was denied a connection: {HIDDEN_PROCESS}.")
            return False
        if not isinstance(target, Server) or target.port not in self._foreign:
            return True
        port = target.port
        if not is_local(target.ip_address):
            return True
        if port not in self._reported:
            self._reported.add(port)
            self._say(
                f"The command was denied port {port}, which belongs to another program. Stop that "
                f"program, or let the command read ${self._foreign[port]}."
            )
        return False
