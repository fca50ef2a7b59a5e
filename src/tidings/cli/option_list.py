"""The help of commands with many options: `-h` has the common ones, and `--help` all, by task."""

from fnmatch import fnmatchcase

import click

COMMON = "Common options"

_SECURITY = "tls ca-file certificate user mechanism token-file command-config"

SECTIONS = {
    "serve": {
        COMMON: "port host data memory store topic queue partitions retention-ms config help",
        "Listeners": "listen* advertise",
        "TLS": "ssl-*",
        "Authentication and ACLs": "sasl-* *-reauth-ms users-file super-users allow-everyone-*",
        "Topics": "auto-create topic-defaults retention-* compaction-* erasure-*",
        "Cluster": "order blob* journal-* node-id rack client-zones gossip-* cluster-secret-file",
        "HTTP services": "console* schema-registry* rest-proxy* tables* http-*",
        "Operation": "metrics-* log-* ready-file shutdown-timeout hold-* kafka-environment trouble",
        "Transactions and producers": "transaction* producer-*",
        "Groups": "group-* offsets-* dead-letter-*",
        "Limits": "connection* idle-timeout stall-* *-max",
    },
    "run": {
        COMMON: "topic queue port variable three-nodes compose help",
        "The broker": "partitions config configure-group log-level",
        "The schema registry": "*registry-*",
        "Services": "procfile role no-build",
    },
    "trouble": {
        COMMON: "input database compose runs ignore seed help",
        "The application": "procfile role no-build instances relay setup allow-* no-fence "
        "*-timeout",
        "Input": "input-* key-separator",
        "Requirements": "once sparse-output check no-restart",
        "Sources and sinks": "source* *sink* key group any-* duplicate-inputs listed-in-order",
        "Faults": "only exclude exempt-* bad-records known-bugs outage",
        "The broker": "topic partitions port *variable",
        "The search": "jobs time-limit keep-going no-shrink strict junit output",
    },
    "produce": {
        COMMON: "file key-field header schema broker help",
        "Input": "format json encoding",
        "Keys and partitions": "*key key-separator empty-as-null *partition *partition*",
        "Dead letters": "resend failure-headers any-origin",
        "Schemas": "*message key-schema allow-rounding plain-json",
        "CSV files": "delimiter decimal skip-* columns type no-quoting keep-empty-rows",
        "Delivery": "compression retry-timeout resume-at skip-refused ignore-retention",
        "TLS and authentication": _SECURITY,
    },
    "consume": {
        COMMON: "from last follow where json broker help",
        "Selection": "partition until count group commit key grep uncommitted",
        "Output": "keys format decode",
        "TLS and authentication": _SECURITY,
    },
    "resend": {
        COMMON: "grep where dry-run yes broker help",
        "Selection": "partition from until count key again discard",
        "Delivery": "to failure-headers partitioner plain-json newer-originals group in-doubt",
        "TLS and authentication": _SECURITY,
    },
    "sql": {
        COMMON: "format to data broker help",
        "Output": "json overwrite exact-csv",
        "TLS and authentication": _SECURITY,
    },
    "copy": {
        COMMON: "from to keep-source yes strict help",
        "Separate blob stores": "*-blobs",
        "A copy from Kafka": f"*topic json {_SECURITY}",
    },
    "challenge": {
        COMMON: "bin design node-count concurrency time-limit rate nemesis help",
        "Nodes": "compare node*",
        "The workload": "workload *key* *txn* recovery-time test-count seed",
        "Faults": "latency* partition nemesis-*",
        "The verdict": "availability strict-commits",
        "Output": "store log-*",
    },
}
"""Patterns of option names, by command and title. An option is listed under its first match."""

_HELP_TEXT = "Show the common options (-h), or all (--help)."

_IS_SHORT = f"{__name__}.is_short"


class CommandBySection(click.Command):
    """A command whose help follows `SECTIONS`, if that has its name."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """See `click.Command`."""
        spelling = next((word for word in args if word in ctx.help_option_names), None)
        ctx.meta[_IS_SHORT] = spelling == "-h" and self.name in SECTIONS
        return super().parse_args(ctx, args)

    def format_help_text(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """See `click.Command`."""
        if not ctx.meta.get(_IS_SHORT):
            super().format_help_text(ctx, formatter)
            return
        formatter.write_paragraph()
        with formatter.indentation():
            formatter.write_text(str(self.short_help))

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """See `click.Command`."""
        if (sections := SECTIONS.get(str(self.name))) is None:
            super().format_options(ctx, formatter)
            return
        records = {
            record[0].partition("--")[2].split()[0].rstrip(","): record
            for option in self.get_params(ctx)
            if isinstance(option, click.Option) and (record := option.get_help_record(ctx))
        }
        if "help" in records:
            records["help"] = (records["help"][0], _HELP_TEXT)
        if ctx.meta.get(_IS_SHORT):
            common = (records[name] for name in sections[COMMON].split())
            with formatter.section(COMMON):
                formatter.write_dl([(usage, _first_sentence(text)) for usage, text in common])
            return
        for title, patterns in (sections | {"Other options": "*"}).items():
            rows = [
                records.pop(name)
                for pattern in patterns.split()
                for name in list(records)
                if fnmatchcase(name, pattern)
            ]
            if rows:
                with formatter.section(title):
                    formatter.write_dl(rows)


def _first_sentence(text: str) -> str:
    return "".join(text.partition(". ")[:2]).rstrip()
