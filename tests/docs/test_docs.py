"""The commands, names, settings and links in the docs match the code."""

import ast
import re
import shlex
import textwrap
import tomllib
from functools import cache
from pathlib import Path

import click
import pytest

import tidings.errors
from docs.generators import GENERATED_FILES
from tests import ROOT
from tests.support.cli.commands import all_commands, check_arguments
from tidings.challenge.node.designs import MODULES
from tidings.challenge.node.protocol import CODE_OF_ERROR
from tidings.cli.settings.resolution import settings_of
from tidings.errors import TidingsError

DOCUMENTS = sorted(
    [
        *ROOT.glob("*.md"),
        *ROOT.glob("docs/**/*.md"),
        *ROOT.glob("tests/challenge/checker/oracle/*.md"),
    ]
)
SOURCE = ROOT / "src" / "tidings"

_FENCE = re.compile(r"^( *)```(\w*)\n(.*?)^\1```", re.DOTALL | re.MULTILINE)
_LINK = re.compile(r"\]\(([^)\s]+)\)")
_TEST_NAME = re.compile(r"`(test_\w+)`")


def read_text(name: str) -> str:
    return (ROOT / name).read_text()


def code_blocks(document: Path, language: str) -> list[str]:
    """Return the document's fenced code blocks in the given language."""
    return [
        textwrap.dedent(body)
        for _, block_language, body in _FENCE.findall(document.read_text())
        if block_language == language
    ]


COMMANDS = [
    pytest.param(line, id=f"{document.name}: {line}")
    for document in DOCUMENTS
    for block in code_blocks(document, "sh")
    for line in block.replace("\\\n", "").splitlines()
    if line.strip()
]
PYTHON_BLOCKS = [
    pytest.param(block, id=f"{document.name}-{number}")
    for document in DOCUMENTS
    for number, block in enumerate(code_blocks(document, "python"))
]


def table_row(document: str, first_cell: str) -> list[str]:
    """Return the cells of the one table row that begins with `first_cell`."""
    rows = [
        line for line in read_text(document).splitlines() if line.startswith(f"| {first_cell} |")
    ]
    assert len(rows) == 1, f"{document} has {len(rows)} rows for {first_cell}"
    return [cell.strip() for cell in rows[0].strip("|").split("|")]


# Commands ---------------------------------------------------------------------------------------


def check_make(arguments: list[str]) -> None:
    rules = read_text("Makefile") + read_text("checks.mk")
    targets = re.findall(r"^([a-z-]+):", rules, re.MULTILINE)
    for argument in arguments:
        variable, is_assignment, value = argument.partition("=")
        if is_assignment:
            assert f"$({variable})" in rules
            if variable == "OPTIONS":
                command = "serve" if "run" in arguments else "challenge"
                check_arguments([command, *shlex.split(value)])
        else:
            assert argument in targets


def check_variable(name: str) -> None:
    settings = settings_of(all_commands()["serve"])
    assert name in [setting.variable for setting in settings]


def check_extras(requirement: str) -> None:
    """Check that the extras in a requirement such as `.[etcd,s3]` exist."""
    match = re.fullmatch(r"\.(?:\[(.+)\])?", requirement)
    assert match
    if match[1]:
        extras = tomllib.loads(read_text("pyproject.toml"))["project"]["optional-dependencies"]
        assert set(match[1].split(",")) <= set(extras)


def check_command(words: list[str]) -> None:  # noqa: C901 -- one case for each program
    match words:
        case ["tidings", "version" | "--version"]:
            pass  # test_help.py runs both
        case ["tidings", *arguments] if "|" in arguments:
            check_arguments(arguments[: arguments.index("|")])
            check_command(arguments[arguments.index("|") + 1 :])
        case ["tidings", *arguments, ">", _] | ["tidings", *arguments]:
            check_arguments(arguments)
        case ["make", *arguments]:
            check_make(arguments)
        case [".venv/bin/pytest", *arguments]:
            for argument in arguments:
                assert not argument.startswith("tests") or (ROOT / argument).exists()
        case ["python", "billing.py"] | ["pytest", "test_orders.py"]:
            pass  # test_tutorial.py runs it
        case ["python" | ".venv/bin/python", "-m", module, *_]:
            path = ROOT / module.replace(".", "/")
            assert path.with_suffix(".py").exists() or (path / "__main__.py").exists()
        case ["python" | ".venv/bin/python", script, *_]:
            assert (ROOT / script).exists()
        case ["echo" | "seq", _, "|", "tidings", *arguments] | [
            "seq",
            _,
            _,
            "|",
            "tidings",
            *arguments,
        ]:
            check_arguments(arguments)
        case [assignment, "tidings", *arguments] if assignment.startswith("TIDINGS_"):
            check_variable(assignment.partition("=")[0])
            check_arguments(arguments)
        case ["java", "-cp", _, file] | ["pytest", file] if file.startswith("examples/"):
            assert (ROOT / file).exists()
        case ["npm", "install"]:
            pass  # `make recipes` runs it
        case ["uvx", "--from", _, "tidings", *arguments]:
            check_arguments(arguments)
        case ["export" | "eval", *_]:
            pass
        case ["kcat" | "curl", *_] | ["echo", _, "|", "kcat", *_]:
            pass
        case ["./maelstrom", "test", *_] | [
            "etcdctl" | "kafka-configs" | "kafka-topics.sh" | "kafka-configs.sh",
            *_,
        ]:
            pass
        case ["docker", "build", "-f", file, *_]:
            assert (ROOT / file).exists()
        case ["docker", "compose", "up" | "exec", *_]:
            pass  # `make image` runs these.
        case ["kubectl", *_] | ["docker", "push", _]:
            pass  # These need a cluster and a registry; `make kubernetes` tests the manifests.
        case ["docker", "run", *rest]:
            check_arguments(rest[rest.index("tidings") + 1 :] or ["serve"])  # the image's default
        case ["psql" | "pg_dump" | "pg_restore", *_]:
            pass  # test_real_backups.py runs them
        case ["openssl" | "cat" | "printf" | "chmod", *_]:
            pass  # test_security_page.py runs them
        case ["python3", "-m", "venv", "venv", "&&", ".", "venv/bin/activate"]:
            pass
        case [".", "venv/bin/activate" | ".venv/bin/activate"]:
            pass
        case ["git", "clone" | "sparse-checkout", *_]:
            pass  # test_task_guides.py runs them
        case ["pip", "install", requirement] if " @ git+" in requirement:
            check_extras(requirement.partition(" @ ")[0].replace("tidings", "."))
        case ["pip", "install", requirement, *_] if requirement.startswith("."):
            check_extras(requirement)
        case [program, *_] if program.startswith(("bin/", "examples/")):
            assert (ROOT / program).exists()
        case _:
            pytest.fail(f"unknown command {words}: add a case to check_command")


@pytest.mark.parametrize("line", COMMANDS)
def test_documented_command_and_options_exist(line: str) -> None:
    check_command(shlex.split(line))
    for file in re.findall(r"(?<![\w./-])bin/[\w-]+", line):
        assert (ROOT / file).exists()
    for script in re.findall(r"\btidings-maelstrom[\w-]*", line):
        assert f"\n{script} = " in read_text("pyproject.toml")


@pytest.mark.parametrize(
    "line",
    [
        "tidings challange",
        "tidings challenge --latency-distribution uniform",
        "tidings challenge --design logbook",
        "tidings challenge --nemesis earthquake",
        "TIDINGS_SERVE_PROT=1 tidings serve",
        "make rum",
        'make run OPTIONS="--rates 3"',
        ".venv/bin/pytest tests/nowhere",
        "bin/tidings-maelstrom-logbook",
        "rm -rf build",
    ],
)
def test_command_check_rejects_invalid_command(line: str) -> None:
    with pytest.raises((KeyError, AssertionError, click.ClickException, pytest.fail.Exception)):
        check_command(shlex.split(line))


@pytest.mark.parametrize("source", PYTHON_BLOCKS)
def test_documented_python_example_runs(source, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    exec(compile(source, "document", "exec"), {"__name__": "document"})


def test_commands_and_python_examples_are_extracted() -> None:
    assert len(COMMANDS) > 20
    assert PYTHON_BLOCKS


# Names ------------------------------------------------------------------------------------------


@pytest.mark.parametrize("design", MODULES)
@pytest.mark.parametrize("document", ["docs/explanation/designs.md", "docs/stored-data.md"])
def test_every_design_is_documented(design: str, document: str) -> None:
    assert f"`{design}`" in read_text(document)


@pytest.mark.parametrize("command", [path for path in all_commands() if " " not in path])
def test_every_command_is_documented(command: str) -> None:
    assert f"`tidings {command}" in read_text("docs/reference/command-line.md")


def test_every_user_option_is_documented() -> None:
    """`tidings sim` is exempt: it is a developer tool, documented by `--help`."""
    pages = [*ROOT.glob("docs/reference/*.md"), *ROOT.glob("docs/guides/*.md")]
    documents = "".join(page.read_text() for page in [*pages, ROOT / "docs/explanation/cost.md"])
    for path, command in all_commands().items():
        for option in command.params:
            if isinstance(option, click.Option) and path != "sim":
                for name in (*option.opts, *option.secondary_opts):
                    assert f"`{name}" in documents, name


def anomaly_names() -> list[str]:
    """Return the anomaly names among the checker's string constants."""
    names: dict[str, None] = {}
    pattern = re.compile(
        r"(int-)?(nonmonotonic-)?(send|poll)(-skip)?|[a-z]+-(read|write|offsets)"
        r"|phantom|duplicate|unseen|G\d[a-z]?(-[a-z]+)?|(strong-)?PL-\d(-cycle-exists)?"
    )
    for module in ("polls", "sends", "records", "cycles", "verdict"):
        for node in ast.walk(
            ast.parse((SOURCE / "challenge" / "checker" / f"{module}.py").read_text())
        ):
            if (
                isinstance(node, ast.Constant)
                and isinstance(node.value, str)
                and pattern.fullmatch(node.value)
                and node.value not in ("send", "poll")
            ):
                names[node.value] = None
    for level in [name for name in names if re.fullmatch(r"(strong-)?PL-\d", name)]:
        del names[level]
        names[f"{level}-cycle-exists"] = None
    return sorted(names)


def test_every_anomaly_is_documented() -> None:
    names = anomaly_names()
    assert len(names) >= 20
    rows = re.findall(r"^\| (`.*?) \| \S", read_text("docs/reference/checker.md"), re.MULTILINE)
    documented = [name for row in rows for name in re.findall(r"`([^`]+)`", row)]
    assert sorted(documented) == names


def test_every_error_and_error_code_is_documented() -> None:
    errors = [
        error_class
        for error_class in vars(tidings.errors).values()
        if isinstance(error_class, type) and issubclass(error_class, TidingsError)
    ]
    for error_class in errors:
        if error_class is TidingsError:
            assert "`TidingsError`" in read_text("docs/explanation/guarantees.md")
            continue
        _, definite, _ = table_row("docs/explanation/guarantees.md", f"`{error_class.__name__}`")
        assert definite == ("yes" if error_class.definite else "no")
        code = CODE_OF_ERROR[error_class]
        name = f"{int(code)} {code.name.lower().replace('_', '-')}"
        assert f"`{error_class.__name__}`" in table_row("docs/explanation/designs.md", name)[1]


@pytest.mark.parametrize("path", GENERATED_FILES)
def test_generated_file_is_current(path):
    assert read_text(path) == GENERATED_FILES[path](), "run `make generated`"


def test_tests_named_in_docs_exist() -> None:
    tests = "\n".join(path.read_text() for path in sorted((ROOT / "tests").rglob("test_*.py")))
    for document in DOCUMENTS:
        for name in _TEST_NAME.findall(document.read_text()):
            if not name.endswith("_"):
                assert f"def {name}(" in tests, f"{document.name} names {name}"


# Files and links --------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "package", sorted(SOURCE.rglob("__init__.py")), ids=lambda path: str(path.parent.name)
)
def test_package_docstring_lists_its_modules(package: Path) -> None:
    """Package docstrings serve as the map of the source tree."""
    docstring = ast.get_docstring(ast.parse(package.read_text())) or ""
    for path in sorted(package.parent.iterdir()):
        is_module = path.suffix == ".py" or (path / "__init__.py").exists()
        if is_module and not path.name.startswith("_"):
            assert f"`{path.stem}`" in docstring, f"{package} does not mention {path.stem}"


USER_FILES = ("billing.py", "test_orders.py")
"""Files that the docs tell the reader to create."""


@cache
def checkout_paths() -> str:
    """Return the path of every file and folder, one per line."""
    folders = ("src", "tests", "benchmarks", "docs", "examples", "bin", "requirements", ".github")
    paths = [*ROOT.iterdir(), *(path for name in folders for path in (ROOT / name).rglob("*"))]
    return "".join(f"/{path.relative_to(ROOT).as_posix()}\n" for path in paths)


def missing_paths(text: str) -> list[str]:
    """Return the backquoted paths in `text` that do not exist.

    A path may omit its leading folders. If it contains a `<placeholder>`, only its folder must
    exist.
    """
    packages = [path.name for path in SOURCE.iterdir() if path.is_dir()]
    folders = ("src", "tests", "benchmarks", "docs", "examples", "bin", "requirements", *packages)
    return [
        path
        for path in re.findall(r"`([\w.<>/-]+)`", text)
        if path.endswith((".py", ".js", ".c")) or ("/" in path and path.split("/")[0] in folders)
        if path not in USER_FILES
        and f"/{re.sub(r'/[^/]*<.*', '', path).rstrip('/')}\n" not in checkout_paths()
    ]


def test_documented_paths_exist() -> None:
    missing = {document.name: missing_paths(document.read_text()) for document in DOCUMENTS}
    assert {name: paths for name, paths in missing.items() if paths} == {}


def test_pages_named_in_source_and_examples_exist() -> None:
    files = [*SOURCE.rglob("*.py"), *filter(Path.is_file, (ROOT / "examples").iterdir())]
    pages = {page for file in files for page in re.findall(r"docs/[\w/-]+\.md", file.read_text())}
    assert pages
    assert [page for page in pages if not (ROOT / page).exists()] == []


def test_path_check_reports_missing_paths() -> None:
    missing = ["src/tidings/console/<name>.js", "core/nowhere.py", "nowhere.js", "engine/nowhere/"]
    existing = ["src/tidings/stores/<name>.py", "core/state.py", "state.py", "engine/read/", "a/b"]
    assert missing_paths(" ".join(f"`{path}`" for path in missing + existing)) == missing


def anchors(document: Path) -> list[str]:
    """Return the anchors that GitHub generates for a document's headings."""
    headings = re.findall(r"^#+ (.*)$", document.read_text(), re.MULTILINE)
    return [
        re.sub(r"[^\w\- ]", "", heading).strip().lower().replace(" ", "-") for heading in headings
    ]


def test_relative_links_and_anchors_resolve() -> None:
    count = 0
    for document in DOCUMENTS:
        for link in _LINK.findall(document.read_text()):
            if link.startswith("http"):
                continue
            count += 1
            path, _, anchor = link.partition("#")
            target = (document.parent / path).resolve() if path else document
            assert target.exists(), f"{document.name} links to {link}"
            assert not anchor or anchor in anchors(target), f"{document.name} links to {link}"
    assert count > 20


@pytest.mark.parametrize("section", ["guides", "reference", "explanation", "decisions"])
def test_index_of_section_links_all_its_pages(section: str) -> None:
    pages = {path.name for path in (ROOT / "docs" / section).glob("*.md")} - {"README.md"}
    assert set(_LINK.findall(read_text(f"docs/{section}/README.md"))) == pages


def test_every_page_is_in_site_navigation() -> None:
    """`make docs` checks more, but is not part of the test suite."""
    lines = read_text("docs/index.md").splitlines()
    for path in sorted((ROOT / "docs").rglob("*.md")):
        name = path.relative_to(ROOT / "docs").with_suffix("").as_posix()
        assert name in [*lines, "index"] or name.startswith("decisions/"), f"index.md lacks {name}"
