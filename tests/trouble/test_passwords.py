"""No command or address that a search writes has a password, and each command stays usable."""

import shlex
import subprocess

import pytest

from tests.support.trouble.remedies import shell_words
from tidings.cli.applications.trouble.transcript import LINE_CHARS_MAX, Transcript
from tidings.trouble.passwords import masked, shell_line
from tidings.trouble.report.page import render_report

ADDRESSES = [
    "postgres://shop:{}@localhost/shop?sslmode=disable&x=1",
    "redis://:{}@[::1]:6379/0",
    "jdbc:postgresql://localhost:5432/shop?user=shop&password={}&ssl=false",
    "host=localhost password={} dbname=shop",
    "password='{}' host=localhost dbname=shop",
    "host = localhost password= {} dbname =shop",
    "redis://{}@localhost",
    "shop:{}@tcp(localhost:3306)/shop",
    "shop:{}@/shop",
    "Server=localhost;Pwd={};Database=shop",
    'Server=localhost;Password="{}";Database=shop',
]

COMMANDS = [
    *(["--database", f"URL={address}"] for address in ADDRESSES),
    ["--setup", "export PGPASSWORD={}; psql -c 'select 1'"],
    ["--check=mysql -u shop -p{} shop"],
    ["--setup", "redis-cli -a {} flushall"],
    ["--input-command", "curl -u ada:{} localhost:8080"],
    ["env", "DB_PASS={}", "./billing", ""],
    ["java", "-Dspring.datasource.password={}"],
    ["./billing", "--db-password", "{}", "--fast"],
]


@pytest.mark.parametrize(
    "password", ["plum-4711", "4711@plum", "$plum%2F4711", "4711,plum", "4711?plum", "${plum4711"]
)
@pytest.mark.parametrize("command", COMMANDS, ids=" ".join)
def test_password_is_masked_and_the_line_needs_a_variable(command, password, monkeypatch) -> None:
    monkeypatch.delenv("TROUBLE_PASSWORD", raising=False)
    words = [word.format(password) for word in command]
    line = shell_line(words)
    for text in (line, masked(" ".join(words))):
        assert "plum" not in text
        assert "4711" not in text
    assert masked(line) == line
    with pytest.raises(subprocess.CalledProcessError):
        shell_words(line)
    monkeypatch.setenv("TROUBLE_PASSWORD", password)
    assert shell_words(line) == words


@pytest.mark.parametrize("value", [r"plum\ 4711", r"'plum\' 4711'"])
def test_libpq_password_with_an_escape_is_masked(value: str) -> None:
    assert (
        masked(f"host=db password={value} port=1").replace("'", "") == "host=db password=… port=1"
    )


@pytest.mark.parametrize("address", ADDRESSES)
def test_line_uses_the_variable_that_has_the_address(address: str, monkeypatch) -> None:
    for name in ("A_URL", "URL", "Z_URL"):
        monkeypatch.setenv(name, address.format("plum"))
    assert shell_line(["--database", f"URL={address.format('plum')}"]) == '--database URL="$URL"'


@pytest.mark.parametrize("password", ["plum tart", "plum'tart", "plum/tart"])
def test_line_keeps_an_address_that_differs_from_its_variable(password, monkeypatch) -> None:
    monkeypatch.setenv("URL", f"postgres://shop:{password}@production/shop")
    monkeypatch.setenv("DB_PASSWORD", password)
    words = [f"URL=postgres://shop:{password}@localhost/shop"]
    assert shell_line(words) == 'URL=postgres://shop:"$DB_PASSWORD"@localhost/shop'
    assert shell_line(["./billing", "-w", password]) == './billing -w "$DB_PASSWORD"'


@pytest.mark.parametrize(
    "word",
    [
        "postgres://shop@localhost:5432/shop",
        "curl http://localhost:8080/users/ada@example.org",
        "curl http://localhost:$PORT -d ada@example.org",
        "curl http://localhost:8080?mail=ada@example.org",
        "mongodb://first:27017,second:27017/shop?appName=billing@test",
        'PGPASSWORD="$DB_PASSWORD" psql -p5432',
        "PGPASSWORD=${SECRET} MYSQL_PWD=$(cat secret) ./migrate",
        "PGPASSWORD= psql",
        "psql --no-password shop",
        "mysql://localhost/shop -port",
        "--database=DB_HOST,DB_PORT,DB_PASSWORD=postgres://localhost/shop",
    ],
)
def test_text_without_a_password_is_unchanged(word: str) -> None:
    assert (masked(word), shell_line([word])) == (word, shlex.quote(word))


def test_messages_and_the_summary_of_a_report_are_masked(tmp_path, capsys) -> None:
    text, transcript = "cannot use host=db password=plum", Transcript(tmp_path)
    transcript.say(text)
    transcript.warn(text)
    for written in (*capsys.readouterr(), render_report([], [], text)):
        assert ("password=…" in written, "plum" in written) == (True, False)


def test_long_evidence_is_shortened_only_on_the_terminal(tmp_path, capsys) -> None:
    row, transcript = "x" * 1300, Transcript(tmp_path)
    lines = [f"  lost: {row} (offset 3)", f"  tidings trouble -- {row}", f"add: --ignore {row}"]
    transcript.say_briefly("\n".join(lines))
    evidence, *others = capsys.readouterr().out.splitlines()
    assert (len(evidence), evidence[-10:], others) == (LINE_CHARS_MAX, "(offset 3)", lines[1:])
    assert transcript.path.read_text().splitlines() == lines
