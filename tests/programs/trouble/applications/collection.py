"""The catalog of applications: correct ones, and ones with common mistakes."""

import sys
from collections.abc import Callable, Sequence
from functools import partial

from tests import ROOT
from tests.programs.trouble.applications import (
    with_aiokafka,
    with_confluent_kafka,
    with_kafka_python,
)
from tests.programs.trouble.applications.harness import (
    Application,
    ProcessApplication,
    ReusedProcessApplication,
    RunningApplication,
    ThreadApplication,
)
from tests.support.servers import dependencies

EXACTLY_ONCE = {
    "exactly_once",
    "exactlyOnce",
    "readsUncommitted",
    "keeps_its_batch_over_a_rebalance",
    "is_too_slow_for_its_group",
    "sendsWithoutIdempotence",
}
"""The applications that promise exactly-once output. The others promise at-least-once."""


def _in_python(client: str, *functions: Callable[..., None]) -> list[Application]:
    return [
        Application(
            "Python",
            client,
            function.__name__,
            partial(ThreadApplication, function),
            once=function.__name__ in EXACTLY_ONCE,
            mistake=_mistake(function.__doc__ or ""),
        )
        for function in functions
    ]


def _mistake(docstring: str) -> str:
    """Return the mistake that an application's docstring describes, or "" if it is correct."""
    kind, _, description = docstring.partition(": ")
    return description[:1].upper() + description[1:].rstrip(".") if kind == "Mistake" else ""


PYTHON = (
    *_in_python(
        "confluent-kafka",
        with_confluent_kafka.commits_after_processing,
        with_confluent_kafka.exactly_once,
        with_confluent_kafka.commits_before_processing,
        with_confluent_kafka.commits_by_itself_and_crashes,
        with_confluent_kafka.forgets_to_flush,
        with_confluent_kafka.ignores_failed_deliveries,
        with_confluent_kafka.asks_for_no_acknowledgements,
        with_confluent_kafka.commits_the_offset_of_the_record,
        with_confluent_kafka.keeps_its_batch_over_a_rebalance,
    ),
    *_in_python(
        "kafka-python",
        with_kafka_python.commits_after_processing,
        with_kafka_python.skips_what_fails,
        with_kafka_python.retries_after_the_others,
        with_kafka_python.is_too_slow_for_its_group,
    ),
    *_in_python(
        "aiokafka",
        with_aiokafka.commits_after_processing,
        with_aiokafka.does_not_wait_for_its_tasks,
        with_aiokafka.commits_one_offset_for_all_partitions,
    ),
)


def _java() -> list[str]:
    path = f"{dependencies.java_applications()}:{dependencies.kafka_jars()}/*"
    return dependencies.java("-cp", path, "Applications")


def _go() -> list[str]:
    return [str(dependencies.go_applications())]


def _javascript() -> list[str]:
    return [dependencies.find_program("node"), str(dependencies.javascript_applications())]


def service_command(application: Application) -> list[str]:
    """Return a command that takes the broker's address from the environment."""
    if application.language == "Python":
        python = ["env", f"PYTHONPATH={ROOT}", sys.executable, "-m", f"{__package__}.as_service"]
        return [*python, application.client, application.name]
    script = 'exec "$@" $KAFKA_BOOTSTRAP_SERVERS'
    if application.language == "Java":
        script = '(echo $KAFKA_BOOTSTRAP_SERVERS; exec sleep 3600) | "$@"'
    command = {"Java": _java, "Go": _go, "JavaScript": _javascript}[application.language]
    return ["sh", "-c", script, "sh", *command(), application.name]


def _as_processes(
    language: str, client: str, command: Callable[[], Sequence[str]], mistakes: dict[str, str]
) -> list[Application]:
    def start(name: str, servers: str) -> RunningApplication:
        kind = ReusedProcessApplication if language == "Java" else ProcessApplication
        return kind([*command(), name], servers)

    return [
        Application(
            language, client, name, partial(start, name), once=name in EXACTLY_ONCE, mistake=mistake
        )
        for name, mistake in mistakes.items()
    ]


OTHERS = (
    *_as_processes(
        "Java",
        "kafka-clients",
        _java,
        {
            "commitsAfterProcessing": "",
            "exactlyOnce": "",
            "readsUncommitted": "Orders of aborted transactions get invoices",
            "commitsWhatItHasOnlyReceived": "`commitSync()` commits the whole polled batch",
            "handsRecordsToOtherThreads": "`poll` commits records that are still in progress",
            "commitsTheOffsetOfTheRecord": "The committed offset is one too low",
            "sendsWithoutIdempotence": "Retries reorder or duplicate records",
        },
    ),
    *_as_processes(
        "Go",
        "franz-go",
        _go,
        {
            "commitsAfterProcessing": "",
            "exactlyOnce": "",
            "doesNotWaitForItsGoroutines": "The offset is committed before the goroutine finishes",
            "ignoresFailedDeliveries": "Delivery errors are ignored",
            "skipsWhatFails": "An order is skipped if its price lookup fails",
            "commitsWhateverIsDone": "Workers commit past records that are still in progress",
        },
    ),
    *_as_processes(
        "JavaScript",
        "kafkajs",
        _javascript,
        {
            "commitsAfterProcessing": "",
            "forgetsToAwait": "The send is not awaited",
            "skipsWhatFails": "An order is skipped if its price lookup fails",
            "resolvesTooEarly": "The offset is resolved before the invoice is written",
            "retriesAfterTheOthers": "A retry comes after the customer's later orders",
        },
    ),
)

ALL = (*PYTHON, *OTHERS)
