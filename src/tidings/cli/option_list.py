"""The help of commands with many options: `-h` has the common ones, and `--help` all, by task."""

from fnmatch import fnmatchcase

import click

COMMON = "Common options"

SECTIONS = {
    "serve": {
        COMMON: "port host data memory store partitions retention-ms config help",
        "Listeners": "listen* advertise",
        "TLS": "ssl-*",
        "Authentication and ACLs": "sasl-* *-reauth-ms users-file super-users allow-everyone-*",
        "Topics": "auto-create topic-defaults retention-* compaction-*",
        "Cluster": "order blob* node-id rack client-zones gossip-* cluster-secret-file",
        "HTTP services": "console* schema-registry* rest-proxy* tables* http-*",
        "Operation": "metrics-* log-* ready-file shutdown-timeout hold-* kafka-environment trouble",
        "Transactions and producers": "transaction* producer-*",
        "Groups": "group-* offsets-*",
        "Limits": "connection* idle-timeout stall-* *-max",
    },
    "trouble": {
        COMMON: "input database compose runs strict ignore seed help",
        "The application": "procfile role no-build instances relay setup no-fence *-timeout",
        "Input": "input-* key-separator",
        "Requirements": "once check no-restart",
        "A stated promise": "source* *sink* key group any-* duplicate-inputs listed-in-order",
        "Faults": "only exclude exempt-* all-faults bad-records known-bugs failed-* outage",
        "The broker": "topic partitions port *variable",
        "The search": "jobs time-limit keep-going no-shrink junit output",
    },
}
"""Patterns of option names, by command and title. An option is listed under its first match."""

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
            formatter.write_text(f"{self.short_help} --help lists all options.")

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """See `click.Command`."""
        if (sections := SECTIONS.get(str(self.name))) is None:
            super().format_options(ctx, formatter)
            return
        records = {
            record[0].partition("--")[2].split()[0]: record
            for option in self.get_params(ctx)
            if isinstance(option, click.Option) and (record := option.get_help_record(ctx))
        }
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
