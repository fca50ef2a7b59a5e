"""Hypothesis strategies for JSON schemas, and for values that are likely to match them."""

from hypothesis import strategies as st

NAMES = ["a", "b", "x1"]
PATTERNS = ["^x", "1$"]

scalars = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-3, 3),
    st.sampled_from([0.5, 2.5]),
    st.sampled_from(["", "a", "ab", "x1"]),
)
values = st.recursive(
    scalars,
    lambda inner: st.one_of(
        st.lists(inner, max_size=3),
        st.dictionaries(st.sampled_from([*NAMES, "c"]), inner, max_size=3),
    ),
    max_leaves=6,
)
types = st.sampled_from(["null", "boolean", "integer", "number", "string", "array", "object"])


def _keywords(inner):
    """Return a strategy for one schema keyword, or a group of related ones."""
    properties = st.dictionaries(st.sampled_from(NAMES), inner, min_size=1, max_size=2)
    return st.one_of(
        st.fixed_dictionaries(
            {"type": types | st.lists(types, min_size=1, max_size=3, unique=True)}
        ),
        st.fixed_dictionaries({"enum": st.lists(scalars, min_size=1, max_size=3)}),
        st.fixed_dictionaries({"const": scalars}),
        st.fixed_dictionaries({"minimum": st.integers(-2, 2)}),
        st.fixed_dictionaries({"exclusiveMaximum": st.integers(-2, 3)}),
        st.fixed_dictionaries({"multipleOf": st.sampled_from([1, 2, 0.5])}),
        st.fixed_dictionaries({"minLength": st.integers(0, 2)}),
        st.fixed_dictionaries({"maxLength": st.integers(0, 2)}),
        st.fixed_dictionaries({"pattern": st.sampled_from(PATTERNS)}),
        st.fixed_dictionaries({"properties": properties}),
        st.fixed_dictionaries({"properties": properties, "additionalProperties": inner}),
        st.fixed_dictionaries(
            {
                "patternProperties": st.dictionaries(
                    st.sampled_from(PATTERNS), inner, min_size=1, max_size=2
                )
            }
        ),
        st.fixed_dictionaries({"additionalProperties": inner}),
        st.fixed_dictionaries(
            {"required": st.lists(st.sampled_from(NAMES), min_size=1, max_size=2, unique=True)}
        ),
        st.fixed_dictionaries({"minProperties": st.integers(0, 2)}),
        st.fixed_dictionaries({"maxProperties": st.integers(0, 2)}),
        st.fixed_dictionaries({"propertyNames": inner}),
        st.fixed_dictionaries(
            {
                "dependencies": st.dictionaries(
                    st.sampled_from(NAMES),
                    inner | st.lists(st.sampled_from(NAMES), max_size=2, unique=True),
                    min_size=1,
                    max_size=1,
                )
            }
        ),
        st.fixed_dictionaries({"items": inner | st.lists(inner, min_size=1, max_size=2)}),
        st.fixed_dictionaries(
            {"items": st.lists(inner, min_size=1, max_size=2), "additionalItems": inner}
        ),
        st.fixed_dictionaries({"minItems": st.integers(0, 2)}),
        st.fixed_dictionaries({"maxItems": st.integers(0, 2)}),
        st.fixed_dictionaries({"uniqueItems": st.booleans()}),
        st.fixed_dictionaries({"contains": inner}),
        st.fixed_dictionaries({"allOf": st.lists(inner, min_size=1, max_size=2)}),
        st.fixed_dictionaries({"anyOf": st.lists(inner, min_size=1, max_size=2)}),
        st.fixed_dictionaries({"oneOf": st.lists(inner, min_size=1, max_size=2)}),
        st.fixed_dictionaries({"not": inner}),
        st.fixed_dictionaries({"if": inner, "then": inner, "else": inner}),
        st.just({"$ref": "#/definitions/D"}),
    )


def _merged(parts):
    return {key: value for part in parts for key, value in part.items()}


subschemas = st.recursive(
    st.booleans() | st.fixed_dictionaries({"type": types}),
    lambda inner: st.lists(_keywords(inner), min_size=1, max_size=3).map(_merged),
    max_leaves=5,
)


@st.composite
def schemas(draw):
    """Draw a schema, which may be recursive."""
    root = draw(subschemas)
    inner = draw(subschemas)
    if isinstance(inner, dict) and "$ref" in inner:
        inner = True
    return {**(root if isinstance(root, dict) else {"allOf": [root]}), "definitions": {"D": inner}}


MAPS = ("properties", "patternProperties", "definitions", "dependencies")
LISTS = ("allOf", "anyOf", "oneOf", "items")
SCHEMAS = ("additionalProperties", "additionalItems", "propertyNames", "items", "contains", "not")


@st.composite
def changed(draw, schema, is_root=True):
    """Draw a slightly modified schema, which is often compatible with the original."""
    kind = draw(st.integers(0, 7))
    if kind == 0 and not is_root:
        return draw(subschemas)
    if kind == 1 and not is_root:
        return {"anyOf": draw(st.permutations([schema, draw(subschemas)]))}
    if not isinstance(schema, dict):
        return schema
    if kind == 2 and len(schema) > 1:
        removed = draw(st.sampled_from(sorted(schema.keys() - {"definitions"})))
        return {key: value for key, value in schema.items() if key != removed}
    return {key: draw(_changed_keyword(key, value)) for key, value in schema.items()}


@st.composite
def _changed_keyword(draw, key, value):
    if key in MAPS and isinstance(value, dict):
        return {
            name: subschema
            if isinstance(subschema, list)
            else draw(changed(subschema, is_root=False))
            for name, subschema in value.items()
        }
    if key in LISTS and isinstance(value, list):
        extra = draw(st.lists(subschemas, max_size=1)) if key == "anyOf" else []
        return [draw(changed(subschema, is_root=False)) for subschema in value] + extra
    if key in SCHEMAS:
        return draw(changed(value, is_root=False))
    if key in ("enum", "type", "required") and isinstance(value, list) and len(value) > 1:
        return draw(st.sampled_from([value, value[1:], value[:1]]))
    if isinstance(value, int) and not isinstance(value, bool) and key != "const":
        return max(value + draw(st.integers(-1, 1)), 1 if key == "multipleOf" else 0)
    return value
