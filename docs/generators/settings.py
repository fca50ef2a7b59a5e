"""Generates docs/reference/settings.md from the settings of `tidings serve`. Run by `make docs`."""

from tidings.cli.settings.resolution import PREFIX, Setting
from tidings.cli.settings.serve import SERVE_SETTINGS

_BEFORE = f"""\
# Broker settings

`make docs` generates this page from the declarations of the settings.

A setting can come from these sources. The first one that has it wins:

1. an option of `tidings serve`;
2. an environment variable, unless it is empty;
3. with `--kafka-environment`, the `KAFKA_*` variables of [Kafka's images](image.md),
   which `--no-kafka-environment` turns off again;
4. the file that `--config FILE` or `{PREFIX}_CONFIG` names: TOML, or Kafka's
   [`server.properties`](image.md#kafkas-volumes-and-settings).

```sh
tidings serve --port 19092
TIDINGS_SERVE_PORT=19092 tidings serve
tidings serve --config tidings.toml
```

```toml
port = 19092
metrics_port = 9464
data = "/var/lib/tidings"
auto_create = false
shutdown_timeout = 10
```

The name of a variable is `{PREFIX}_` and the option in uppercase, with `_` for `-`. In the TOML
file, the name is in lowercase without the prefix, and may have dots in place of underscores. An
unknown name or an invalid value is an error that names its source. [Some
settings](../guides/security.md#listeners) can differ between listeners. The variables that
Kubernetes sets for a Service named `tidings-serve` are ignored.

| value | forms |
|---|---|
| size | bytes, or a unit: `67108864`, `64MiB`, `64MB` |
| duration | a unit (`500ms`, `30s`, `12h`, `7d`), or that in the option's name, or seconds |
| address | `HOST:PORT`, `[::1]:9092`, `PLAINTEXT://HOST:PORT` |
| list | a repeated option; in a variable, values with spaces between them; in TOML, an array |
| path | relative to the working directory; `~` is the home folder |

| option | default | meaning |
|---|---|---|
"""


def page() -> str:
    """Return the settings page as Markdown."""
    return _BEFORE + "".join(_row(setting) for setting in SERVE_SETTINGS)


def _row(setting: Setting) -> str:
    names = ", ".join(f"`{name}`" for name in [*setting.opts, *setting.secondary_opts])
    cells = [names, _default(setting), setting.help]
    return f"| {' | '.join(str(cell) for cell in cells)} |\n"


def _default(setting: Setting) -> str:
    value = setting.default
    if value in (None, ()):
        return "none"
    text = f"`{str(value).lower() if isinstance(value, bool) else value}`"
    return f"{text}, {setting.show_default}" if isinstance(setting.show_default, str) else text
