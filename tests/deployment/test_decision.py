"""Properties of the ownership decision, over all combinations of evidence."""

from docs.generators.store_checks import ALL_EVIDENCE
from tidings.deployment.decision import (
    Address,
    Blobs,
    Claim,
    Evidence,
    Proof,
    Rival,
    Verdict,
    decide,
)

SERVING = {Verdict.SERVE, Verdict.SERVE_AND_DELETE}
UNPROVEN = set(Proof) - {Proof.PASSED}
INCOMPLETE = {Proof.PENDING, Proof.UNSENT, Proof.UNANSWERED}
OWN_CLAIMS = {Claim.OURS, Claim.EXPIRED, Claim.NONE}


def verdicts(**allowed) -> set[Verdict]:
    """Return the verdicts for all evidence whose fields have the given values."""
    sets = {name: each if isinstance(each, set) else {each} for name, each in allowed.items()}
    return {
        decide(evidence).verdict
        for evidence in ALL_EVIDENCE
        if all(getattr(evidence, name) in values for name, values in sets.items())
    }


def test_every_field_takes_part_in_the_combinations() -> None:
    for name in set(Evidence._fields) - {"details"}:
        assert len({getattr(evidence, name) for evidence in ALL_EVIDENCE}) > 1


def test_foreign_owner_and_failed_proof_are_always_refused() -> None:
    assert verdicts(claim=set(Claim) - OWN_CLAIMS) == {Verdict.REFUSE}
    assert verdicts(proof={Proof.FAILED, Proof.IMPLAUSIBLE}) == {Verdict.REFUSE}


def test_passed_proof_outweighs_address_and_contents() -> None:
    assert verdicts(claim=OWN_CLAIMS, proof=Proof.PASSED) == SERVING


def test_new_address_serves_only_with_a_proof_or_without_running_members() -> None:
    assert not SERVING & verdicts(address=Address.NEW, proof=UNPROVEN - {Proof.NOBODY})


def test_unproven_store_with_wrong_contents_never_serves_at_a_new_address() -> None:
    wrong = {Blobs.MISSING, Blobs.FOREIGN}
    assert not SERVING & verdicts(address=Address.NEW, proof=UNPROVEN, blobs=wrong)


def test_store_without_owner_serves_only_if_its_contents_fit() -> None:
    assert not SERVING & verdicts(
        claim={Claim.EXPIRED, Claim.NONE}, proof=UNPROVEN, blobs=Blobs.FOREIGN
    )
    assert not SERVING & verdicts(claim=Claim.EXPIRED, proof=UNPROVEN, blobs=Blobs.MISSING)
    unused = {Address.NEW, Address.FOLDER}
    assert not SERVING & verdicts(
        claim=Claim.EXPIRED, address=unused, proof=UNPROVEN, blobs=Blobs.NONE_NEEDED
    )
    shared = set(Address) - {Address.FOLDER}
    assert not SERVING & verdicts(
        claim=Claim.NONE, address=shared, proof=UNPROVEN, blobs=Blobs.MISSING
    )


def test_silent_members_are_fenced_only_by_a_broker_with_the_newest_blobs() -> None:
    shared, wrong = set(Address) - {Address.FOLDER}, {Blobs.MISSING, Blobs.FOREIGN}
    assert verdicts(address=shared, proof=Proof.UNANSWERED, blobs=wrong) == {Verdict.REFUSE}


def test_store_with_the_newest_blobs_is_refused_only_by_running_brokers() -> None:
    silent = INCOMPLETE | {Proof.NOBODY}
    assert Verdict.REFUSE not in verdicts(claim=OWN_CLAIMS, proof=silent, blobs=Blobs.FOUND)
    assert verdicts(claim=OWN_CLAIMS, proof=Proof.NOBODY, blobs=Blobs.FOUND) == SERVING


def test_lost_blobs_do_not_stop_a_restart_at_a_familiar_address() -> None:
    proofs = set(Proof) - {Proof.FAILED, Proof.IMPLAUSIBLE, Proof.UNANSWERED}
    assert verdicts(claim=Claim.OURS, address=set(Address) - {Address.NEW}, proof=proofs) == SERVING


def test_pending_proof_at_a_new_address_is_awaited_whatever_the_contents() -> None:
    assert verdicts(claim=OWN_CLAIMS, address=Address.NEW, proof=Proof.PENDING) == {Verdict.WAIT}


def test_deleting_from_a_separate_store_needs_a_recorded_address_and_no_rival() -> None:
    separate = {Address.NEW, Address.FAMILIAR}
    assert Verdict.SERVE_AND_DELETE not in verdicts(proof=INCOMPLETE)
    assert Verdict.SERVE_AND_DELETE not in verdicts(address=separate, is_recorded=False)
    assert Verdict.SERVE_AND_DELETE not in verdicts(
        address=separate, rival=set(Rival) - {Rival.NONE}
    )
    member = {"claim": OWN_CLAIMS, "proof": Proof.PASSED}
    assert verdicts(**member, is_recorded=True, rival=Rival.NONE) == {Verdict.SERVE_AND_DELETE}
    assert verdicts(**member, address=Address.JOINT) == {Verdict.SERVE_AND_DELETE}


def test_every_refusal_names_a_remedy() -> None:
    refusals = {each for each in map(decide, ALL_EVIDENCE) if each.verdict is Verdict.REFUSE}
    assert all(refusal.remedy for refusal in refusals)


def test_braces_in_a_url_stay_text() -> None:
    message = decide(Evidence(Claim.OTHER_CLUSTER)).message({"store": "s3://b/{owner}"})
    assert message.startswith("s3://b/{owner} belongs to")
