"""Tells mypy which message type belongs to the name of a Kafka API, or of a field.

The types are in the generated files `messages.pyi` of `tidings.kafka` and `tidings.client`.
Annotations cannot select a type by a string, so this plugin does that in three places:

- `Api(key, "metadata", ..., handler)` needs a handler for the messages of that API.
- `ask("metadata", **values)` takes the fields of that API's request, and returns its response.
- `getattr(message, "name", default)` needs a field of that message, and returns the field's type.
  It is the only way to read a field that some versions lack.
"""

from collections.abc import Callable

from mypy.build import PRI_MED
from mypy.errorcodes import ARG_TYPE, ATTR_DEFINED
from mypy.expandtype import expand_type
from mypy.nodes import ARG_NAMED_OPT, MypyFile, TypeInfo
from mypy.plugin import (
    AttributeContext,
    FunctionContext,
    FunctionSigContext,
    MethodSigContext,
    Plugin,
)
from mypy.typeops import make_simplified_union, try_getting_str_literals_from_type
from mypy.types import (
    CallableType,
    Instance,
    NoneType,
    Type,
    flatten_nested_unions,
    get_proper_type,
    get_proper_types,
)

BROKER_MESSAGES = "tidings.kafka.messages"
CLIENT_MESSAGES = "tidings.client.messages"
_STUBS = (BROKER_MESSAGES, CLIENT_MESSAGES)


class MessagePlugin(Plugin):
    """Selects the hook for each call and attribute."""

    def get_additional_deps(self, file: MypyFile) -> list[tuple[int, str, int]]:
        """Load the client's types before a module that may call `ask` without importing them."""
        may_ask = file.fullname.startswith("tidings.") and not file.is_stub
        return [(PRI_MED, CLIENT_MESSAGES, -1)] if may_ask else []

    def get_function_signature_hook(
        self, fullname: str
    ) -> Callable[[FunctionSigContext], CallableType] | None:
        """Check the rows of the API table."""
        return self._api_signature if fullname == "tidings.kafka.apis.Api" else None

    def get_method_signature_hook(
        self, fullname: str
    ) -> Callable[[MethodSigContext], CallableType] | None:
        """Check the methods that send a request; their names begin with `ask` or `_ask`."""
        is_ask = fullname.rpartition(".")[2].lstrip("_").startswith("ask")
        return self._ask_signature if is_ask and fullname.startswith("tidings.") else None

    def get_function_hook(self, fullname: str) -> Callable[[FunctionContext], Type] | None:
        """Check the fields that are read by name."""
        return _field_type if fullname in ("builtins.getattr", "builtins.hasattr") else None

    def get_attribute_hook(self, fullname: str) -> Callable[[AttributeContext], Type] | None:
        """Check the fields that are read directly."""
        return _attribute_type if fullname.startswith(_STUBS) else None

    def _api_signature(self, context: FunctionSigContext) -> CallableType:
        signature = context.default_signature
        messages = self._messages(context, BROKER_MESSAGES)
        if not messages:
            return signature
        variables = [variable.id for variable in signature.variables]
        bound = expand_type(signature, dict(zip(variables, messages[0], strict=True)))
        return bound.copy_modified(variables=[])

    def _ask_signature(self, context: MethodSigContext) -> CallableType:
        signature = context.default_signature
        messages = self._messages(context, CLIENT_MESSAGES) if signature.is_kw_arg else []
        if not messages:
            return signature
        # If the name is one of several, only the fields that all their requests share are allowed.
        fields = {
            name: field
            for name, field in messages[0][0].items.items()
            if all(request.items.get(name) == field for request, _ in messages)
        }
        coroutine = get_proper_type(signature.ret_type)
        response = make_simplified_union([response for _, response in messages])
        return signature.copy_modified(
            arg_names=[*signature.arg_names[:-1], *fields],
            arg_types=[*signature.arg_types[:-1], *fields.values()],
            arg_kinds=[*signature.arg_kinds[:-1], *[ARG_NAMED_OPT] * len(fields)],
            ret_type=coroutine.copy_modified(args=[*coroutine.args[:-1], response]),
        )

    def _messages(
        self, context: FunctionSigContext | MethodSigContext, stub: str
    ) -> list[tuple[Type, Type]]:
        """Return the request and response type of each API that the argument `module` may name.

        The list is empty if the argument is any string, as in code that only passes requests on.
        """
        arguments = dict(zip(context.default_signature.arg_names, context.args, strict=True))
        if not arguments.get("module"):
            return []
        name_type = context.api.get_expression_type(arguments["module"][0])
        messages = []
        for module in try_getting_str_literals_from_type(name_type) or ():
            prefix = f"{stub}.{module.title().replace('_', '')}"
            request = self.lookup_fully_qualified(f"{prefix}Request")
            response = self.lookup_fully_qualified(f"{prefix}Response")
            if request is None or response is None:
                text = f'{stub} has no API "{module}". Correct the name, or run `make generated`'
                context.api.fail(text, context.context, code=ARG_TYPE)
                return []
            messages.append((_type_of(request.node), _type_of(response.node)))
        return messages


def _type_of(definition: TypeInfo) -> Type:
    if definition.typeddict_type is None:
        return Instance(definition, [])
    return definition.typeddict_type.copy_modified(fallback=Instance(definition, []))


def _field_type(context: FunctionContext) -> Type:
    """Return the type of a call of `getattr` or `hasattr`, and report a field that is unknown."""
    if len(context.arg_types) < 2 or not all(context.arg_types):
        return context.default_return_type
    (owner,), (name_type,), *default = context.arg_types
    members = get_proper_types(flatten_nested_unions([owner]))
    members = [member for member in members if not isinstance(member, NoneType)]
    messages = [
        member.type
        for member in members
        if isinstance(member, Instance) and member.type.module_name in _STUBS
    ]
    names = try_getting_str_literals_from_type(name_type)
    if not messages or len(messages) < len(members) or not names:
        return context.default_return_type
    types = []
    for name in names:
        fields = [message.names[name].type for message in messages if name in message.names]
        if not fields:
            text = f'"{messages[0].name}" has no attribute "{name}" in any version'
            context.api.fail(text, context.context, code=ATTR_DEFINED)
        types += [_marked_type(field) or field for field in fields]
    return make_simplified_union(types + default[0]) if default else context.default_return_type


def _attribute_type(context: AttributeContext) -> Type:
    """Return the type of a message's attribute, and report it if some versions lack it."""
    marked = _marked_type(context.default_attr_type)
    if marked is None:
        return context.default_attr_type
    text = "Some versions lack this field. Read it with getattr and a default"
    context.api.fail(text, context.context, code=ATTR_DEFINED)
    return marked


def _marked_type(field: Type) -> Type | None:
    """Return `T` for the type `InSomeVersions[T]`, and None for any other type."""
    field = get_proper_type(field)
    is_marked = isinstance(field, Instance) and field.type.name == "InSomeVersions"
    return field.args[0] if is_marked else None


def plugin(_version: str) -> type[Plugin]:
    """Return the plugin's class. This is mypy's entry point."""
    return MessagePlugin
