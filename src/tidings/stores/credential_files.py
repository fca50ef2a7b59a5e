"""Files with certificates or keys, which tools such as cert-manager replace while a broker runs."""

import logging
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from tidings.errors import InvalidRequest
from tidings.inputs.config_files import COLLECTION_BYTES_MAX, read_config_bytes

logger = logging.getLogger(__name__)


CHECK_INTERVAL_S = 1.0
"""The minimum time between two reads of the files."""


class Renewed[T]:
    """A client, or another value, that is built again when the files that it depends on change."""

    def __init__(
        self, paths: Mapping[str, Path], build: Callable[[Mapping[str, bytes]], T]
    ) -> None:
        """Read the files, and build the first value.

        Args:
            paths: The files, by any names.
            build: Takes their contents by the same names. Raises InvalidRequest if it cannot use
                them.

        Raises:
            InvalidRequest: A file cannot be read or used.
        """
        self._paths = paths
        self._build = build
        self._contents = self._read()
        self._value = build(self._contents)
        self._read_at = time.perf_counter()
        self._failure = ""

    def current(self) -> T:
        """Return the value for the latest usable contents; a renewal may be only half written."""
        if not self._paths or time.perf_counter() - self._read_at < CHECK_INTERVAL_S:
            return self._value
        self._read_at = time.perf_counter()
        try:
            if (contents := self._read()) != self._contents:
                self._value, self._contents = self._build(contents), contents
                logger.info("reloaded %s", ", ".join(map(str, self._paths.values())))
        except InvalidRequest as error:
            if str(error) != self._failure:
                logger.warning("keeping the previous credentials: %s", error)
            self._failure = str(error)
        else:
            self._failure = ""
        return self._value

    def _read(self) -> dict[str, bytes]:
        return {name: read_credential(path) for name, path in self._paths.items()}


def read_credential(path: Path) -> bytes:
    """Return the contents of a file.

    Raises:
        InvalidRequest: It cannot be read, or is empty.
    """
    try:
        contents = read_config_bytes(path, COLLECTION_BYTES_MAX)
    except OSError as error:
        raise InvalidRequest(f"{path} cannot be read: {error.strerror}") from error
    if not contents:
        raise InvalidRequest(f"{path} is empty")
    return contents
