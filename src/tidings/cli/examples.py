"""The examples at the end of each command's help."""

import sys

import click

EXAMPLES = {
    "acls add": ["tidings acls add --principal alice --allow read --topic orders"],
    "acls list": ["tidings acls list --topic orders"],
    "acls remove": ["tidings acls remove --principal alice --topic orders"],
    "adopt": ["tidings adopt --order etcd://etcd:2379 --blobs s3://bucket/log"],
    "brokers alter": ["tidings brokers alter --config log.retention.ms=7d"],
    "brokers configs": ["tidings brokers configs"],
    "challenge": [
        "tidings challenge --bin ./node --node-count 2 --rate 1000 --time-limit 20",
        "tidings challenge --design journal --nemesis partition,kill",
    ],
    "check": ["tidings check store/latest --report report.html"],
    "cluster": ["tidings cluster http://127.0.0.1:9464/metrics"],
    "console": ["tidings console --broker kafka.example:9092"],
    "consume": [
        "tidings consume orders --last 10 --follow",
        'tidings consume orders --where "value.total > 100" --json',
    ],
    "copy": ["tidings copy --keep-source --from tidings-data --to backup"],
    "cost": ["tidings cost --rate 10 --store postgres"],
    "erase": ["tidings erase"],
    "export": ["tidings export orders --to orders.parquet --from -7d"],
    "groups alter": ["tidings groups alter workers --config share.redelivery.backoff.ms=5s"],
    "groups configs": ["tidings groups configs workers"],
    "groups delete": ["tidings groups delete billing"],
    "groups describe": ["tidings groups describe billing"],
    "groups list": ["tidings groups list --json"],
    "groups reset": ["tidings groups reset billing --topic orders --to -2h"],
    "health": ["tidings health --wait 30s"],
    "maelstrom": ["tidings maelstrom --design gossip"],
    "produce": [
        "echo hello | tidings produce news",
        "tidings produce orders --file orders.csv --key-field id",
    ],
    "queues alter": ["tidings queues alter jobs --config share.redelivery.backoff.ms=1m"],
    "queues create": ["tidings queues create jobs"],
    "queues delete": ["tidings queues delete jobs"],
    "queues describe": ["tidings queues describe jobs"],
    "queues list": ["tidings queues list"],
    "resend": [
        "tidings resend dlq.jobs",
        """tidings resend orders-dlt --grep '"no stock"' --dry-run""",
    ],
    "run": ["tidings run --topic orders:3 -- npm test"],
    "schemas check": ["tidings schemas check orders-value order.avsc"],
    "schemas compatibility": ["tidings schemas compatibility orders-value --set FULL"],
    "schemas delete": ["tidings schemas delete orders-value --version 1"],
    "schemas list": ["tidings schemas list"],
    "schemas register": ["tidings schemas register orders-value order.avsc"],
    "schemas show": ["tidings schemas show orders-value --version 2"],
    "serve": [
        "tidings serve --memory",
        "tidings serve --data /var/lib/tidings --retention-ms 7d",
    ],
    "sim": ["tidings sim --design cluster --seeds 100"],
    "sql": ['tidings sql "select value.status, count(*) from orders group by 1"'],
    "tables rebuild": ["tidings tables rebuild orders --types value.total:double"],
    "top": ["tidings top 127.0.0.1:9464 --interval 5"],
    "topics alter": ["tidings topics alter orders --config retention.ms=7d"],
    "topics create": ["tidings topics create orders --partitions 3"],
    "topics delete": ["tidings topics delete orders"],
    "topics describe": ["tidings topics describe orders"],
    "topics list": ["tidings topics list --broker kafka.example:9092"],
    "topics purge": ["tidings topics purge orders --before -7d"],
    "transactions abort": ["tidings transactions abort billing-1"],
    "transactions describe": ["tidings transactions describe billing-1"],
    "transactions list": ["tidings transactions list"],
    "trouble": ["tidings trouble --runs 5 -- pytest tests/integration"],
    "users add": ["tidings users add alice"],
    "users delete": ["tidings users delete alice"],
    "users list": ["tidings users list"],
    "users password": ["tidings users password alice --password-file alice.txt"],
    "verify": ["tidings verify tidings-data", "tidings verify --store postgres://db/log"],
}
"""Shell lines by command. A group shows the first line of each of its commands."""


def add_examples(path: str, command: click.Command) -> None:
    """Append the examples to the help of a command and its subcommands."""
    # An explicit summary is wrapped in lists of commands, where click would truncate its own.
    command.short_help = command.get_short_help_str(limit=sys.maxsize)
    lines = EXAMPLES.get(path, [])
    if isinstance(command, click.Group):
        names = sorted(command.commands)
        lines = [line for name in names for line in EXAMPLES.get(f"{path} {name}", [])[:1]]
        for name in names:
            add_examples(f"{path} {name}", command.commands[name])
    if lines:
        # Click does not rewrap a paragraph that starts with \b.
        command.epilog = "\n  ".join(["\b\nExamples:", *lines])
