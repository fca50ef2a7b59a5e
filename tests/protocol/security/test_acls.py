"""ACL matching, compared with a direct model of Kafka's rules."""

from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidings.errors import InvalidRequest
from tidings.protocol.security.acls import (
    ALL_OPERATIONS,
    CLUSTER_NAME,
    Acl,
    AclFilter,
    Acls,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    check_acl,
    document,
    is_host,
    read_document,
)
from tidings.protocol.security.principal import Client

ALICE = Client("10.0.0.1", "User:alice")

TYPES = [ResourceType.TOPIC, ResourceType.GROUP]
CONCRETE_OPERATIONS = [operation for operation in Operation if operation > Operation.ALL]
HOSTS = ["10.0.0.1", "10.0.0.2", "::1"]

# A few short names, so that patterns often match.
names = st.text("ab", min_size=1, max_size=4)
clients = st.builds(Client, st.sampled_from(HOSTS), st.sampled_from(["User:alice", "User:bob"]))
acls = st.builds(
    Acl,
    st.sampled_from(TYPES),
    st.one_of(names, st.just("*")),
    st.sampled_from([PatternType.LITERAL, PatternType.PREFIXED]),
    st.sampled_from(["User:alice", "User:bob", "User:*"]),
    st.sampled_from([*HOSTS, "*", "0:0:0:0:0:0:0:1"]),
    st.sampled_from([Operation.ALL, *CONCRETE_OPERATIONS]),
    st.sampled_from([Permission.ALLOW, Permission.DENY]),
)


def acl(
    name: str = "news",
    operation: Operation = Operation.READ,
    permission: Permission = Permission.ALLOW,
    **others: object,
) -> Acl:
    values = {
        "resource_type": ResourceType.TOPIC,
        "pattern_type": PatternType.LITERAL,
        "principal": "User:alice",
        "host": "*",
        **others,
    }
    return Acl(resource_name=name, operation=operation, permission=permission, **values)


def allows(
    entries: Sequence[Acl], client: Client, operation: Operation, name: str = "news"
) -> bool:
    result = Acls(entries).operations(client, ResourceType.TOPIC, name)
    return bool(result >> operation & 1)


# Reference model --------------------------------------------------------------------------------


def matches_resource(entry: Acl, kind: ResourceType, name: str) -> bool:
    if entry.resource_type != kind:
        return False
    if entry.pattern_type == PatternType.PREFIXED:
        return name.startswith(entry.resource_name)
    return entry.resource_name in ("*", name)


def matches_client(entry: Acl, client: Client) -> bool:
    host = "::1" if entry.host == "0:0:0:0:0:0:0:1" else entry.host
    return entry.principal in ("User:*", client.principal) and host in ("*", client.host)


def covers(entry: Acl, operation: Operation) -> bool:
    if entry.operation in (Operation.ALL, operation):
        return True
    if entry.permission == Permission.DENY:
        return False
    if operation == Operation.DESCRIBE:
        return entry.operation in (
            Operation.READ,
            Operation.WRITE,
            Operation.DELETE,
            Operation.ALTER,
        )
    return (operation, entry.operation) == (Operation.DESCRIBE_CONFIGS, Operation.ALTER_CONFIGS)


def model_allows(
    entries: Sequence[Acl],
    client: Client,
    kind: ResourceType,
    name: str,
    operation: Operation,
    *,
    without_acl: bool,
) -> bool:
    on_resource = [entry for entry in entries if matches_resource(entry, kind, name)]
    if not on_resource:
        return without_acl
    matching = [
        entry for entry in on_resource if matches_client(entry, client) and covers(entry, operation)
    ]
    return bool(matching) and all(entry.permission == Permission.ALLOW for entry in matching)


@given(st.lists(acls, max_size=8), clients, st.sampled_from(TYPES), names, st.booleans())
def test_authorization_matches_reference_model(entries, client, kind, name, without_acl):
    result = Acls(entries).operations(
        client, kind, name, without_acl=ALL_OPERATIONS if without_acl else 0
    )
    for operation in CONCRETE_OPERATIONS:
        expected = model_allows(entries, client, kind, name, operation, without_acl=without_acl)
        assert bool(result >> operation & 1) == expected, operation.name


@given(st.lists(acls, max_size=8), clients, st.sampled_from(CONCRETE_OPERATIONS), st.booleans())
def test_allows_somewhere_matches_exhaustive_search(entries, client, operation, without_acl):
    # Include a letter that no ACL uses, and names that extend each ACL's name.
    candidates = ["", *(first + rest for first in ["a", "b", "c", "*"] for rest in ["", "c"])]
    candidates += [entry.resource_name for entry in entries] + [
        entry.resource_name + "c" for entry in entries
    ]
    expected = any(
        model_allows(entries, client, ResourceType.TOPIC, name, operation, without_acl=without_acl)
        for name in candidates
        if name
    )
    result = Acls(entries).allows_somewhere(
        client,
        ResourceType.TOPIC,
        operation,
        without_acl=ALL_OPERATIONS if without_acl else 0,
    )
    assert result == expected


@given(st.lists(acls, max_size=8), st.lists(acls, max_size=8), clients, names)
def test_removed_acls_have_no_effect(kept, removed, client, name):
    index = Acls([*kept, *removed])
    for entry in dict.fromkeys(removed):
        index.remove(entry)
    remaining = [entry for entry in dict.fromkeys(kept) if entry not in removed]
    assert sorted(index) == sorted(remaining)
    topic = ResourceType.TOPIC
    assert index.operations(client, topic, name) == Acls(remaining).operations(client, topic, name)


@given(
    st.lists(acls, max_size=8),
    st.sampled_from(TYPES),
    st.one_of(names, st.just("*")),
)
def test_match_filter_finds_all_acls_on_a_resource(entries, kind, name):
    acl_filter = AclFilter(kind, name, PatternType.MATCH)
    assert [entry for entry in entries if acl_filter.matches(entry)] == [
        entry for entry in entries if matches_resource(entry, kind, name)
    ]


# Examples ---------------------------------------------------------------------------------------


def test_deny_overrides_any_allow():
    entries = [acl(), acl("n", permission=Permission.DENY, pattern_type=PatternType.PREFIXED)]
    assert not allows(entries, ALICE, Operation.READ)


def test_denying_read_still_allows_describe():
    entries = [acl(operation=Operation.ALL), acl(permission=Permission.DENY)]
    assert not allows(entries, ALICE, Operation.READ)
    assert allows(entries, ALICE, Operation.DESCRIBE)


def test_host_matches_equivalent_ip_notations():
    entries = [acl(host="0:0:0:0:0:0:0:1"), acl(host="::ffff:10.0.0.7")]
    assert allows(entries, Client("::1", "User:alice"), Operation.READ)
    assert allows(entries, Client("10.0.0.7", "User:alice"), Operation.READ)
    assert not allows(entries, ALICE, Operation.READ)


def test_acl_host_must_be_ip_address_or_wildcard():
    assert [is_host(text) for text in ("*", "::1", "10.0.0.1", "localhost")] == [True] * 3 + [False]


@pytest.mark.parametrize(
    ("invalid", "reason"),
    [
        (acl(operation=Operation.ANY), "Operation ANY is for filters"),
        (acl(resource_type=ResourceType.ANY), "ResourceType ANY is for filters"),
        (acl(permission=Permission.ANY), "Permission ANY is for filters"),
        (acl(pattern_type=PatternType.MATCH), "MATCH is for filters"),
        (acl(""), "resource name is empty"),
        (acl(principal="alice"), "use User:NAME"),
        (acl("news", resource_type=ResourceType.CLUSTER), CLUSTER_NAME),
    ],
)
def test_invalid_acl_is_refused(invalid, reason):
    with pytest.raises(InvalidRequest, match=reason):
        check_acl(invalid)


@given(acls)
def test_acl_document_round_trips_and_has_unique_name(entry):
    name, content = document(entry)
    assert read_document(content) == entry
    assert name != document(acl("another"))[0]
