"""The baseline with half of the requests keeps the requests that others depend on."""

from pathlib import Path

import pytest

from tidings.trouble.http_input.dependencies import second_half
from tidings.trouble.http_input.variables import read_requests


def post(path: str, body: str = "") -> str:
    return f"curl -X POST localhost:1{path} -d '{body}'\n"


NAMES = ("ann", "bob", "eve", "joe")

ORDERS = [post("/orders", f'{{"name": "{name}"}}') for name in NAMES]


@pytest.mark.parametrize(
    ("lines", "kept"),
    [
        pytest.param(ORDERS, {2, 3}, id="independent"),
        pytest.param([post("/accounts"), post("/accounts"), *ORDERS], {0, 1, 4, 5}, id="set-up"),
        pytest.param([*ORDERS, post("/orders/ann/pay")], {0, 2, 3, 4}, id="named in a path"),
        pytest.param([*ORDERS, post("/pay", '{"for": "bob"}')], {1, 2, 3, 4}, id="named in a body"),
        pytest.param([*ORDERS, post("/orders/1/pay")], {0, 1, 2, 3, 4}, id="generated id"),
        pytest.param(
            [
                line
                for order, name in zip(ORDERS, NAMES, strict=True)
                for line in (order, post(f"/orders/{name}/pay"))
            ],
            {4, 5, 6, 7},
            id="interleaved",
        ),
        pytest.param(
            ["# @name a\n", *ORDERS, post("/pay/{{a.response.body.id}}")],
            {0, 2, 3, 4},
            id="response",
        ),
    ],
)
def test_halved_input_keeps_prerequisite_requests(
    tmp_path: Path, lines: list[str], kept: set
) -> None:
    (file := tmp_path / "a.http").write_text("".join(lines))
    assert second_half(read_requests([file], print)) == kept
