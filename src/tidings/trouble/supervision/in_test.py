"""Supervises an application from within a test: `RunningBroker.supervise`."""

import os
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

from tidings.errors import InvalidRequest
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.injection.injector import Setup
from tidings.trouble.planning.plan import BASELINE
from tidings.trouble.promises import Promise, PromiseBroken
from tidings.trouble.relays.addresses import read_dependency
from tidings.trouble.runs.judging import IDLE_OPTION, check_sources
from tidings.trouble.supervision.run_context import RunContext
from tidings.trouble.supervision.supervisor import Supervisor
from tidings.trouble.supervision.task import INSTANCES_MAX, Application


def supervise(
    thread: HostedBroker,
    host: str,
    promises: Sequence[Promise],
    command: Sequence[str | os.PathLike[str]],
    *,
    env: Mapping[str, str],
    relays: Mapping[str, str],
    instances: int,
    time_limit_s: float,
    idle_timeout_s: float | None,
) -> None:
    """See `RunningBroker.supervise`."""
    if not promises:
        raise InvalidRequest("supervise needs to know the application's work: call expect first")
    if isinstance(command, str) or not command:
        raise InvalidRequest("the command must be a list, such as ['python', 'billing.py']")
    if not 1 <= instances <= INSTANCES_MAX:
        raise InvalidRequest(f"instances={instances} is out of range: 1 to {INSTANCES_MAX}")
    check_sources(promises, thread)
    application = Application(
        [os.fspath(argument) for argument in command],
        environment=env,
        dependencies=[read_dependency(name, str(target)) for name, target in relays.items()],
        instance_count=instances,
        is_restarted=True,
        time_limit_s=time_limit_s,
        idle_timeout_s=idle_timeout_s,
    )
    trouble = thread.trouble
    with ExitStack() as stack:
        has_ports = trouble.setup.plan is not None and bool(trouble.cluster.nodes.ports_of(0))
        if trouble.setup.plan is None:
            # Even without trouble, the injector has to tell the instances apart.
            stack.callback(thread.call, lambda: trouble.configure(Setup()))
            thread.call(lambda: trouble.configure(Setup(BASELINE)))
        if not has_ports or instances != trouble.cluster.instances.count:
            trouble.expect_instances(instances)
            stack.callback(trouble.expect_instances, 1)
            thread.restart(clear_data=False, quarantine_clients=False)
        trouble.position_groups([name for promise in promises for name in promise.sources])
        stack.callback(trouble.end_positioning)
        log = Path(stack.enter_context(tempfile.TemporaryDirectory())) / "application.log"
        run = RunContext(thread, application, promises)
        result = Supervisor(run, host=host, idle_option=IDLE_OPTION).run(log)
        if result.failure:
            message = f"The application {result.failure}.\n{result.describe()}"
            raise PromiseBroken(list(result.verdicts), message.replace(str(log), "its output"))
