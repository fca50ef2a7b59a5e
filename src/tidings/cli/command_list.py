"""The commands by task, and the commands that users of other tools mean by other names."""

import sys

import click

SECTIONS = {
    "Run a broker": ("serve", "console"),
    "Test an application": ("run", "trouble"),
    "Work with records": ("produce", "consume", "resend", "sql", "export"),
    "Administer": (
        "topics",
        "groups",
        "queues",
        "brokers",
        "schemas",
        "tables",
        "transactions",
        "acls",
        "users",
    ),
    "Operate": ("health", "top", "cluster", "copy", "verify", "adopt", "erase", "cost"),
    "Solve Gossip Glomers, and simulate": ("challenge", "check", "maelstrom", "sim"),
}

COMMANDS = sorted(name for names in SECTIONS.values() for name in names)

_PACKAGES = ("broker", "applications", "records", "administration", "operations", "challenge")
"""The package of each section."""

_MODULES = {"check": "challenge.challenge", "sim": "sim", "trouble": "applications.trouble.command"}
"""The modules that are not named after their command, or are not in their section's package."""

_SYNONYMS = {
    "serve": ("start", "up", "server", "broker", "dev"),
    "run -- COMMAND": ("exec", "test"),
    "health": ("status", "ping"),
    "console": ("ui", "web", "dashboard"),
    "produce TOPIC": ("send", "publish", "write", "load", "import"),
    "consume TOPIC": ("read", "cat", "subscribe"),
    "consume TOPIC --last 10 --follow": ("tail",),
    "sql": ("query", "select"),
    "queues": ("jobs",),
    "topics list": ("ls", "list"),
    "copy --keep-source": ("backup", "restore"),
}


class GroupBySection(click.Group):
    """The top command, whose help lists the commands by task."""

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """See `click.Group`."""
        width = max(map(len, COMMANDS))
        for title, names in SECTIONS.items():
            rows = [
                (name.ljust(width), command.get_short_help_str(sys.maxsize))
                for name in names
                if (command := self.get_command(ctx, name)) is not None
            ]
            with formatter.section(title):
                formatter.write_dl(rows)


def module_of(name: str) -> str:
    """Return the module that defines a command, relative to `tidings.cli`."""
    sections = zip(_PACKAGES, SECTIONS.values(), strict=True)
    package = next(package for package, names in sections if name in names)
    return _MODULES.get(name, f"{package}.{name}")


def unknown_command(name: str) -> str:
    """Return an error message that suggests the intended command."""
    from difflib import get_close_matches  # noqa: PLC0415 -- valid command lines start faster

    for line, synonyms in _SYNONYMS.items():
        if name in synonyms:
            return f"Unknown command {name!r}. Use `tidings {line}`."
    near = get_close_matches(name, [*COMMANDS, "help", "version"])
    return f"Unknown command {name!r}." + (f" Did you mean {' or '.join(near)}?" if near else "")
