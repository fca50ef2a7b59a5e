"""No command or address that a search writes has a password, and each command stays usable."""

import gzip
import json
import re
import shlex
import subprocess
from base64 import b64decode
from collections import deque
from pathlib import Path
from urllib.parse import quote_plus

import pytest
from click.testing import CliRunner

from tests.support.trouble.remedies import shell_words
from tidings.cli import main
from tidings.cli.applications.trouble.transcript import LINE_CHARS_MAX, Transcript
from tidings.cli.output import masking
from tidings.trouble.history import Event, What
from tidings.trouble.passwords import masked, remember, shell_line, values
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
    ["./billing", "--api-key={}", "https://shop:{}@api:8443/v1"],
    ["./billing", "--dsn", "postgres://shop:{}@localhost", "{}"],
    ["--input-command", "curl -H 'Authorization: Bearer {}' localhost:8080"],
]


@pytest.fixture(autouse=True)
def nothing_remembered(monkeypatch) -> None:
    monkeypatch.setattr(values, "_sources", deque())


@pytest.mark.parametrize(
    "password",
    ["plum-4711", "4711@plum", "$plum%2F4711", "4711,plum", "4711?plum", "${plum4711", "4711/plum"],
)
@pytest.mark.parametrize("command", COMMANDS, ids=" ".join)
def test_password_is_masked_and_the_line_needs_a_variable(command, password, monkeypatch) -> None:
    monkeypatch.delenv("TROUBLE_PASSWORD", raising=False)
    words = [word.format(password) for word in command]
    line = shell_line(words)
    remember(words)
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
        "postgres://db:5432/shop?user=ada@example.org",
        "curl http://api:8080/users/ada@example.org",
        "curl http://localhost:8080/users/ada@example.org/orders",
        "--database=DB_HOST,DB_PORT,DB_PASSWORD=postgres://localhost/shop",
    ],
)
def test_text_without_a_password_is_unchanged(word: str) -> None:
    assert (masked(word), shell_line([word])) == (word, shlex.quote(word))


PASSWORD = "plum@4711/t\\art&x:'y é"


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("DB_PASSWORD", PASSWORD),
        ("DB_PASSWORD_READER", PASSWORD),
        ("STRIPE_API_KEY", PASSWORD),
        ("AUTH_TOKEN", PASSWORD),
        ("DATABASE_URL", f"postgres://shop:{quote_plus(PASSWORD).replace('+', '%20')}@db/shop"),
    ],
)
@pytest.mark.parametrize("spelling", [str, repr, json.dumps, quote_plus, shlex.quote])
def test_secret_of_a_variable_is_masked_anywhere(monkeypatch, name, value, spelling) -> None:
    monkeypatch.setenv(name, value)
    assert re.fullmatch(
        """login ["']?…["']? failed""", masked(f"login {spelling(PASSWORD)} failed")
    )


def test_unescaped_password_in_a_url_is_masked_as_a_whole() -> None:
    assert masked("mysql://shop:pl@um/47@11@db:3306/shop") == "mysql://shop:…@db:3306/shop"


def test_part_of_a_secret_is_masked_where_a_line_was_cut(monkeypatch) -> None:
    monkeypatch.setenv("DB_PASSWORD", "production-4711-plum-tart")
    text = "a production-4711\n4711-plum-tart b, in production mode"
    assert masked(text) == "a …\n… b, in production mode"


@pytest.mark.parametrize("password", ["shop", "postgres", "billing", "invoices", "123456"])
def test_common_password_is_masked_only_in_its_position(monkeypatch, password: str) -> None:
    monkeypatch.setenv("DB_PASSWORD", password)
    remember([f"--database=URL=postgres://billing:{password}@db/shop", "--sink", "invoices"])
    text = "{0} lost a record at postgres://billing:{1}@db, with 'password': '{1}'"
    assert masked(text.format(password, password)) == text.format(password, "…")


@pytest.mark.parametrize("name", ["PWD", "DB_PASSWORD_FILE", "TOKEN_URL", "PASSWORD_RESET_TOPIC"])
def test_variable_that_only_describes_a_secret_is_not_masked(monkeypatch, name: str) -> None:
    monkeypatch.setenv(name, "/run/plum-4711")
    assert masked("see /run/plum-4711") == "see /run/plum-4711"


def test_line_refers_to_the_variable_of_a_bare_argument(monkeypatch) -> None:
    monkeypatch.setenv("DB_PASSWORD", PASSWORD)
    line = shell_line(words := ["./billing", "shop", PASSWORD, f"--login=shop/{PASSWORD}"])
    assert line == './billing shop "$DB_PASSWORD" --login=shop/"$DB_PASSWORD"'
    assert (masked(line), shell_words(line)) == (line, words)


@pytest.mark.parametrize(
    "words", [["env", "A=1", "DB_PASS=plum 4711", "./billing"], ["./billing", "--token=plum 4711"]]
)
def test_line_masks_all_of_a_value_with_a_space(monkeypatch, words) -> None:
    line = shell_line(words)
    monkeypatch.setenv("TROUBLE_PASSWORD", "plum 4711")
    assert ("4711" in line, shell_words(line)) == (False, words)


def test_timeline_of_a_report_has_no_known_secret(monkeypatch) -> None:
    monkeypatch.setenv("DB_PASSWORD", "plum-4711")
    page = render_report([Event(at=0, what=What.TROUBLE, words="login with plum-4711")], [])
    events = gzip.decompress(b64decode(re.findall('id="packed-events">([^<]*)', page)[0])).decode()
    assert ("login with …" in events, "plum" in events + page) == (True, False)


@pytest.mark.real
@pytest.mark.parametrize(
    "words",
    [
        ["--database=URL=postgres://shop:47/plum-4711@localhost:1/shop", "true"],
        ["--runs=plum-4711", "true", "--password", "plum-4711"],
        ["--setup=echo plum-4711 is wrong; false", "true", "--password", "plum-4711"],
        ["sh", "-c", 'echo "ERROR login $2"; false', "sh", "--password", "plum-4711"],
        ["--procfile=Procfile"],
    ],
    ids=["address", "usage", "setup", "log", "procfile"],
)
def test_search_masks_the_secrets_of_its_commands(monkeypatch, tmp_path, words) -> None:
    monkeypatch.chdir(tmp_path)
    Path("orders").write_text("1\n")
    Path("Procfile").write_text("billing: PGPASSWORD=plum-4711 sh -c 'echo $PGPASSWORD; false'")
    options = "--input=orders=orders", "--output=runs", "--junit=runs/ci.xml"
    result = CliRunner().invoke(main, ["trouble", *options, *words])
    saved = [Path("runs", name) for name in ("search.log", "ci.xml", "report.html")]
    assert re.search("…|%2F", result.output), result.output
    for text in (result.output, *(path.read_text() for path in saved if path.exists())):
        assert "plum" not in text


def test_messages_and_the_summary_of_a_report_are_masked(tmp_path, capsys) -> None:
    text, transcript = "cannot use host=db password=plum", Transcript(tmp_path)
    with masking(masked):
        transcript.say(text)
        transcript.warn(text)
    for written in (*capsys.readouterr(), transcript.path.read_text(), render_report([], [], text)):
        assert ("password=…" in written, "plum" in written) == (True, False)


def test_long_evidence_is_shortened_only_on_the_terminal(tmp_path, capsys) -> None:
    row, transcript = "x" * 1300, Transcript(tmp_path)
    lines = [f"  lost: {row} (offset 3)", f"  tidings trouble -- {row}", f"add: --ignore {row}"]
    transcript.say_briefly("\n".join(lines))
    evidence, *others = capsys.readouterr().out.splitlines()
    assert (len(evidence), evidence[-10:], others) == (LINE_CHARS_MAX, "(offset 3)", lines[1:])
    assert transcript.path.read_text().splitlines() == lines
