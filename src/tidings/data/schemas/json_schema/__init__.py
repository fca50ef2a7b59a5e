"""The JSON Schema format. `schema` is its entry point.

- `loader` parses schemas into `parts`, using `classic` for early drafts and `modern` for later
  ones. Both share `reader` and `java_patterns`.
- `rules` compares schemas as other registries do.
- `containment` proves that every old value is still valid, using `node` and `equality`.
- `patterns` matches regular expressions.
"""
