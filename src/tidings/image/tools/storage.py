"""`kafka-storage`, which start scripts run before they start a KRaft broker."""

import re
import secrets

import click

from tidings.cli.output import say
from tidings.kafka_config.saved_users import save_user

_SCRAM_USER = re.compile(r'SCRAM-SHA-(?:256|512)=\[name="?([^:,"\n]+)"?,password="?([^\n]*?)"?\]')


@click.group()
def kafka_storage() -> None:
    """Tidings prepares its data folder by itself. These commands keep start scripts working."""


@kafka_storage.command()
def random_uuid() -> None:
    """Print a random cluster id."""
    # Like Kafka, avoid an id that looks like an option.
    say(secrets.token_urlsafe(16).replace("-", "_"))


@kafka_storage.command("format")
@click.option("--cluster-id", "-t", expose_value=False)
@click.option("--config", "-c", expose_value=False)
@click.option("--release-version", "-r", expose_value=False)
@click.option("--ignore-formatted", "-g", is_flag=True, expose_value=False)
@click.option("--standalone", "-s", is_flag=True, expose_value=False)
@click.option(
    "--add-scram", "-S", "users", multiple=True, metavar="MECHANISM=[name=NAME,password=PASSWORD]"
)
def format_storage(*, users: tuple[str, ...]) -> None:
    """Save the users for the broker that starts next in this container. Nothing is formatted."""
    passwords: dict[str, str] = {}
    for user in users:
        match = _SCRAM_USER.fullmatch(user)
        if match is None or passwords.setdefault(match[1], match[2]) != match[2]:
            raise click.UsageError(
                "--add-scram supports only MECHANISM=[name=NAME,password=PASSWORD], with one "
                "password for each user."
            )
    for name, password in passwords.items():
        save_user(name, password)
