"""Decides from evidence what a process may do with a pair of stores. This module is pure."""

from collections import defaultdict
from collections.abc import Mapping
from enum import Enum, auto
from functools import partial
from typing import NamedTuple


class Verdict(Enum):
    """What the process may do."""

    REFUSE = "refuse"
    WAIT = "wait"
    SERVE = "serve"
    SERVE_AND_DELETE = "serve and delete"


class Claim(Enum):
    """What the blob `owner` and the cell `blob-store` say."""

    OURS = auto()
    EXPIRED = auto()  # Only the cell exists.
    NONE = auto()
    UNKNOWN = auto()  # The store to adopt has no owner, but blobs that may be anyone's.
    OTHER_COPY = auto()
    OTHER_CLUSTER = auto()


class Address(Enum):
    """Whether brokers have last used the blob store at this address."""

    NEW = auto()
    FAMILIAR = auto()
    JOINT = auto()  # Familiar, and part of the order store.
    FOLDER = auto()


class Proof(Enum):
    """What the running members of the generation say about the blob store."""

    PENDING = auto()
    PASSED = auto()
    FAILED = auto()
    IMPLAUSIBLE = auto()  # Brokers run, and the store to adopt has none of their newest blobs.
    UNSENT = auto()  # Members run, but the request cannot be written.
    UNANSWERED = auto()
    NOBODY = auto()


class Blobs(Enum):
    """Whether the blob store has the newest blobs of the journal."""

    FOUND = auto()
    NONE_NEEDED = auto()
    MISSING = auto()
    FOREIGN = auto()


class Rival(Enum):
    """What a member has seen of other clusters that use its blob store."""

    NONE = auto()
    UNKNOWN = auto()
    CLONE = auto()  # Another generation overwrites the blob `in-use`.
    OWNER = auto()  # The blob `owner` was replaced or damaged.


class Evidence(NamedTuple):
    """Everything on which the decision depends, and the `details` for its message."""

    claim: Claim
    address: Address = Address.NEW
    proof: Proof = Proof.PENDING
    blobs: Blobs = Blobs.NONE_NEEDED
    is_recorded: bool = False
    """Whether the order store is the one at a recorded address, rather than a clone."""
    rival: Rival = Rival.UNKNOWN
    details: Mapping[str, str] = {}


class Decision(NamedTuple):
    """A verdict with its reason, which has placeholders for the details of the evidence."""

    verdict: Verdict
    reason: str
    remedy: str = ""

    def message(self, details: Mapping[str, str]) -> str:
        """Return the text of an error or a log message."""
        reason = self.reason.format_map(defaultdict(str, details))
        return f"{reason}. {self.remedy}" if self.remedy else reason


WATCHING = Decision(
    Verdict.SERVE, "the blob `in-use` has not kept this generation's id long enough"
)
"""The normal decision in the first half minute after a crash."""

_OWN_STORE = "Give each cluster a blob store of its own"
_LOST = (
    "Use the cluster's own blob store. If that was lost or restored, `tidings verify` lists what "
    "is missing here, and `tidings adopt` accepts this store as it is"
)
_MOVE = "Use their blob store. To move to a copy, stop all brokers first"
_CLONE = "Give a clone its own blob store: back it up and restore it with `tidings copy`"
_UNCONFIRMED = "running brokers have not confirmed the new address {address}: {answer}"


def decide(evidence: Evidence) -> Decision:
    """Return what the evidence allows. The manual's table is generated from this function."""
    claim, address, proof, blobs, is_recorded, rival, _ = evidence
    refuse, serve = partial(Decision, Verdict.REFUSE), partial(Decision, Verdict.SERVE)
    delete = partial(Decision, Verdict.SERVE_AND_DELETE)
    if claim is Claim.OTHER_CLUSTER:
        return refuse("{store} belongs to {owner}, not to {cluster}", _OWN_STORE)
    if claim is Claim.OTHER_COPY:
        return refuse("{cluster} uses {claimed}, but {store} holds another copy of its data", _LOST)
    if claim is Claim.UNKNOWN:
        remedy = "Use an empty path. If no other cluster needs these blobs, add --force"
        return refuse(
            "the store to adopt may belong to another cluster than {cluster}: {contents}", remedy
        )
    if proof is Proof.IMPLAUSIBLE:
        reason = (
            "brokers are running, and {address} does not seem to be their blob store: {contents}"
        )
        return refuse(reason, "If their store was lost, stop them before `tidings adopt`")
    if proof is Proof.FAILED:
        return refuse(
            "the blob store {address} is not that of the running brokers, {answer}", _MOVE
        )
    if address is Address.NEW and proof in (Proof.PENDING, Proof.UNSENT):
        return Decision(Verdict.WAIT, _UNCONFIRMED)

    is_known = proof is Proof.PASSED or (claim is Claim.OURS and address is not Address.NEW)
    if not is_known or proof is Proof.UNANSWERED:
        if blobs is Blobs.FOREIGN:
            return refuse("{store} is not that of {cluster}: {contents}", _OWN_STORE)
        # An expiry rule explains a missing owner only in a bucket that brokers have used.
        is_doubtful = blobs is Blobs.NONE_NEEDED and address in (Address.NEW, Address.FOLDER)
        if claim is Claim.EXPIRED and (is_doubtful or blobs is Blobs.MISSING):
            reason = "{cluster} uses {claimed}, but {store} belongs to no cluster, and {contents}"
            return refuse(reason, _LOST)
        # A data folder's stores were created together, so a missing blob there is merely lost.
        if blobs is Blobs.MISSING and address is not Address.FOLDER:
            return refuse(
                "{store} is not that of {cluster}, or is an incomplete copy: {contents}", _LOST
            )

    if proof in (Proof.PENDING, Proof.UNSENT, Proof.UNANSWERED):
        if address is Address.NEW:
            return Decision(Verdict.WAIT, _UNCONFIRMED)
        return serve("uploads wait until running brokers confirm the address {address}: {answer}")
    if address in (Address.JOINT, Address.FOLDER):
        return delete("one database or folder holds both stores, so a clone has its own blobs")
    if rival is Rival.OWNER:
        return serve("the blob `owner` has changed: {change}")
    if not is_recorded:
        remedy = f"{_CLONE}. If the original was replaced or renamed, run `tidings adopt`"
        return serve("its order store at {order} may be a clone of the one at {recorded}", remedy)
    if rival is Rival.CLONE:
        return serve("brokers of another order store use {address} too, so one is a clone", _CLONE)
    return WATCHING if rival is Rival.UNKNOWN else delete("nothing suggests a clone")
