"""The syntax of the topic config `table.types`."""

import pytest

from tidings.errors import InvalidRequest
from tidings.inputs.type_hints import Hint, ItemStep, parse_hints


def test_hints_parse_nested_fields_lists_and_maps():
    text = 'value.items[].price: Decimal(10, 2), key."a.""b":long,value.stock:map<list<date>>,'
    assert parse_hints(text) == [
        Hint(("value", "items", ItemStep.LIST, "price"), "decimal", 10, 2),
        Hint(("key", 'a."b'), "long"),
        Hint(("value", "stock", ItemStep.MAP, ItemStep.LIST), "date"),
    ]
    assert parse_hints(" ") == []


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("total:double", "expected FIELD:TYPE"),
        ("value.total=double", "expected FIELD:TYPE"),
        ("value.total:real", "'real' is not a type. Use boolean"),
        ("value.total:decimal(39,2)", "precision must be from 1 to 38"),
        ("value.a:long,value.a:double", "value.a contradicts"),
        ("value.a:map,value.a.b:long", "value.a.b contradicts"),
        ("value.at:date(weeks)", "'weeks' is not a unit. Use one of: days"),
        ("value.a:connect", "'connect' is not a type"),
        ("value:long", "of a whole value must be"),
        ("value[].a:long", "of a whole value must be"),
        ("value" + ".a" * 40 + ":long", "nested more than 32"),
    ],
)
def test_invalid_hint_is_rejected_with_reason(text, reason):
    with pytest.raises(InvalidRequest, match=reason):
        parse_hints(text)
