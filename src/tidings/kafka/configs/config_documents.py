"""Stores the configs of named resources, such as groups, in shared documents."""

from collections.abc import Callable, Mapping

import msgspec

from tidings.engine.log import Log
from tidings.errors import Conflict

ATTEMPTS_MAX = 20
"""The maximum number of attempts when the same resource's configs change concurrently."""

_encode = msgspec.msgpack.Encoder().encode
decode_configs = msgspec.msgpack.Decoder(dict[str, str]).decode
_NO_CONFIGS = _encode({})

ConfigChange = Callable[[Mapping[str, str]], Mapping[str, str | None]]
"""Computes changes from a resource's current configs; None removes a config."""


class ConfigDocuments:
    """The configs of all resources of one type. A resource without configs has no document."""

    def __init__(self, log: Log, prefix: str) -> None:
        """Each resource's document is named `prefix` followed by the resource name."""
        self._log = log
        self._prefix = prefix

    def names(self) -> list[str]:
        """Return the sorted names of the resources that have configs."""
        prefix, documents = self._prefix, self._log.state.shared.by_name
        return sorted(name.removeprefix(prefix) for name in documents if name.startswith(prefix))

    def own(self, resource: str) -> dict[str, str]:
        """Return the configs that were set for a resource."""
        return decode_configs(self._content_of(resource))

    def _content_of(self, resource: str) -> bytes:
        document = self._log.state.shared.by_name.get(self._prefix + resource)
        return _NO_CONFIGS if document is None else document.content

    def check(self, configs: Mapping[str, str]) -> None:
        """Raise InvalidConfig if the configs conflict. The default implementation does nothing."""

    async def change(
        self, resource: str, plan: ConfigChange, *, validate_only: bool = False
    ) -> None:
        """Change a resource's configs.

        Raises:
            InvalidConfig: `plan` or `check` raised it.
            Conflict, Unavailable, Indeterminate: The change was not stored, or may not have been.
        """
        name = self._prefix + resource
        for _ in range(ATTEMPTS_MAX):
            document = self._log.state.shared.by_name.get(name)
            current = self.own(resource)
            merged = {**current, **plan(current)}
            configs = {key: value for key, value in merged.items() if value is not None}
            self.check(configs)
            if validate_only or configs == current:
                return
            try:
                await self._log.save_documents(
                    {name: _encode(configs) if configs else None},
                    versions={name: document.version if document else 0},
                )
            except Conflict:
                continue
            return
        raise Conflict(f"the configs of {resource} are being changed concurrently; try again")
