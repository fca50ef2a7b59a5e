"""`kafka-configs`."""

import re
from collections.abc import Mapping
from pathlib import Path

import click

from tidings.cli.output import say
from tidings.client import admin, quotas, users
from tidings.client.changes.alterations import Alteration, plan_alteration
from tidings.client.changes.quotas import plan_quota_change
from tidings.client.cluster import Cluster
from tidings.client.configs import ALL_BROKERS, ConfigResourceType, describe_configs
from tidings.image import health_check
from tidings.image.tools.client_properties import read_properties_file
from tidings.image.tools.command import Tool, check_options, given_options, one_of
from tidings.image.tools.connection import FILE, ToolClient, client_options
from tidings.kafka_config.saved_users import save_user
from tidings.protocol.login.scram import ITERATIONS_MAX, ITERATIONS_MIN, Scram

Entity = Mapping[str, str | None]
"""Names by entity type. `_DEFAULT` selects the default entity, and None all entities."""

Changes = Mapping[str, str | None]
"""New values by config name. None deletes a config."""

_DEFAULT = ALL_BROKERS

_OWNERS = {"topics": ConfigResourceType.TOPIC, "brokers": ConfigResourceType.BROKER}
_QUOTA_TYPES = {"users": "user", "clients": "client-id", "ips": "ip"}
_QUOTA_LABELS = {"user": "user-principal", "client-id": "client-id", "ip": "ip"}

_CONFIG = re.compile(r"\s*([^=,\s]+)\s*=\s*(?:\[([^\]]*)\]|([^,]*?))\s*(?:,|$)")
"""`NAME=VALUE` or `NAME=[VALUE,WITH,COMMAS]`, and the comma that follows."""

_PASSWORD = re.compile(r"(?:iterations=(-1|\d{1,9}),)?password=(.+?)(?:,iterations=(\d{1,9}))?")

_DEFAULT_OPTIONS = {f"--{kind[:-1]}-defaults": kind for kind in ("brokers", *_QUOTA_TYPES)}

_ACTIONS_OF_OPTIONS: dict[str, tuple[str, ...]] = dict.fromkeys(
    ("--add-config", "--add-config-file", "--delete-config"), ("--alter",)
)


@click.command(cls=Tool)
@click.option("--describe", is_flag=True, expose_value=False)
@click.option("--alter", is_flag=True, expose_value=False)
@click.option("--entity-type", "types", multiple=True, type=click.Choice([*_OWNERS, *_QUOTA_TYPES]))
@click.option("--entity-name", "names", multiple=True)
@click.option("--entity-default", is_flag=True)
@click.option("--topic", "topics")
@click.option("--broker", "brokers")
@click.option("--user", "users")
@click.option("--client", "clients")
@click.option("--ip", "ips")
@click.option("--add-config", metavar="NAME=VALUE,NAME=[A,B],…")
@click.option("--add-config-file", type=FILE)
@click.option("--delete-config", multiple=True, metavar="NAME,…")
@click.option("--all", "shows_all", is_flag=True, help="Also describe configs that are not set.")
@client_options()
def kafka_configs(
    *,
    types: tuple[str, ...],
    names: tuple[str, ...],
    entity_default: bool,
    add_config: str | None,
    add_config_file: Path | None,
    delete_config: tuple[str, ...],
    shows_all: bool,
    client: ToolClient,
    **shorthands: str | None,
) -> None:
    """Describe or alter the configs of topics and brokers, quotas, and the passwords of users."""
    action = one_of("--describe", "--alter")
    check_options(action, _ACTIONS_OF_OPTIONS)
    alter = action == "--alter"
    entity = _entity(types, names, shorthands, is_default=entity_default)
    if add_config and add_config_file:
        raise click.UsageError("--add-config and --add-config-file cannot be combined.")
    changes = {
        **_changes(add_config or "", ",".join(delete_config)),
        **read_properties_file(add_config_file),
    }
    if alter and not changes:
        raise click.UsageError("--alter requires --add-config or --delete-config.")
    if alter and None in entity.values():
        raise click.UsageError("--alter requires --entity-name or --entity-default.")
    (kind, name), *_ = entity.items()
    what = f"config for {kind[:-1]} {name}" if name else f"default config for {kind}"
    if alter and client.brokers is None and _saves_user(entity, changes):
        say(f"Completed updating {what}. It applies once a broker starts in this container.")
        return

    async def run(cluster: Cluster) -> None:
        if alter:
            await _alter(cluster, entity, changes)
            say(f"Completed updating {what}{'' if name else ' in the cluster'}.")
        elif kind in _OWNERS:
            await _describe_configs(cluster, kind, name, shows_all=shows_all)
        else:
            await _describe_clients(cluster, entity)

    client.run(run)


kafka_configs.params += [
    click.Option([name], is_flag=True, expose_value=False) for name in _DEFAULT_OPTIONS
]


def _entity(
    types: tuple[str, ...],
    names: tuple[str, ...],
    shorthands: Entity,
    *,
    is_default: bool,
) -> Entity:
    entity: dict[str, str | None] = {kind: name for kind, name in shorthands.items() if name}
    for kind in filter(None, map(_DEFAULT_OPTIONS.get, given_options())):
        if entity.setdefault(kind, _DEFAULT) != _DEFAULT:
            raise click.UsageError(f"Specify either one of the {kind} or their default.")
    selected: list[str | None] = [*names, *([_DEFAULT] * len(types) if is_default else [])]
    if "" in names or (entity and (types or selected)) or len(selected) not in (0, len(types)):
        raise click.UsageError(
            "Give each --entity-type an --entity-name, or use --entity-default for all of them."
        )
    entity |= zip(types, selected or [None] * len(types), strict=True)
    if max(len(entity), len(types)) != 1 and entity.keys() != {"users", "clients"}:
        raise click.UsageError("Specify one --entity-type, or both users and clients.")
    if entity.get("topics") == _DEFAULT:
        raise click.UsageError("Topics have no default entity. Use --entity-type brokers.")
    return entity


def _changes(additions: str, deletions: str) -> Changes:
    changes: dict[str, str | None] = dict.fromkeys(filter(None, re.split(r"[,\s]+", deletions)))
    position = 0
    while position < len(additions):
        match = _CONFIG.match(additions, position)
        # The message omits the value, which may contain a password.
        if match is None or match[1] in changes:
            raise click.UsageError(
                "--add-config must be NAME=VALUE,NAME=VALUE,…, with square brackets around a value "
                "that has commas. Each config may appear only once."
            )
        changes[match[1]], position = match[2] or match[3] or "", match.end()
    return changes


def _saves_user(entity: Entity, changes: Changes) -> bool:
    """Save new credentials if the broker has yet to start; return whether that is enough."""
    is_new_user = changes.keys() <= set(Scram) and None not in changes.values()
    if entity.keys() != {"users"} or not (user := entity["users"]) or not is_new_user:
        return False
    if health_check.has_broker_started() or not health_check.is_broker_expected():
        return False
    for password, _ in _passwords(changes).values():
        save_user(user, password)
    return not health_check.has_broker_started()


async def _alter(cluster: Cluster, entity: Entity, changes: Changes) -> None:
    (kind, name), *others = entity.items()
    assert name is not None, "checked by the caller"
    if kind in _OWNERS:
        alteration = Alteration(_OWNERS[kind], name, changes, asks=False, has_units=False)
        await (await plan_alteration(cluster, alteration)).follow()
    elif any(config in list(Scram) for config in changes):
        if kind != "users" or others or not name or not changes.keys() <= set(Scram):
            raise click.UsageError("Change the SCRAM credentials of one user, without quotas.")
        await _alter_credentials(cluster, name, changes)
    else:
        clients = {_QUOTA_TYPES[kind]: name or None for kind, name in entity.items()}
        await (await plan_quota_change(cluster, clients, changes, asks=False)).follow()


def _passwords(changes: Changes) -> dict[Scram, tuple[str, int]]:
    """Return the password and the iterations of each credential that is added."""
    passwords = {}
    for mechanism, text in changes.items():
        if text is not None:
            if (match := _PASSWORD.fullmatch(text)) is None:
                raise click.UsageError(f"Use {mechanism}=[password=PASSWORD].")
            iterations = int(match[1] or match[3] or -1)
            iterations = ITERATIONS_MIN if iterations == -1 else iterations
            if not ITERATIONS_MIN <= iterations <= ITERATIONS_MAX:
                raise click.UsageError(
                    f"iterations must be from {ITERATIONS_MIN} to {ITERATIONS_MAX}."
                )
            passwords[Scram(mechanism)] = match[2], iterations
    return passwords


async def _alter_credentials(cluster: Cluster, user: str, changes: Changes) -> None:
    for scram, (password, iterations) in _passwords(changes).items():
        await users.set_password(cluster, user, password, [scram], iterations)
    deleted = [Scram(mechanism) for mechanism, text in changes.items() if text is None]
    await users.delete_user(cluster, user, deleted)


async def _describe_configs(
    cluster: Cluster, kind: str, name: str | None, *, shows_all: bool
) -> None:
    if name is not None:
        names = [name]
    elif kind == "topics":
        names = list(await admin.topics(cluster))
    else:
        names = [str(node.node_id) for node in (await cluster.metadata([])).brokers]
    for owner in names:
        # A broker describes only itself.
        is_broker = kind == "brokers" and owner.isdecimal()
        at = await cluster.broker(int(owner)) if is_broker else None
        configs = await describe_configs(cluster, _OWNERS[kind], owner, at=at)
        if owner == _DEFAULT:
            say("Default configs for brokers in the cluster are:")
        else:
            say(f"{'All' if shows_all else 'Dynamic'} configs for {kind[:-1]} {owner} are:")
        for config in configs:
            if config.is_set or shows_all:
                value = "null" if config.value is None else config.value
                say(f"  {config.name}={value} sensitive={str(config.is_secret).lower()}")


async def _describe_clients(cluster: Cluster, entity: Entity) -> None:
    wanted = {_QUOTA_TYPES[kind]: name for kind, name in entity.items()}
    for quota in await quotas.quotas(cluster):
        if quota.clients.keys() == wanted.keys() and all(
            wanted[kind] in (None, name or _DEFAULT) for kind, name in quota.clients.items()
        ):
            clients = ", ".join(
                f"the default {label}"
                if (name := quota.clients[kind]) is None
                else f"{label} '{name}'"
                for kind, label in _QUOTA_LABELS.items()
                if kind in wanted
            )
            limits = ", ".join(f"{key}={value}" for key, value in quota.limits.items())
            say(f"Quota configs for {clients} are {limits}")
    if wanted.keys() == {"user"}:
        for user, mechanisms in (await users.users(cluster)).items():
            if wanted["user"] in (None, user):
                listed = ", ".join(mechanisms)
                say(f"SCRAM credential configs for user-principal '{user}' are {listed}")
