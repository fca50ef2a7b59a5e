"""Forces chosen kinds of trouble at a chosen position, regardless of the seed."""

from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from tidings.trouble.cluster.moments import At
from tidings.trouble.injection import injector
from tidings.trouble.kinds import KINDS, Kind
from tidings.trouble.planning import schedule


def kind_named(name: str, variant: str | None = None, at: At | None = None) -> Kind:
    """Return the first kind with this name and, if given, this variant and moment."""
    return next(
        kind
        for kind in KINDS
        if kind.name == name and variant in (None, kind.variant) and at in (None, kind.at)
    )


@contextmanager
def forced(*kinds: Kind, position: int = 1) -> Iterator[None]:
    """Make runs that start in the block inject one of these kinds once for each subject."""
    with (
        patch.object(injector, "KINDS", kinds),
        patch.object(schedule, "RATES", dict.fromkeys(At, schedule.Rate(1.0))),
        patch.object(schedule, "_positions", lambda *_: iter([position])),
    ):
        yield
