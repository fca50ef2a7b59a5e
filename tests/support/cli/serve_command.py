"""Runs `tidings serve` up to the point where the broker would start."""

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import pytest
from click.testing import CliRunner, Result

from tidings.cli import main
from tidings.kafka import serve
from tidings.kafka.settings import BrokerSettings


class StartupConfig(NamedTuple):
    settings: BrokerSettings
    data: Path | None


class Command:
    """The `tidings serve` command without a real broker."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, file: Path) -> None:
        self._file = file
        self._started: list[StartupConfig] = []

        def run(settings: BrokerSettings, data: Path | None, **_: object) -> None:
            self._started.append(StartupConfig(settings, data))

        monkeypatch.setattr(serve, "run", run)

    def __call__(
        self, *options: str, file: str | None = None, variables: Mapping[str, str] | None = None
    ) -> Result:
        config_option = []
        if file is not None:
            self._file.write_text(file)
            config_option = ["--config", str(self._file)]
        return CliRunner().invoke(main, ["serve", *config_option, *options], env=variables)

    def startup_config(self, *options: str, **kwargs: object) -> StartupConfig:
        """Run the command, assert that it succeeds, and return the broker's configuration."""
        result = self(*options, **kwargs)  # type: ignore[arg-type] # see __call__
        assert result.exit_code == 0, result.output
        return self._started.pop()

    def usage_error(self, *options: str, **kwargs: object) -> str:
        """Run the command, assert that it fails with a usage error, and return its output."""
        result = self(*options, **kwargs)  # type: ignore[arg-type] # see __call__
        assert result.exit_code == 2, result.output
        assert not self._started
        return result.output
