"""Checks the order of the offsets that were assigned to sends.

    int-send-skip, int-nonmonotonic-send    within one operation
    nonmonotonic-send                       between consecutive operations of a process

Between operations, only going back is an anomaly, because other processes may send in between.
"""

from tidings.challenge.checker.evidence import Evidence
from tidings.challenge.checker.operations import Operation
from tidings.challenge.checker.steps import check_within, step_back
from tidings.challenge.checker.verdict import Findings

_WITHIN = ("int-send-skip", "int-nonmonotonic-send")


def check_sends(evidence: Evidence, findings: Findings) -> None:
    """Report all send anomalies listed in the module docstring."""
    _check_within_operations(evidence, findings)
    _check_between_operations(evidence, findings)


def _check_within_operations(evidence: Evidence, findings: Findings) -> None:
    for operation in evidence.operations:
        for key, batch in operation.sends.items():
            order = evidence.orders.get(key)
            if order is None or len(batch.messages) == 1:
                continue
            check_within(findings, _WITHIN, key, order, operation, messages=batch.messages)


def _check_between_operations(evidence: Evidence, findings: Findings) -> None:
    """Track each process's last send per key.

    An assign or subscribe clears the entries of keys that are no longer assigned.
    """
    last_sends: dict[int, dict[str, Operation]] = {}
    for operation in evidence.operations:
        if operation.type == "fail":
            continue
        last_send = last_sends.setdefault(operation.process, {})
        if operation.f in ("assign", "subscribe"):
            last_sends[operation.process] = {
                key: last for key, last in last_send.items() if key in operation.assigned
            }
            continue
        for key in operation.sends:
            if key in last_send:
                _check_next_send(evidence, findings, key, last_send[key], operation)
            last_send[key] = operation


def _check_next_send(
    evidence: Evidence, findings: Findings, key: str, last: Operation, current: Operation
) -> None:
    order = evidence.orders.get(key)
    if order is None:
        return
    step = (last.sends[key].messages[-1], current.sends[key].messages[0])
    if order.delta(*step) < 1 and findings.admit("nonmonotonic-send"):
        findings.keep(step_back("nonmonotonic-send", key, order, step, [last, current]))
