"""Renames the fields of declared types."""

from tidings.data.columns.type_counts import TypeCounts
from tidings.data.schemas.renames import Renames
from tidings.inputs.type_hints import ItemStep


def renamed_profile(renames: Renames, profile: TypeCounts) -> TypeCounts:
    """Return a schema's declared types with the fields renamed."""
    renamed = TypeCounts()
    renamed.merge(profile)
    renamed.fields = renames.fields(renamed.fields, renamed_profile)
    if renamed.items and ItemStep.LIST in renames.inner:
        renamed.items = renamed_profile(renames.inner[ItemStep.LIST], renamed.items)
    if renamed.entries and ItemStep.MAP in renames.inner:
        renamed.entries = renamed_profile(renames.inner[ItemStep.MAP], renamed.entries)
    return renamed
