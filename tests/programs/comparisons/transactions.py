"""Runs the invalid transactions of transaction_mistakes.py on Tidings and on Apache Kafka.

It prints the error codes that differ. The exit status is 1 if there are any.
"""

import sys

from tests.support.clients.transaction_mistakes import run_invalid_requests
from tests.support.servers import brokers


def main() -> None:
    """Run both brokers and compare."""
    with brokers.tidings() as tidings:
        ours = run_invalid_requests(tidings.address, "mistakes")
    with brokers.kafka(is_measured=False) as kafka:
        theirs = run_invalid_requests(kafka.address, "mistakes")
    for scenario, codes in ours.items():
        if codes != theirs[scenario]:
            sys.stdout.write(f"{scenario}: Tidings {codes}, Kafka {theirs[scenario]}\n")
    sys.exit(ours != theirs)


if __name__ == "__main__":
    main()
