"""Starts what `run` and `trouble` have in common: brokers, and the services around a command."""

import signal
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

import click
from click.decorators import FC

from tidings.cli.applications.temporary_broker import TemporaryBroker
from tidings.cli.logs import logs
from tidings.cli.settings.values import FilePath
from tidings.system.process import Process
from tidings.testing.real_broker import TroubleThread

if TYPE_CHECKING:
    from tidings.trouble.supervision.resources import Resources
    from tidings.trouble.supervision.task import Task

_EXIT_SIGNALS = [getattr(signal, name) for name in ("SIGTERM", "SIGHUP") if hasattr(signal, name)]

_OPTIONS = f"{__name__}.options"


class System(Protocol):
    """Several services, as a Procfile or a compose file describes them."""

    def around_command(
        self, command: Sequence[str], thread: TroubleThread, variables: Mapping[str, str], log: Path
    ) -> AbstractContextManager[Mapping[str, str]]:
        """Run all services until the block ends; yield further variables for the command.

        Raises:
            InvalidRequest: A service or a job has failed to start.
        """

    def launch(self, start: Callable[[], Process], variables: Mapping[str, str] = {}) -> Process:
        """Start the user's command, so that it cannot reach the originals of the services.

        Under trouble, `variables` are those that it gets.

        Raises:
            InvalidRequest: That cannot be ensured.
        """

    def under_trouble(
        self, thread: TroubleThread, task: Task, resources: Resources
    ) -> tuple[Task, Resources]:
        """Return a task whose application has the services and their dependencies.

        Raises:
            InvalidRequest: A service or a job has failed to start.
        """


class SystemOptions(NamedTuple):
    """The values of `system_options`."""

    procfile: Path | None = None
    compose: Sequence[Path] = ()
    role: Sequence[str] = ()
    no_build: bool = False

    @property
    def option(self) -> str:
        """The option that names the services; empty if there is only a command."""
        return "--compose" if self.compose else "--procfile" if self.procfile else ""


def _remember(context: click.Context, parameter: click.Parameter, value: object) -> None:
    context.meta.setdefault(_OPTIONS, {})[parameter.name] = value


def system_options(command: FC) -> FC:
    """Add the options that name several services. `chosen_system` returns their values."""
    shared: dict[str, Any] = {
        "expose_value": False,
        "callback": _remember,
        "allow_from_autoenv": False,
    }
    options = [
        click.option(
            "--compose",
            type=FilePath(exists=True, dir_okay=False),
            multiple=True,
            help="Start a private copy of this compose file's services, with Tidings in place of "
            "its Kafka. Can be repeated, to merge files.",
            **shared,
        ),
        click.option(
            "--role",
            multiple=True,
            metavar="NAME=ROLE",
            help="Set the role of a compose service: service, dependency, job, kafka, zookeeper, "
            "registry or off. Can be repeated.",
            **shared,
        ),
        click.option(
            "--no-build",
            is_flag=True,
            help="Use the images that Compose has built before, instead of building them.",
            **shared,
        ),
        click.option(
            "--procfile",
            type=FilePath(exists=True, dir_okay=False),
            help="Start the services of this Procfile, which has a line NAME: COMMAND for each.",
            **shared,
        ),
    ]
    for option in reversed(options):
        command = option(command)
    return command


def chosen_system(context: click.Context) -> SystemOptions:
    """Return the values of `system_options`.

    Raises:
        UsageError: They contradict each other.
    """
    options = SystemOptions(**context.meta.get(_OPTIONS, {}))
    if options.compose and options.procfile:
        raise click.UsageError(
            "Use either --compose or --procfile, not both. Beside a compose file, start local "
            "services with one command that ends when any of them does, such as `honcho start`."
        )
    if (options.role or options.no_build) and not options.compose:
        raise click.UsageError("--role and --no-build need --compose.")
    if not all("=" in choice for choice in options.role):
        raise click.UsageError("Each --role needs NAME=ROLE.")
    return options


class Launched(NamedTuple):
    """The running brokers, and the services that can be started on the first."""

    threads: Sequence[TroubleThread]
    system: System | None


@contextmanager
def launched(
    broker: TemporaryBroker, options: SystemOptions, *, count: int = 1, has_trouble: bool = False
) -> Iterator[Launched]:
    """Run brokers until the block ends. SIGTERM and SIGHUP end it as Ctrl-C does.

    Raises:
        InvalidRequest: A file is invalid, or an address is in use.
    """
    with ExitStack() as stack:
        stack.enter_context(_signals_as_ctrl_c())
        system: System | None = None
        if options.procfile:
            from tidings.cli.applications.procfile import Procfile  # noqa: PLC0415 -- for a faster start

            system = Procfile(options.procfile)
        elif options.compose:
            from tidings.cli.applications.compose import opened_compose  # noqa: PLC0415

            system = stack.enter_context(
                opened_compose(options.compose, options.role, broker, builds=not options.no_build)
            )
        threads = [
            stack.enter_context(broker.running(has_trouble=has_trouble)) for _ in range(count)
        ]
        yield Launched(threads, system)


def broker_logs(values: Mapping[str, object]) -> AbstractContextManager[None]:
    """Log as the broker's settings say, until the block ends."""
    return logs(str(values["log_format"]), str(values["log_level"]))


@contextmanager
def _signals_as_ctrl_c() -> Iterator[None]:
    defaults = [number for number in _EXIT_SIGNALS if signal.getsignal(number) is signal.SIG_DFL]
    for number in defaults:
        signal.signal(number, signal.default_int_handler)
    try:
        yield
    finally:
        for number in defaults:
            signal.signal(number, signal.SIG_DFL)
