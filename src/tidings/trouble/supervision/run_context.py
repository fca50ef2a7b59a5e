"""Everything that the parts of one run need to know about it."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from tidings.trouble.databases import RunDatabase
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.promises import Promise
from tidings.trouble.supervision.inputs.records import NO_INPUT
from tidings.trouble.supervision.inputs.source import InputSource
from tidings.trouble.supervision.learning.learned import Learned
from tidings.trouble.supervision.learning.variations import Role
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.scheduling.footprint import Footprint
from tidings.trouble.supervision.scheduling.ports import PortPool
from tidings.trouble.supervision.shell import Shell
from tidings.trouble.supervision.task import Application


@dataclass(frozen=True, slots=True)
class RunContext:
    """One run of an application, on a broker that has the run's plan."""

    broker: HostedBroker
    application: Application
    """The task's application, with the variables and the database servers of this run."""
    promises: Sequence[Promise] = ()
    """The promises to judge. Without any, the application only has to exit."""
    input: InputSource = NO_INPUT
    learned: Learned = field(default_factory=Learned)
    resources: Resources = field(default_factory=Resources)
    role: Role = field(default_factory=Role)
    databases: Sequence[RunDatabase] = ()
    """This run's copies of the databases."""
    shell: Shell = field(default_factory=Shell)
    """Runs the user's commands around this run."""
    work_timeout_s: float | None = None
    """Replaces the default idle timeout while records are unprocessed."""
    footprint: Footprint | None = None
    """Records the files, ports and servers that the run uses, if runs may overlap."""
    port_pool: PortPool = field(default_factory=PortPool)
    """Provides the ports of the instances that cannot have the application's fixed ports."""
