"""Request files follow VS Code's REST Client, and their `curl` lines follow curl."""

import json
import re
import shutil
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests import ROOT
from tidings.errors import InvalidRequest
from tidings.trouble.http_input.responses import Response
from tidings.trouble.http_input.sender import target_of
from tidings.trouble.http_input.variables import completed, read_requests


@pytest.fixture(autouse=True)
def in_folder(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)


def requests_of(text: str, name: str = "a.http") -> list:
    Path(name).write_text(text)
    return read_requests([Path(name)], print)


class Witness(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"] or 0)).decode()
        headers = {name.lower(): value for name, value in self.headers.items()}
        self.server.seen = self.command, self.path, headers, body
        self.send_response(204)
        self.end_headers()

    do_POST = do_PUT = do_HEAD = do_GET  # noqa: N815


@pytest.mark.extended
@pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed")
@pytest.mark.parametrize(
    "line",
    [
        "curl URL/a",
        "curl -I URL",
        "curl -XPUT 'URL/a?b=1&c=2' -d a=1 --data b=2 # a comment",
        "curl -sSLX POST \\\n  --url URL/a \\\n  -H 'X-A:  b c' -u ada:p:w -b 'a=b' -A me -e you",
        'curl URL -H "Content-Type: text/plain" -d "{\\"a\\": \\"\\$1 \\n\\"}"',
        "curl URL -H 'Content-Type: application/json' -d '{\n  \"a\": \"$b | #c\"\n}'",
        "curl URL --data-raw 'it'\\''s' --data-raw @body -u key:",
        "curl URL -d @body",
        "curl URL --data-binary @body",
        "curl URL --json @body",
        "curl -G URL/a?x=1 --data-urlencode 'q=a&b é' --data-urlencode plain",
        "curl URL -d '' -H Content-Type:",
        r"""curl URL --data-raw $'{"name":"O\'Neil","note":"thanks\u0021\n\\"é\303\251\x41\q"}'""",
        "curl URL -H $'X-A: b\\'s' -H 'X-Empty;' -b a=1 -b b=2 --data-raw a$'\\t\n$b'c",
        r"curl 'URL/a\[1\]?ids\[0\]=\{b\}&c[]=|^'",
        r"curl --globoff 'URL/a?ids[0]={b}&c=\['",
        "curl URL/a/./b/../c#d",
    ],
)
def test_curl_line_gives_the_request_that_curl_sends(line: str) -> None:
    Path("body").write_text('{"a":\n 1}\n')
    with HTTPServer(("127.0.0.1", 0), Witness) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        line = line.replace("URL", f"127.0.0.1:{server.server_port}")
        command = line.replace("curl", "curl -q --noproxy '*'", 1)
        subprocess.run(["bash", "-c", command], check=True, capture_output=True)
    method, target, headers, body = server.seen
    (request,) = requests_of(line)
    url = urlsplit(request.url)
    assert (request.method, request.body) == (method, body)
    # Versions of curl differ in how they encode a space, and in the case of hexadecimal digits.
    assert target_of(request).lower() == target.replace("%20", "+").lower()
    automatic = {"host": url.netloc, "content-length": str(len(body.encode())), "accept": "*/*"}
    assert {name.lower(): value for name, value in request.headers} == {
        name: value
        for name, value in headers.items()
        if automatic.get(name) != value and not value.startswith("curl/")
    }


def test_curl_lines_of_the_reference_need_no_separator() -> None:
    page = (ROOT / "docs/reference/request-files.md").read_text()
    requests = requests_of(re.search(r"(?s)```text\n(curl.*?)```", page)[1])
    assert [(r.place[-6:], r.method, json.loads(r.body)["item"]) for r in requests] == [
        ("line 1", "POST", "apples"),
        ("line 4", "POST", "pears"),
    ]


def test_curl_line_takes_variables_and_earlier_responses() -> None:
    _, second = requests_of(
        "@s = localhost:1\n# @name a\n$ curl {{s}}\n\n"
        'curl {{s}}/{{a.response.body.$.id}}?n={{$randomInt 4 5}}\n  -d "{{$randomInt 7 8}}"'
    )
    second = completed(second, {0: Response(200, {}, '{"id": 3}')})
    assert (second.url, second.body) == ("http://localhost:1/3?n=4", "7")


@pytest.mark.parametrize(
    ("rest", "error"),
    [
        ("-F a=b", "option -F is not supported"),
        ("-so ran", "option -o is not supported"),
        ("--proxy localhost:2", "option --proxy is not supported"),
        ("| touch ran", r"remove \|"),
        ("; touch ran", "remove ;"),
        ("&& touch ran", "remove &&"),
        ("> ran", "remove >"),
        ('-d "$(touch ran)"', r"\$\( would not be expanded"),
        ("-d `touch ran`", "` would not be expanded"),
        ('-H "A: $TOKEN"', r"\$TOKEN would not be expanded"),
        (r"-d $'\xff'", "valid UTF-8"),
        (r"-d $'a\0'", "null character"),
        (r"-d $'\cA'", "escape .c is not supported"),
        ("-d $'a", "unclosed quote"),
        ("-d 'a", "unclosed quote"),
        ("-d", "needs a value"),
        ("-d @-", "standard input"),
        ("-d @missing", "cannot read missing"),
        ("-b jar", "files are not supported"),
        ("-u ada", "USER:PASSWORD"),
        ("localhost:2", "exactly one URL"),
    ],
)
def test_unsupported_curl_feature_is_named_in_the_error(rest: str, error: str) -> None:
    with pytest.raises(InvalidRequest, match=f"a.http, line 2: .*{error}"):
        requests_of(f"\ncurl localhost:1 {rest}")
    assert not Path("ran").exists()


def test_non_glob_brackets_are_percent_encoded() -> None:
    (request,) = requests_of("curl 'localhost:1/a?filter[name]=1&ids[0]=2'")
    assert request.url.endswith("/a?filter%5Bname%5D=1&ids%5B0%5D=2")


@pytest.mark.parametrize("url", ["localhost:1/orders/[1-3]", "localhost:1/{a,b}"])
def test_url_that_curl_would_expand_is_refused(url: str) -> None:
    with pytest.raises(InvalidRequest, match="or add --globoff"):
        requests_of(f"curl '{url}'")


@pytest.mark.parametrize(
    ("media_type", "text", "body"),
    [
        ("application/x-www-form-urlencoded", "a=1\n# &b=2\n// x\n&c=3", "a=1&c=3"),
        ("multipart/form-data; boundary=b", "--b\n# a remark\n\n1\n--b--", "--b\r\n\r\n1\r\n--b--"),
        ("application/x-ndjson", '{"a": 1}\n# x\n{"a": 2}\n\n', '{"a": 1}\n{"a": 2}\n'),
        ("text/markdown", "# Title\ntext", "# Title\ntext"),
    ],
)
def test_body_follows_its_media_type(media_type: str, text: str, body: str) -> None:
    assert requests_of(f"POST localhost:1\nContent-Type: {media_type}\n\n{text}")[0].body == body


def test_graphql_document_is_sent_as_json_with_its_variables() -> None:
    _, request = requests_of(
        "# @name a\nGET localhost:1\n###\nPOST localhost:1\nX-REQUEST-TYPE: GraphQL\n\n"
        'query Order($n: Int) {\n  # a remark\n  order(id: "é{{a.response.body["id"]}}") { id }\n}'
        '\n\n{"n": {{a.response.body.id}} }'
    )
    assert request.headers == [("Content-Type", "application/json")]
    assert json.loads(completed(request, {0: Response(200, {}, '{"id": 3}')}).body) == {
        "query": 'query Order($n: Int) {\n  order(id: "é3") { id }\n}',
        "operationName": "Order",
        "variables": {"n": 3},
    }
    with pytest.raises(InvalidRequest, match="line 1: only GraphQL variables in JSON"):
        requests_of("POST localhost:1\nX-Request-Type: GraphQL\n\n{ a }\n\n{ b }")


def test_variable_has_one_value_within_a_request() -> None:
    request = "POST localhost:1/{{id}}\n\n{{id}} {{alias}} {{$guid}} {{$guid}} {{%text}}\n"
    requests = requests_of(
        f"@id = {{{{$guid}}}}\n@alias = {{{{id}}}}\n@text = a&b\n{request}###\n{request}"
    )
    first, second = ([entry.url.rpartition("/")[2], *entry.body.split()] for entry in requests)
    assert first[0] == first[1] == first[2] != second[0]
    assert (len(set(first[2:5])), first[5]) == (3, "a%26b")


def test_exponential_variable_expansion_is_refused() -> None:
    lines = [f"@v{n + 1} = {f'{{{{v{n}}}}}' * 100}" for n in range(10)]
    with pytest.raises(InvalidRequest, match="too many"):
        requests_of("\n".join(("@v0 = x", *lines, "POST localhost:1\n\n{{v10}}")))


def test_dotenv_understands_comments_quotes_and_export() -> None:
    Path(".env").write_text("A=old\nexport A=1 # a comment\nB='x # ${A}'\n")
    Path("api").mkdir()
    (request,) = requests_of("POST localhost:1\n\n{{$dotenv A}}|{{$dotenv B}}", "api/a.http")
    assert request.body == "1|x # ${A}"
