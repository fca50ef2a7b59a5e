"""The config methods of `Log`, as a base class for fake logs."""

from collections.abc import Mapping
from contextlib import nullcontext
from functools import cached_property
from types import SimpleNamespace
from typing import Any

from tidings.engine.upkeep.deletion_ban import DeletionBan
from tidings.engine.write.places import Places
from tidings.inputs.topic_configs import TopicConfig, TopicDefaults


class ConfiguredLog:
    is_exclusive = True
    _eraser = SimpleNamespace(set_max_lag=lambda _: None, last_pass=None)
    _workers = SimpleNamespace(eraser=_eraser, ban=DeletionBan())
    _parts = SimpleNamespace(executor=SimpleNamespace(workers=_workers))

    @cached_property
    def _topic_defaults(self) -> TopicDefaults:
        return TopicDefaults()

    def holding_places(self) -> nullcontext[Places]:
        return nullcontext(Places())

    def release_places(self, *_places: object) -> None:
        """Do nothing: this log has no queue."""

    def set_topic_defaults(self, defaults: Mapping[str, str]) -> None:
        self._topic_defaults.update(defaults)

    def config_of(self, topic: Any) -> TopicConfig:
        return self._topic_defaults.resolve(topic.configs)

    def set_producer_expiration(self, expiration_ms: int) -> None:
        del expiration_ms

    def set_compaction_interval(self, interval_s: float | None) -> None:
        del interval_s

    def set_delete_delay(self, delay_s: float) -> None:
        del delay_s
