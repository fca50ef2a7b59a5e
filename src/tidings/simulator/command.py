"""Implements `tidings sim`: replays one seed, or runs many and summarizes them."""

import os
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Final

from tidings.simulator.batch import Batch, run_batch
from tidings.simulator.plan import Plan
from tidings.simulator.runs import ALL_FAULTS, draw_plan, simulate
from tidings.simulator.simulation import Outcome

SHRINK_TRIES: Final = 200

FAILURES_SHOWN_MAX: Final = 20

INTERRUPTED: Final = 130
"""The exit status of an interrupted batch without failures."""

PrintLine = Callable[[str], None]


def without(plan: Plan, faults: tuple[str, ...]) -> Plan:
    """Return the plan without these faults."""
    return replace(
        plan,
        chances={name: rate for name, rate in plan.chances.items() if name not in faults},
        intervals_s={name: rate for name, rate in plan.intervals_s.items() if name not in faults},
    )


def _smaller(plan: Plan) -> Iterator[Plan]:
    """Yield plans that are each one step smaller."""
    for name in (*plan.intervals_s, *plan.chances):
        yield without(plan, (name,))
    if plan.node_count > 1:
        yield replace(plan, node_count=plan.node_count - 1)
    if plan.client_count > 1:
        yield replace(plan, client_count=plan.client_count // 2)
    yield replace(plan, time_limit_s=plan.time_limit_s / 2)


def shrink(outcome: Outcome, *, tries_max: int, show: Callable[[Plan], None]) -> Outcome:
    """Return the smallest failing run that was found within `tries_max` runs."""
    tries = 0
    is_smaller = True
    while is_smaller:
        is_smaller = False
        for plan in _smaller(outcome.plan):
            if tries >= tries_max:
                return outcome
            tries += 1
            candidate = simulate(plan)
            if candidate.failure is not None:
                outcome, is_smaller = candidate, True
                show(plan)
                break
    return outcome


def change(
    plan: Plan,
    *,
    spared: tuple[str, ...],
    node_count: int | None,
    client_count: int | None,
    time_limit_s: float | None,
) -> Plan:
    """Return the plan with some faults removed and other overrides applied."""
    plan = without(plan, spared)
    return replace(
        plan,
        node_count=node_count or plan.node_count,
        client_count=client_count or plan.client_count,
        time_limit_s=time_limit_s or plan.time_limit_s,
    )


def command_for(plan: Plan) -> str:
    """Return the command line that reproduces a run."""
    drawn = draw_plan(plan.kind, plan.seed)
    words = ["tidings sim", f"--design {plan.kind}", f"--seed {plan.seed}"]
    kept = (*plan.chances, *plan.intervals_s)
    omitted = [name for name in (*drawn.chances, *drawn.intervals_s) if name not in kept]
    if omitted:
        words.append(f"--without {','.join(omitted)}")
    if plan.node_count != drawn.node_count:
        words.append(f"--node-count {plan.node_count}")
    if plan.client_count != drawn.client_count:
        words.append(f"--clients {plan.client_count}")
    if plan.time_limit_s != drawn.time_limit_s:
        words.append(f"--time-limit {plan.time_limit_s!r}")
    return " ".join(words)


def replay(plan: Plan, *, shrinks: bool, traces: bool, say: PrintLine) -> int:
    """Run one plan and print its outcome; return the exit status."""
    outcome = simulate(plan, keep_trace=traces)
    if outcome.failure is not None and shrinks:
        say("the run fails; searching for a smaller failing run")
        notify: Callable[[Plan], None] = lambda plan: say(f"  {command_for(plan)}")  # noqa: E731
        smallest = shrink(outcome, tries_max=SHRINK_TRIES, show=notify)
        outcome = simulate(smallest.plan, keep_trace=traces)
    for line in outcome.trace.lines:
        say(line)
    _describe(outcome, say)
    return 0 if outcome.failure is None else 1


def _describe(outcome: Outcome, say: PrintLine) -> None:
    plan = outcome.plan
    storage = "services" if plan.on_services else "stores in memory"
    say("")
    say(f"{plan.node_count} nodes on {storage}, {plan.client_count} clients")
    say(f"latency {plan.latency} {1000 * plan.latency_s:.1f} ms; {plan.settings}")
    _say_counts(outcome.counts, say)
    say(f"{outcome.operation_count} operations in {outcome.simulated_s:.1f} simulated seconds")
    if outcome.trace.is_kept:
        say(f"trace {outcome.trace.digest()}")
    if outcome.failure is None:
        say("valid")
    else:
        say(outcome.failure)
        say(f"FAILED. To repeat it: {command_for(plan)}")


def run_many(
    design: str, seeds: range, *, jobs: int | None, say: PrintLine, progress: PrintLine
) -> int:
    """Run many seeds, report each failure at once, and print a summary; return the exit status."""
    reported: set[int] = set()

    def show(batch: Batch) -> None:
        for seed in batch.failures.keys() - reported:
            reported.add(seed)
            if len(reported) <= FAILURES_SHOWN_MAX:
                say(f"FAILED: {_last_line(batch.failures[seed])}")
                say(f"  tidings sim --design {design} --seed {seed}")
        progress(f"{design}: {batch.run_count} of {len(seeds)} runs, {len(batch.failures)} failed")

    batch = run_batch(design, seeds, jobs=jobs or os.cpu_count() or 1, show=show)
    _say_counts(batch.counts, say)
    hours = batch.simulated_s / 3600
    speed = batch.operation_count / max(batch.busy_s, 1e-9)
    say(
        f"{design}: {batch.run_count} runs, {hours:.1f} simulated hours, {batch.operation_count} "
        f"client operations, {speed:.0f} per CPU second"
    )
    missing = batch.missing()
    if missing:
        say(f"these events never occurred, so the batch is inconclusive: {', '.join(missing)}")
    say(f"{len(batch.failures)} of {batch.run_count} runs failed")
    if batch.failures or missing:
        return 1
    return INTERRUPTED if batch.is_interrupted else 0


def _last_line(text: str) -> str:
    return text.strip().splitlines()[-1]


def _say_counts(counts: dict[str, int], say: PrintLine) -> None:
    faults = [name for name in ALL_FAULTS if counts.get(name)]
    others = sorted(name for name in counts if name not in ALL_FAULTS and counts[name])
    for title, names in (("faults", faults), ("operations and outcomes", others)):
        say(f"{title}:")
        for name in names:
            say(f"  {counts[name]:>9}  {name}")
