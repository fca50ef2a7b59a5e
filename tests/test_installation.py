"""Installation: missing wheels, missing extras and the package description."""

import re
import runpy
import shlex
import subprocess
import sys
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from tests import ROOT
from tests.support.servers.brokers import free_port
from tidings.cli import main
from tidings.system import extras

INSTALLER = runpy.run_path(str(ROOT / "requirements" / "install.py"))
PINS = INSTALLER["read_pins"]((ROOT / "requirements" / "tables.lock").read_text())

WITHOUT_REGISTRY = """
import sys
sys.modules["jsonschema"] = None
from tidings.cli import main
main(["run", sys.executable, "-m", "tidings", "schemas", "list"])
"""


def install(without_wheel, *, needs_all=False):
    """Return the packages of the final attempt, and those that it builds from source."""
    calls = []

    def attempt(pins, from_source):
        calls.append(({pin.name for pin in pins}, list(from_source)))
        is_missing = without_wheel in calls[-1][0] and without_wheel not in from_source
        return without_wheel if is_missing else None

    INSTALLER["install"](PINS, needs_all=needs_all, attempt=attempt)
    return calls[-1]


@pytest.mark.parametrize(
    ("package", "left_out", "unavailable"),
    [
        ("duckdb", {"duckdb"}, "the 'sql' extra."),
        ("pydantic-core", {"pydantic-core", "pydantic", "pyiceberg"}, "the 'tables' extra."),
        ("grpcio", {"grpcio", "grpcio-tools"}, "the 'etcd' extra, the 'registry' extra."),
    ],
)
def test_optional_package_without_wheel_is_skipped(capsys, package, left_out, unavailable):
    installed, built = install(package)
    assert ({pin.name for pin in PINS} - installed, built) == (left_out, [])
    assert f"unavailable: {unavailable}" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("package", "needs_all"), [("apsw", False), ("h11", False), ("duckdb", True)]
)
def test_required_package_without_a_wheel_is_built_with_a_notice(capsys, package, needs_all):
    assert install(package, needs_all=needs_all) == ({pin.name for pin in PINS}, [package])
    assert "Building it from source" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("tool", "command"),
    [
        ("pip", [sys.executable, "-m", "pip", "install"]),
        ("uv", ["uv", "pip", "install", "--python", sys.executable]),
        ("pipx", ["pipx", "inject", "tidings"]),
    ],
)
def test_install_hint_for_extra_matches_installer(tmp_path, monkeypatch, tool, command):
    (tmp_path / "tidings").mkdir()
    if tool == "pipx":
        (tmp_path / "tidings" / "pipx_metadata.json").touch()
    monkeypatch.setattr(sys, "prefix", str(tmp_path / "tidings"))
    monkeypatch.setattr(extras, "find_spec", lambda _: None if tool == "uv" else object())
    *words, requirement = shlex.split(extras.POSTGRES.missing_message("It").partition(": ")[2])
    assert (words, re.split("[<>]", requirement)[0]) == (command, "asyncpg")


@pytest.mark.parametrize(
    ("package", "version", "is_outdated"),
    [("duckdb", "1.5.0", True), ("pyarrow", "9.0.0", True), ("pyarrow", "100.0.0", False)],
)
def test_outdated_package_of_an_application_is_refused(tmp_path, package, version, is_outdated):
    folder = tmp_path / f"{package}-{version}.dist-info"
    folder.mkdir()
    (folder / "METADATA").write_text(f"Name: {package}\nVersion: {version}\n")
    command = [sys.executable, "-m", "tidings", "sql", "--broker=127.0.0.1:1", "--to=a.txt"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    refusal = rf"requires {package} .* installed {version} .* Upgrade it with: .* '{package}\S*>="
    assert re.search(refusal if is_outdated else "must end in .csv", result.stderr)


@pytest.mark.parametrize("source_url", ["", "https://code.example/tidings/blob/v1"])
def test_package_description_has_no_relative_links(monkeypatch, source_url):
    pytest.importorskip("hatchling")
    monkeypatch.setenv("TIDINGS_SOURCE_URL", source_url)
    metadata = {}
    runpy.run_path(str(ROOT / "hatch_build.py"))["ReadmeHook"](str(ROOT), {}).update(metadata)
    text = metadata["readme"]["text"]
    assert all(link.startswith("http") for link in re.findall(r"\]\((.*?)\)", text))
    assert "ten-minute tutorial" in text
    assert (f"]({source_url}/docs/guides/tutorial.md)" in text) == bool(source_url)


@pytest.mark.parametrize("compiler", ["false", "true", "no-such-compiler"])
def test_build_falls_back_to_python_if_the_compiler_builds_nothing(monkeypatch, compiler):
    pytest.importorskip("hatchling")
    monkeypatch.setenv("CC", compiler)
    monkeypatch.delenv("TIDINGS_EXTENSIONS", raising=False)
    warnings, build_data = [], {"force_include": {}}
    app = SimpleNamespace(display_warning=warnings.append)
    hook = runpy.run_path(str(ROOT / "hatch_build.py"))["CompileHook"]
    started = hook(str(ROOT), {}, None, None, "", "wheel", app)
    started.initialize("standard", build_data)
    started._folder.cleanup()
    assert build_data == {"force_include": {}}
    assert compiler in warnings[0]


@pytest.mark.extended
@pytest.mark.real
def test_run_tells_registry_clients_about_the_missing_extra():
    command = [sys.executable, "-c", WITHOUT_REGISTRY]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 1
    assert re.search("requires the 'registry' extra. Install it with: .*jsonschema", result.stderr)


def test_schemas_command_names_the_missing_extra_if_no_registry_listens(monkeypatch):
    monkeypatch.setattr(extras, "find_spec", lambda _: None)
    url = f"http://127.0.0.1:{free_port()}"
    result = CliRunner().invoke(main, ["schemas", "list", "--schema-registry", url])
    assert result.exit_code == 1
    assert re.search("requires the 'registry' extra. Install it with: .*jsonschema", result.stderr)


@pytest.mark.parametrize(
    ("python", "processor", "remedy"),
    [
        ((3, 15), "arm64", "older Python"),
        ((3, 15), "x86_64", "source"),
        ((3, 11), "arm64", "source"),
    ],
)
def test_older_python_is_suggested_only_where_it_has_more_wheels(python, processor, remedy):
    assert remedy in INSTALLER["missing_wheel_remedy"](python, "darwin", processor)
