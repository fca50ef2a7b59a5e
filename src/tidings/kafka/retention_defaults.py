"""Makes a broker delete only what the stored defaults and all other brokers would delete too.

`tidings.deployment.stored_retention` has the rules. This module enters the broker's options,
and follows those of the others.
"""

import asyncio
import logging
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from tidings.deployment import registrations
from tidings.deployment.cells import update_cell
from tidings.deployment.stored_retention import (
    BUILT_IN,
    FOR_EXISTING_DATA,
    OFFSETS,
    RETENTION_CELL,
    TOPIC_DEFAULTS,
    BrokerOptions,
    StoredRetention,
    decode_retention,
    encode_retention,
    protect_backup,
)
from tidings.deployment.waiting import wait_for_stores
from tidings.engine.wakeup import Wakeup
from tidings.errors import TidingsError, Unavailable
from tidings.inputs.deleting_configs import SIZE, TIME
from tidings.kafka.broker import Broker
from tidings.kafka.configs.cluster_configs import REFRESH_S
from tidings.kafka.settings import BrokerSettings
from tidings.system.outage_log import OutageLog
from tidings.types import Slot

if TYPE_CHECKING:
    from tidings.kafka.cluster.presence import Presence

logger = logging.getLogger(__name__)

RESTART_S = 600.0
"""How long the options of a broker still count after its registration is gone."""

_FIELDS = {TIME: "retention_ms", SIZE: "retention_bytes", OFFSETS: "offsets_retention_minutes"}
"""The `BrokerSettings` field of each default, except for those in `topic_defaults`."""


class RetentionDefaults:
    """Keeps one broker's retention defaults in line with the cell."""

    def __init__(self, broker: Broker, presence: Presence | None) -> None:
        """`presence` is None for a single broker."""
        self._broker = broker
        self._explicit = _explicit_options(broker.settings)
        # The values that the cell gets if it lacks them.
        self._initial = FOR_EXISTING_DATA
        self._stored = StoredRetention()
        self._is_saved = False
        # By incarnation: the loop time at which this broker first missed its registration.
        self._absent_since: dict[str, float] = {}
        self._warnings: list[str] = []
        self._wakeup = Wakeup()
        self._own = BrokerOptions(self._explicit)
        if presence is not None:
            own = presence.own
            self._own = BrokerOptions(self._explicit, own.node_id, own.incarnation, own.address)
            presence.observers.append(self._wakeup.set)

    async def load(self) -> None:
        """Apply the defaults before anything is deleted; wait for the order store if it is down.

        Raises:
            AccessDenied, Corrupt: The cell cannot be read.
        """
        if await wait_for_stores(lambda: self._broker.order.read(Slot(0), 1)) == []:
            self._initial = BUILT_IN
        await wait_for_stores(self._refresh)
        protect_backup(self._broker.log, self._stored)

    async def run(self) -> None:
        """Follow the cell until cancelled, or until a single broker has nothing left to store."""
        await self._broker.log.wait_until_recovered()
        outage = OutageLog(
            logger, "cannot update the stored retention yet", "the stored retention is updated"
        )
        while not (self._broker.known is None and self._is_saved):
            self._wakeup.clear()
            try:
                await self._refresh()
            except TidingsError as error:
                outage.note_failure(error)
            else:
                outage.note_success()
            await self._wakeup.wait_for(REFRESH_S)

    async def _refresh(self) -> None:
        order = self._broker.order
        stored = decode_retention(await order.read_cell(RETENTION_CELL))
        await self._note_absences(stored.brokers)
        updated = self._updated(stored)
        self._is_saved = updated == stored
        if not self._is_saved:
            try:
                cell = await update_cell(order, RETENTION_CELL, self._updated_cell)
                updated, self._is_saved = decode_retention(cell), True
            except Unavailable:
                # A folder on a full disk must open, so that records can be deleted.
                if self._broker.known is not None:
                    raise
        if updated != self._stored:
            self._stored = updated
            self._apply()

    async def _note_absences(self, brokers: Sequence[BrokerOptions]) -> None:
        if self._broker.known is None:
            return
        if self._own in brokers and all(other.explicit == self._explicit for other in brokers):
            self._absent_since = {}
            return
        cell = await self._broker.order.read_cell(registrations.CELL)
        registered = {entry.incarnation for entry in registrations.decode_brokers(cell)}
        now_s = asyncio.get_running_loop().time()
        self._absent_since = {
            other.incarnation: self._absent_since.get(other.incarnation, now_s)
            for other in brokers
            if other.incarnation not in registered and other != self._own
        }

    def _updated_cell(self, cell: bytes | None) -> bytes:
        return encode_retention(self._updated(decode_retention(cell)))

    def _updated(self, stored: StoredRetention) -> StoredRetention:
        """Add this broker in place of its former run, and drop the brokers that stayed away."""
        own, now_s = self._own, asyncio.get_running_loop().time()
        if self._broker.known is None:
            return stored.with_brokers([own], self._initial)
        brokers = [
            other
            for other in stored.brokers
            if now_s - self._absent_since.get(other.incarnation, now_s) < RESTART_S
        ]
        if own not in brokers:
            absent = [other for other in brokers if other.incarnation in self._absent_since]
            former = _former_run(own, absent)
            brokers = [*(other for other in brokers if other != former), own]
        return stored.with_brokers(brokers, self._initial)

    def _apply(self) -> None:
        broker, stored = self._broker, self._stored
        own, customized = BUILT_IN | self._explicit, stored.customized
        overruled = {
            name: value for name in customized if (value := stored.effective(name)) != own[name]
        }
        if overruled:
            offsets_retention = overruled.pop(OFFSETS, own[OFFSETS])
            settings = replace(
                broker.settings,
                topic_defaults=(*broker.settings.topic_defaults, *overruled.items()),
                offsets_retention_minutes=int(offsets_retention),
            )
        else:
            settings = broker.settings
        broker.configs.set_settings(settings)
        warnings = list(filter(None, map(self._warning, customized)))
        for warning in warnings:
            if warning not in self._warnings:
                logger.warning("%s", warning)
        self._warnings = warnings

    def _warning(self, name: str) -> str | None:
        """Explain why a default is not what a broker's options say, and how to change it."""
        stored = self._stored
        value = stored.values[name]
        if stored.brokers == (self._own,) and value == self._explicit.get(name, BUILT_IN[name]):
            return None
        effective = stored.effective(name)
        applied = f"the default {name} is {effective or 'empty'}"
        option = (
            f"--{name.replace('.', '-')} " if name in _FIELDS else f"--topic-defaults {name}="
        ) + "VALUE"
        if any(broker.explicit.get(name, effective) != effective for broker in stored.brokers):
            options = ", ".join(
                f"broker {broker.node_id} has {broker.explicit.get(name, 'no option')}"
                for broker in stored.brokers
            )
            return (
                f"brokers disagree about {name} ({options}), and delete only what all of them "
                f"would: {applied}. Start all with the same {option}. A broker that has stopped "
                f"counts for another {RESTART_S / 60:.0f} minutes"
            )
        if name in self._explicit or value == BUILT_IN[name]:
            return None
        return (
            f"the data was kept with {name}={value}, and this broker has no such option. "
            f"It deletes only what the built-in {BUILT_IN[name]} would delete too: "
            f"{applied}. To confirm or change that, start all brokers with {option}"
        )


def _explicit_options(settings: BrokerSettings) -> dict[str, str]:
    options = {
        name: value
        for name, value in settings.topic_defaults
        if name in TOPIC_DEFAULTS and name not in _FIELDS
    }
    for name, field in _FIELDS.items():
        value = str(getattr(settings, field))
        if value != BUILT_IN[name] or field in settings.explicit_fields:
            options[name] = value
    return options


def _former_run(own: BrokerOptions, absent: Sequence[BrokerOptions]) -> BrokerOptions | None:
    """Return the absent broker that has most likely restarted as this one.

    The node id is the weakest sign, because a starting broker takes the lowest free one.
    """
    candidates = (
        *(other for other in absent if other.address == own.address),
        *(other for other in absent if other.explicit == own.explicit),
        *(other for other in absent if other.node_id == own.node_id),
    )
    return next(iter(candidates), None)
