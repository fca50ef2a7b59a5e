"""The limits of quotas: `10MiB/s`, `50%`, `5/s`."""

import math
import re

from tidings.errors import InvalidRequest
from tidings.inputs.numbers import INT64_MAX
from tidings.inputs.quantities import read_size, size_in_words

_PER_SECOND = re.compile(r"(?:/ ?|per |a )s(?:ec(?:ond)?)?$", re.IGNORECASE)


def read_quota(name: str, text: str) -> float:
    """Parse the limit of a quota such as `producer_byte_rate`. The unit is optional.

    Raises:
        InvalidRequest: The unit does not fit the quota, or brokers would refuse the number.
    """
    is_bytes, is_percentage = name.endswith("_byte_rate"), name.endswith("_percentage")
    written = text.strip()
    written = written.removesuffix("%") if is_percentage else _PER_SECOND.sub("", written)
    try:
        size = read_size(written) if is_bytes else None
        number = float(written if size is None else size)
    except InvalidRequest as error:
        raise InvalidRequest(f"{name}: {error}") from error
    except ValueError, OverflowError:
        number = math.nan
    is_whole = is_bytes or name == "connection_creation_rate"
    if not 0 < number <= float(INT64_MAX) or (is_whole and not number.is_integer()):
        kind = "a whole number from 1" if is_whole else "a number above 0"
        example = "10MiB/s" if is_bytes else "50%" if is_percentage else "5/s"
        raise InvalidRequest(f"{name}: {text!r} is not {kind}, such as {example}.")
    return number


def quota_in_words(name: str, limit: float) -> str:
    """Spell out a result of `read_quota`."""
    if name.endswith("_byte_rate"):
        return f"{size_in_words(int(limit))} a second"
    return f"{limit:,.15g} {'%' if name.endswith('_percentage') else 'a second'}"
