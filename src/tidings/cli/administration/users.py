"""`tidings users`: manages the SCRAM users of any Kafka cluster."""

from contextlib import suppress
from pathlib import Path

import click

from tidings.cli.client_options import (
    Brokers,
    broker_option,
    json_option,
    run_with_cluster,
    warn_of_unused_json,
)
from tidings.cli.output import say, say_json, say_table
from tidings.cli.settings.values import FilePath
from tidings.client import users as client
from tidings.client.changes.quotas import line_of
from tidings.client.changes.users import HIDDEN_QUOTAS, MissingUser, plan_user_deletion, rules_of
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.inputs.config_files import read_config_text
from tidings.inputs.quantities import counted
from tidings.protocol.security.principal import user

_STAYS = "will stay, and apply to a new user with this name"


@click.group()
@broker_option
@json_option
def users(**_of_commands: object) -> None:
    """List, add and delete users who log in with a password."""
    warn_of_unused_json()


@users.command(name="list")
@broker_option
@json_option
def list_users(*, broker: Brokers, as_json: bool) -> None:
    """List the users with their SASL mechanisms."""

    async def act(cluster: Cluster) -> None:
        by_name = await client.users(cluster)
        if as_json:
            say_json(
                [
                    {"user": name, "mechanisms": list(mechanisms)}
                    for name, mechanisms in by_name.items()
                ]
            )
        else:
            say_table(
                ("USER", "MECHANISMS"), [(name, ", ".join(by_name[name])) for name in by_name]
            )

    run_with_cluster(broker, act)


def _password(file: Path | None, name: str) -> str:
    """Read the password from a file, or prompt for it."""
    if file is None:
        entered: str = click.prompt(
            f"New password for {name}", hide_input=True, confirmation_prompt=True, err=True
        )
        return entered
    try:
        password = read_config_text(file).rstrip("\r\n")
    except (OSError, UnicodeDecodeError) as error:
        raise click.UsageError(f"Cannot read {file}: {error}.") from error
    if "\n" in password or "\r" in password:
        raise click.UsageError(f"{file} has several lines. It must contain only the password.")
    if not password:
        raise click.UsageError(f"{file} is empty.")
    return password


_PASSWORD_FILE = click.option(
    "--password-file",
    type=FilePath(exists=True, dir_okay=False),
    help="Read the password from this file instead of a prompt.",
)


@users.command()
@click.argument("name")
@_PASSWORD_FILE
@broker_option
def add(*, name: str, password_file: Path | None, broker: Brokers) -> None:
    """Add the user NAME."""

    async def act(cluster: Cluster) -> None:
        if name in await client.users(cluster):
            change = cluster.commands.line("users password", name=name)
            raise click.ClickException(
                f"User {name} already exists. To change the password, run `{change}`."
            )
        await client.set_password(cluster, name, new)
        with suppress(BrokerRefused):  # The user has been added in any case.
            rules = await rules_of(cluster, name)
            if rules.acls:
                listing = cluster.commands.line("acls list", "--principal", user(name))
                say(f"{name} already has {counted(len(rules.acls), 'ACL')}: `{listing}`")
            for quota in rules.quotas or ():
                say(line_of(quota))

    new = _password(password_file, name)
    run_with_cluster(broker, act)


@users.command()
@click.argument("name")
@_PASSWORD_FILE
@broker_option
def password(*, name: str, password_file: Path | None, broker: Brokers) -> None:
    """Change the password of user NAME. Existing connections stay open."""

    async def act(cluster: Cluster) -> None:
        if name not in await client.users(cluster):
            raise _unknown(cluster, name)
        await client.set_password(cluster, name, new)

    new = _password(password_file, name)
    run_with_cluster(broker, act)


@users.command()
@click.argument("name")
@broker_option
def delete(*, name: str, broker: Brokers) -> None:
    """Delete user NAME, and close that user's connections."""

    async def act(cluster: Cluster) -> None:
        try:
            plan = await plan_user_deletion(cluster, name)
        except MissingUser:
            raise _unknown(cluster, name) from None
        await plan.follow()
        acls, quotas = plan.rules
        if acls:
            removal = cluster.commands.line("acls remove", "--principal", user(name))
            say(f"{counted(len(acls), 'ACL')} {_STAYS}. To remove ACLs, run `{removal}`.")
        if quotas:
            remedy = "To remove quotas, use the console or kafka-configs."
            say(f"{counted(len(quotas), 'quota')} {_STAYS}. {remedy}")
        elif quotas is None:
            say(HIDDEN_QUOTAS)

    run_with_cluster(broker, act)


def _unknown(cluster: Cluster, name: str) -> click.ClickException:
    listing = cluster.commands.line("users list")
    return click.ClickException(f"User {name} does not exist. See `{listing}`.")
