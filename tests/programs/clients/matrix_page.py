"""Renders docs/reference/clients.md from the results of the matrix."""

from collections.abc import Mapping, Sequence
from itertools import groupby

import msgspec

from tests.programs.clients import run_software
from tests.support.clients.matrix import KAFKA_VERSIONS, Results, fails_on_kafka, failures
from tests.support.clients.releases import RELEASES, Release
from tests.support.clients.scenarios import APPLICATION_SCENARIOS, CLIENT_SCENARIOS

SCENARIOS = CLIENT_SCENARIOS | APPLICATION_SCENARIOS

CLIENT_FAULTS: Mapping[tuple[str, str], str] = {
    ("kafka-go", "records"): "the client returns an empty key or value as null.",
    ("franz-go", "records"): "the client overwrites timestamps with the current time.",
    ("franz-go", "timestamp"): "the client overwrites timestamps with the current time.",
    ("franz-go", "transactions"): "a fenced producer blocks instead of returning an error.",
    ("franz-go", "login-scram"): "the client omits the broker's part of the SCRAM nonce.",
}
"""Why a client fails a scenario on Kafka too, by client and scenario."""

_TEMPLATE = """\
# Clients

Kafka clients work with Tidings unmodified, including older releases that Kafka 4 no longer
accepts. `make clients` runs the [scenarios](#scenarios) with the {release_count} releases below and
writes this page. A scenario that fails is repeated on Apache Kafka {kafka_versions}.

| client | releases | not run | fails on Kafka too | fails only on Tidings |
| --- | --- | --- | --- | --- |
{rows}
The numbers are scenarios. "Not run" means that the release has no API for the scenario, or that our
test program does not use it. Each confluent-kafka release bundles the librdkafka release with about
the same number.

{faults}{software}## Older clients

Tidings accepts what these releases send by default, where Kafka 4 does not:

| request | sent by |
| --- | --- |
| OffsetCommit v1, DescribeConfigs v0, DescribeLogDirs v0, and v0 of the ACL requests | Sarama, if its `Config.Version` is 1.0 |
| CreateTopics v0 and v1, DeleteTopics v0 | the `Conn` of kafka-go 0.4.47 and earlier; Sarama with an older `Config.Version` |
| ListOffsets v0 | Sarama with a `Config.Version` before 0.10.1 |
| a SCRAM message that repeats the client's nonce | librdkafka before 2.6.1 |

The message formats from before Kafka 0.11 are not supported, so Produce starts at v3 and Fetch at
v4; [APIs](kafka-support.md) lists all versions. A client that sends an unsupported version sees only
a closed connection. The broker logs a warning once for each client:

```text
closed the connection of 10.0.0.7: client 'sarama' sent Produce v0, but this broker supports v3 to v13. Upgrade the client, or set Sarama's Config.Version to Kafka 1.0 or later
```

## Scenarios

Clients keep their default settings, except for those that a scenario is about. Group members use a
session timeout of 6 seconds and commit explicitly. KafkaJS gets a short fetch wait, and kafka-go
waits for acknowledgements. Sarama gets a higher `Config.Version` only for zstd and for deleting
groups, which it refuses otherwise.

{scenarios}"""  # noqa: E501 -- a table and a log line


def page(stored: Mapping[str, Results]) -> str:
    """Return the page for results by release name. Releases without results are left out."""
    releases = [RELEASES[name] for name in stored]
    rows = groupby(
        releases, lambda release: (release.client, _cells(release, stored[release.name]))
    )
    return _TEMPLATE.format(
        release_count=len(releases),
        kafka_versions=" and ".join(KAFKA_VERSIONS),
        rows="".join(
            f"| {client} | {', '.join(release.version for release in group)} | {cells} |\n"
            for (client, cells), group in rows
        ),
        software=run_software.section(),
        faults=_faults(stored),
        scenarios="".join(f"{_number(name)}. {text}\n" for name, text in SCENARIOS.items()),
    )


def _cells(release: Release, results: Results) -> str:
    is_application = release.scenarios[0] in APPLICATION_SCENARIOS
    family = release.scenarios[0].partition("-")[0]
    applicable = [
        name
        for name in (APPLICATION_SCENARIOS if is_application else CLIENT_SCENARIOS)
        if not is_application or name.startswith(family)
    ]
    ran = [name for name, line in results.tidings.items() if "unsupported" not in line]
    failed = failures(release, results.tidings)
    failed_on_both = [name for name in failed if fails_on_kafka(release, results, name)]
    not_run = [name for name in applicable if name not in ran]
    failed_on_tidings = [name for name in failed if name not in failed_on_both]
    return " | ".join(map(_ranges, (not_run, failed_on_both, failed_on_tidings)))


def _faults(stored: Mapping[str, Results]) -> str:
    """Return a list item for each failure: its known cause, or else the client's output."""
    versions: dict[tuple[str, int, str], list[str]] = {}
    for name, results in stored.items():
        release = RELEASES[name]
        for scenario in failures(release, results.tidings):
            cause = CLIENT_FAULTS.get((release.client, scenario))
            if not (cause and fails_on_kafka(release, results, scenario)):
                cause = f"`` {msgspec.json.encode(results.tidings[scenario]).decode()} ``"
            key = release.client, _number(scenario), cause
            versions.setdefault(key, []).append(release.version)
    items = [
        f"- Scenario {number} with {client} {', '.join(affected)}: {cause}\n"
        for (client, number, cause), affected in versions.items()
    ]
    return f"The causes of the failures:\n\n{''.join(items)}\n" if items else ""


def _number(scenario: str) -> int:
    return list(SCENARIOS).index(scenario) + 1


def _ranges(scenarios: Sequence[str]) -> str:
    """Return the numbers of scenarios, with consecutive ones as ranges."""
    runs: list[list[int]] = []
    for number in sorted(map(_number, scenarios)):
        if runs and number == runs[-1][-1] + 1:
            runs[-1].append(number)
        else:
            runs.append([number])
    texts = [str(run[0]) if len(run) == 1 else f"{run[0]}\u2013{run[-1]}" for run in runs]
    return ", ".join(texts) or "-"
