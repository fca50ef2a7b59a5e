"""Reads a command line of `tidings trouble`, without running it."""

from tidings.cli.applications.trouble.command import trouble
from tidings.cli.applications.trouble.fault_options import FaultOptions
from tidings.cli.applications.trouble.input_files import InputOptions
from tidings.cli.applications.trouble.result_options import ResultOptions
from tidings.cli.applications.trouble.tasks import TaskOptions, task_of
from tidings.cli.promise_options import PromiseOptions
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.task import Task


def task_of_arguments(arguments: list[str]) -> tuple[Task, Resources]:
    """Return the task that `tidings trouble` builds from its arguments."""
    values = trouble.make_context("trouble", arguments).params
    promised = PromiseOptions(*map(values.pop, PromiseOptions._fields))
    files = InputOptions(*map(values.pop, InputOptions._fields))
    faults = FaultOptions(*map(values.pop, FaultOptions._fields))
    results = ResultOptions(*map(values.pop, ResultOptions._fields))
    for name in ("runs", "plan", "jobs", "keep_going", "no_shrink", "strict", "junit", "port"):
        del values[name]
    return task_of(
        TaskOptions(promised=promised, files=files, faults=faults, results=results, **values)
    )
