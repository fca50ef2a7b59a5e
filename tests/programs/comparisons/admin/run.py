"""Compares sequences of admin requests with Apache Kafka's. Part of `make clients`.

Three Kafka brokers and three Tidings brokers get the same random requests. After each one, the
error codes and the described state must agree. Each cluster may place replicas freely, but a step
may move only the partitions that it assigns, and must place those as requested.
"""

import argparse
import asyncio
import sys
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any

from kio.schema.errors import ErrorCode

from tests.programs.comparisons.admin.cluster import (
    NODE_IDS,
    POLL_S,
    Cluster,
    error_codes,
    kafka_brokers,
    tidings_brokers,
)
from tests.programs.comparisons.admin.state import PLACEMENT, State, describe
from tests.programs.comparisons.admin.steps import (
    ANY_ACL,
    APPEND,
    BROKER,
    SUBTRACT,
    TIMEOUT_MS,
    Step,
    Steps,
)

LOOKS_MAX = 15
"""How often differing states are described. Kafka applies some changes in the background."""


def print_line(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def assigned_by(step: Step, before: State) -> State:
    """Return the placements that a successful step has requested."""
    if step.values.get("validate_only") or "topics" not in step.values:
        return {}
    (topic,) = step.values["topics"]
    match step.api:
        case "create_topics":
            replicas = enumerate(item["broker_ids"] for item in topic.get("assignments", ()))
        case "create_partitions":
            count = sum(key[:2] == (PLACEMENT, topic["name"]) for key in before)
            replicas = enumerate((item["broker_ids"] for item in topic["assignments"] or ()), count)
        case "alter_partition_reassignments":
            replicas = ((item["partition_index"], item["replicas"]) for item in topic["partitions"])
        case _:
            return {}
    return {(PLACEMENT, topic["name"], index): tuple(ids) for index, ids in replicas if ids}


def is_known_to_differ(step: Step, state: State) -> bool:
    """Whether a step meets a difference that docs/reference/differences.md lists.

    One broker's cleanup policy applies on all Tidings brokers. And of mixed replica counts, Kafka
    takes any one for new partitions.
    """
    if step.api == "delete_records":
        return any(("broker config", node, "log.cleanup.policy") in state for node in NODE_IDS)
    if step.api != "create_partitions":
        return False
    kind = "replica count", step.values["topics"][0]["name"]
    return len({count for key, count in state.items() if key[:2] == kind}) > 1


def expected_codes(step: Step, kafka_codes: list[str]) -> list[str]:
    """Return the codes that Tidings must give. differences.md lists the one exception."""
    treats_rate_as_list = step.api == "incremental_alter_configs" and any(
        config["name"] == "leader.replication.throttled.rate"
        and config["config_operation"] in (APPEND, SUBTRACT)
        for config in step.values["resources"][0]["configs"]
    )
    if treats_rate_as_list and kafka_codes == [ErrorCode.unknown_server_error.name]:
        return [ErrorCode.invalid_config.name]
    return kafka_codes


def comparable(state: State, before: State, assigned: State) -> State:
    """Replace each placement by whether it is the expected one."""
    expected = before | assigned
    return {
        key: expected.get(key, value) == value if key[0] == PLACEMENT else value
        for key, value in state.items()
    }


async def on_each(clusters: Sequence[Cluster], function: Callable[..., Any], *arguments: object):
    async with asyncio.TaskGroup() as tasks:
        running = [tasks.create_task(function(cluster, *arguments)) for cluster in clusters]
    return [task.result() for task in running]


async def take_step(cluster: Cluster, step: Step) -> list[str]:
    response = await cluster.send(step.target, step.api, step.version, **step.values)
    await cluster.settle()
    codes = sorted(code.name for code in error_codes(response))
    if step.api == "produce" and codes != [ErrorCode.none.name]:
        codes.append(f"log start {response.responses[0].partition_responses[0].log_start_offset}")
    return codes


async def compare_sequence(
    clusters: Sequence[Cluster], seed: int, count: int, successes: Counter[str]
) -> bool:
    """Return whether the clusters agree throughout a sequence. It ends when their states differ."""
    steps, agrees = Steps(seed), True
    states: Sequence[State] = [{}, {}]
    for number, step in enumerate(steps.sequence(count), 1):
        if is_known_to_differ(step, states[0]):
            continue
        codes = await on_each(clusters, take_step, step)
        label = f"seed {seed}, step {number}: {step.api} {step.values}"
        if expected_codes(step, codes[0]) != codes[1]:
            agrees = False
            print_line(f"{label}\n  errors: Apache Kafka {codes[0]}, Tidings {codes[1]}")
        # A reassignment may also name partitions that do not exist.
        errors = set(codes[0]) - {ErrorCode.none.name}
        is_done = errors <= {ErrorCode.unknown_topic_or_partition.name}
        successes[step.api] += not errors
        assigned = assigned_by(step, states[0]) if is_done else {}
        before, node_id = states, NODE_IDS[number % len(NODE_IDS)]
        for look in range(LOOKS_MAX):
            states = await on_each(clusters, describe, steps, node_id)
            theirs, ours = map(comparable, states, before, [assigned] * 2)
            if theirs == ours:
                break
            await asyncio.sleep(look * POLL_S)
        else:
            print_line(label)
            for key in sorted(theirs.keys() | ours.keys(), key=repr):
                if theirs.get(key) != ours.get(key):
                    print_line(f"  {key}: Apache Kafka {theirs.get(key)}, Tidings {ours.get(key)}")
            return False
    return agrees


async def reset(cluster: Cluster, steps: Steps) -> None:
    """Remove what would affect the next sequence."""
    state = await describe(cluster, steps, 1)
    await cluster.send(1, "delete_topics", 5, topic_names=steps.topics, timeout=TIMEOUT_MS)
    await cluster.send(1, "delete_acls", 3, filters=[ANY_ACL])
    for (kind, *key), values in state.items():
        if kind in ("broker config", "default config"):
            node_id, name = key[0], str(key[0]) if kind == "broker config" else ""
            configs = [{"name": key[-1], "config_operation": 1, "value": None}]
            resources = [{"resource_type": BROKER, "resource_name": name, "configs": configs}]
            await cluster.send(node_id, "incremental_alter_configs", 1, resources=resources)
        elif kind == "quota":
            entity = [{"entity_type": part, "entity_name": name} for part, name in key[0]]
            removals = [{"key": name, "value": 0.0, "remove": True} for name in values]
            entries = [{"entity": entity, "ops": removals}]
            await cluster.send(1, "alter_client_quotas", 1, entries=entries)
        elif kind == "user":
            for mechanism in values:
                deletions = [{"name": key[0], "mechanism": mechanism}]
                await cluster.send(1, "alter_user_scram_credentials", 0, deletions=deletions)
    await cluster.settle()


async def compare(theirs: Sequence[str], ours: Sequence[str], seeds: range, count: int) -> int:
    """Return the number of sequences that differ."""
    clusters = [await Cluster.connect(addresses) for addresses in (theirs, ours)]
    failures, successes = 0, Counter[str]()
    for seed in seeds:
        agrees = await compare_sequence(clusters, seed, count, successes)
        print_line(f"seed {seed}: {'agrees' if agrees else 'differs'}")
        failures += not agrees
        await on_each(clusters, reset, Steps(seed))
    print_line(f"steps that succeeded in Apache Kafka: {dict(sorted(successes.items()))}")
    print_line(f"{len(seeds)} sequences of {count} admin requests: {failures} differ")
    return failures


def main() -> None:
    """Compare; exit with status 1 if anything differs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--sequences", type=int, default=20)
    parser.add_argument("--steps", type=int, default=30)
    options = parser.parse_args()
    seeds = range(options.seed, options.seed + options.sequences)
    with kafka_brokers() as theirs, tidings_brokers() as ours:
        failures = asyncio.run(compare(theirs, ours, seeds, options.steps))
    sys.exit(bool(failures))


if __name__ == "__main__":
    main()
