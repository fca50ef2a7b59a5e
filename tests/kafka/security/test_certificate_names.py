"""Mapping of client certificates to principals, with Java's X500Principal as the oracle."""

import random
import subprocess
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.name import _ASN1Type
from cryptography.x509.oid import NameOID

from tests.support.servers import dependencies
from tests.support.servers.skipping import skip_if_missing
from tidings.errors import InvalidRequest
from tidings.kafka.security.certificate_names import MappingRules, distinguished_name, name_of

COMMON_NAME, SURNAME, SERIAL, ORGANIZATION = "2.5.4.3", "2.5.4.4", "2.5.4.5", "2.5.4.10"
EMAIL = "1.2.840.113549.1.9.1"
ATTRIBUTES = (
    *(COMMON_NAME, SURNAME, SERIAL, ORGANIZATION, EMAIL),
    *("2.5.4.6", "2.5.4.7", "2.5.4.8", "2.5.4.9", "2.5.4.11", "2.5.4.12", "2.5.4.17", "2.5.4.42"),
    *("0.9.2342.19200300.100.1.1", "0.9.2342.19200300.100.1.25", "1.3.6.1.4.1.99999.1"),
)

UTF8, PRINTABLE, T61, IA5, UNIVERSAL, BMP = 0x0C, 0x13, 0x14, 0x16, 0x1C, 0x1E
ENCODINGS = {
    UTF8: "utf-8",
    PRINTABLE: "ascii",
    IA5: "ascii",
    UNIVERSAL: "utf-32-be",
    0x12: "ascii",
    T61: "latin-1",
    0x1A: "ascii",
    0x1B: "ascii",
    BMP: "utf-16-be",
}
"""Text encodings by DER string type."""

CHARACTERS = "abzAZ09 ,=+<>#;\"\\'()-./:?\r\n\t\0*_@&é雪\u00ad😀"


def der(tag: int, content: bytes) -> bytes:
    """Encode a DER tag-length-value."""
    size = len(content)
    if size < 0x80:
        return bytes([tag, size]) + content
    encoded = size.to_bytes((size.bit_length() + 7) // 8, "big")
    return bytes([tag, 0x80 | len(encoded)]) + encoded + content


def object_identifier(oid: str) -> bytes:
    first, second, *others = map(int, oid.split("."))
    content = b""
    for arc in (40 * first + second, *others):
        groups, rest = [arc & 0x7F], arc >> 7
        while rest:
            groups.insert(0, 0x80 | rest & 0x7F)
            rest >>= 7
        content += bytes(groups)
    return der(0x06, content)


def attribute(oid: str, text: str, tag: int = UTF8) -> bytes:
    if tag == BMP:
        text = text.replace("😀", "雪")  # That type has no surrogate pairs.
    value = der(tag, text.encode(ENCODINGS[tag], "replace"))
    return der(0x30, object_identifier(oid) + value)


def name(*parts: list[bytes]) -> bytes:
    return der(0x30, b"".join(der(0x31, b"".join(part)) for part in parts))


@pytest.mark.parametrize(
    ("subject", "expected"),
    [
        (name(), ""),
        (name([attribute(ORGANIZATION, "us")], [attribute(COMMON_NAME, "bob")]), "CN=bob,O=us"),
        (name([attribute(SURNAME, "Adams")]), "2.5.4.4=#0c054164616d73"),
        (name([attribute(SURNAME, "Adams", PRINTABLE)]), "2.5.4.4=#13054164616d73"),
        (name([attribute(EMAIL, "a@b", IA5)]), "1.2.840.113549.1.9.1=#1603614062"),
        (
            name([attribute(COMMON_NAME, "x"), attribute(SERIAL, "7", PRINTABLE)]),
            "CN=x+2.5.4.5=#130137",
        ),
        (name([attribute(COMMON_NAME, 'a,b=c+<>#;"\\')]), r"CN=a\,b\=c\+\<\>\#\;\"" + r"\\"),
        (name([attribute(COMMON_NAME, "  a b ")]), r"CN=\ \ a b\ "),
        (name([attribute(COMMON_NAME, "a\0é")]), r"CN=a\00é"),
        (name([attribute(COMMON_NAME, "José", T61)]), "CN=José"),
        (name([attribute(COMMON_NAME, "a雪", BMP)]), "CN=a雪"),
        (name([attribute(COMMON_NAME, "a", UNIVERSAL)]), "CN=#1c0400000061"),
    ],
)
def test_distinguished_name_is_formatted_like_java(subject: bytes, expected: str) -> None:
    assert name_of(subject) == expected


@pytest.mark.extended
@pytest.mark.real
def test_random_distinguished_names_match_the_installed_java(tmp_path: Path) -> None:
    rng = random.Random(1)

    def part() -> list[bytes]:
        return [
            attribute(
                rng.choice(ATTRIBUTES),
                "".join(rng.choices(CHARACTERS, k=rng.choice((0, 1, 2, 3, 8)))),
                rng.choice((UTF8, UTF8, PRINTABLE, *ENCODINGS)),
            )
            for _ in range(rng.choice((1, 1, 1, 2, 3)))
        ]

    names = [name(*(part() for _ in range(rng.randrange(1, 4)))) for _ in range(2000)]
    with skip_if_missing():
        compiler, java = dependencies.find_program("javac"), dependencies.java()
    source = Path(__file__).with_name("Names.java")
    subprocess.run([compiler, "-d", str(tmp_path), str(source)], check=True)
    text = "".join(f"{subject.hex()}\n" for subject in names)
    command = [*java, "-cp", str(tmp_path), "Names"]
    result = subprocess.run(command, input=text, capture_output=True, text=True, check=True)
    expected = [bytes.fromhex(line).decode() for line in result.stdout.splitlines()]
    assert [name_of(subject) for subject in names] == expected


@pytest.mark.parametrize("has_extension", [False, True])
def test_subject_is_extracted_from_a_certificate(*, has_extension: bool) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    surname = x509.NameAttribute(NameOID.SURNAME, "Adams", _ASN1Type.PrintableString)
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "alice"), surname])
    now = datetime(2030, 1, 1, tzinfo=UTC)
    builder = x509.CertificateBuilder(x509.Name([]), subject, key.public_key(), 1, now, now)
    if has_extension:
        constraints = x509.BasicConstraints(ca=False, path_length=None)
        builder = builder.add_extension(constraints, critical=True)
    certificate = builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.DER)
    assert distinguished_name(certificate) == "2.5.4.4=#13054164616d73,CN=alice"


SERVICE = "CN=serviceuser,OU=ServiceUsers,O=Unknown,L=Unknown,ST=Unknown,C=Unknown"
ADMIN = "CN=adminUser,OU=Admin,O=Unknown,L=Unknown,ST=Unknown,C=Unknown"
RULES = (
    "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, "
    "RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L,"
    "RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U , DEFAULT"
)


@pytest.mark.parametrize(
    ("rules", "name", "user"),
    [
        (RULES, SERVICE, "serviceuser"),
        (RULES, ADMIN, "adminuser@admin"),
        (RULES, "O=x,CN=bob", "BOB"),
        (RULES, "O=x", "O=x"),
        ("DEFAULT", r"CN=a\, b", r"CN=a\, b"),
        ("RULE:CN=a/b/", "CN=a,O=x", None),
        (r"RULE:CN=(a\/b)/\$1 \\ $1-$0/", "CN=a/b", r"$1 \ a/b-CN=a/b"),
        ("RULE:O=.*/x/,RULE:CN=.*/y/", "CN=a", "y"),
    ],
)
def test_first_fully_matching_mapping_rule_applies(rules: str, name: str, user: str | None) -> None:
    assert MappingRules(rules).user_of(name) == user


@pytest.mark.parametrize(
    "text",
    ["", "default", "RULE:a/b", "RULE:a/b/X", "RULE:(/b/", "RULE:a/$1/", "DEFAULT;DEFAULT", "RULE"],
)
def test_invalid_mapping_rule_is_rejected(text: str) -> None:
    with pytest.raises(InvalidRequest):
        MappingRules(text)
