"""Settings of `tidings serve` for TLS, logins and ACLs."""

from urllib.parse import urlsplit

from tidings.cli.settings.listeners import PROTOCOLS_METAVAR, protocols_of
from tidings.cli.settings.reading import Setting
from tidings.cli.settings.values import FilePath, Value, WholeDuration, Word
from tidings.errors import InvalidRequest
from tidings.inputs.paths import read_place, without_quotes
from tidings.inputs.quantities import MILLISECOND
from tidings.kafka.configs.broker_configs import BROKER_CONFIGS
from tidings.kafka.security.certificate_names import MappingRules
from tidings.protocol.security.settings import (
    DEFAULT_RULES,
    MECHANISMS,
    OAUTHBEARER,
    ClientAuth,
    PemText,
)

USERS_VARIABLE = "TIDINGS_USERS"
"""Not a setting, because options are visible in the list of processes."""

_FILE = FilePath(exists=True, dir_okay=False)


def _read_mechanisms(text: str) -> tuple[str, ...]:
    """Return the mechanisms in a list with commas."""
    found = tuple(word.strip().upper() for word in text.split(","))
    for word in found:
        if word not in (*MECHANISMS, OAUTHBEARER):
            known = ", ".join((*MECHANISMS, OAUTHBEARER))
            raise InvalidRequest(
                f"{word!r} is not a mechanism that Tidings knows. It knows {known}."
            )
    return found


def _read_key_set(text: str) -> str:
    """Return the URL or path of a key set."""
    place = without_quotes(text)
    if urlsplit(place).scheme in ("http", "https"):
        return place
    file = read_place(place)
    if file is None or not file.is_file():
        raise InvalidRequest(f"{text!r} is neither a URL with http or https nor a file.")
    return str(file)


def _pem(option: str) -> Setting:
    """Return a setting that holds the text of a PEM file."""

    def read(text: str) -> PemText:
        # Imported late: most brokers have no such setting.
        from tidings.protocol.security.pem import read_pem  # noqa: PLC0415

        found = PemText(text, option)
        read_pem(found)
        return found

    return Setting(
        [option], metavar="PEM", type=Value("pem", read), default=None, help=_PEM[option]
    )


_PEM = {
    "--ssl-keystore-certificate-chain": "The certificates themselves, instead of "
    "--ssl-keystore-location.",
    "--ssl-keystore-key": "The private key itself. Options are visible in the list of processes: "
    "prefer the variable, or a line in the file.",
    "--ssl-truststore-certificates": "The authorities themselves, instead of "
    "--ssl-truststore-location.",
}


def _checked_rules(text: str) -> str:
    """Return rules for names in certificates; raise InvalidRequest if they are malformed."""
    MappingRules(text)
    return text


SECURITY_SETTINGS = [
    Setting(
        ["--listener-security-protocol-map"],
        metavar=PROTOCOLS_METAVAR,
        default=None,
        callback=protocols_of,
        help="The protocols of named listeners: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. "
        "--listen NAME=SASL_SSL://HOST:PORT says the same.",
    ),
    Setting(
        ["--ssl-keystore-location"],
        type=_FILE,
        default=None,
        help="A PEM file with the broker's certificate, those of its issuers, and its private "
        "key, for listeners with TLS; or a keystore of Java. A file that changes is read again.",
    ),
    Setting(
        ["--ssl-key-location"],
        type=_FILE,
        default=None,
        help="A PEM file with the private key. Default: it is in --ssl-keystore-location.",
    ),
    _pem("--ssl-keystore-certificate-chain"),
    _pem("--ssl-keystore-key"),
    Setting(
        ["--ssl-key-password"],
        default=None,
        help="The password itself, instead of --ssl-key-password-file. Prefer the variable for it.",
    ),
    Setting(
        ["--ssl-key-password-file"],
        type=_FILE,
        default=None,
        help="A file with the password of the private key, if that is encrypted.",
    ),
    Setting(
        ["--ssl-truststore-location"],
        type=_FILE,
        default=None,
        help="A PEM file with the authorities whose certificates clients may show.",
    ),
    _pem("--ssl-truststore-certificates"),
    Setting(
        ["--ssl-truststore-password"],
        default=None,
        help="The password of --ssl-truststore-location, if that is a PKCS12 of Java.",
    ),
    Setting(
        ["--ssl-client-auth"],
        type=Word([each.value for each in ClientAuth]),
        default=ClientAuth.NONE.value,
        help=BROKER_CONFIGS["ssl.client.auth"].meaning,
    ),
    Setting(
        ["--ssl-principal-mapping-rules"],
        metavar="RULE,…",
        type=Value("rules", _checked_rules),
        default=DEFAULT_RULES,
        help="How the name in a client's certificate becomes that of a user: "
        "RULE:PATTERN/REPLACEMENT/, with L or U for small or capital letters, or DEFAULT for the "
        "whole name. The first rule that matches applies.",
    ),
    Setting(
        ["--sasl-enabled-mechanisms"],
        metavar="MECHANISM,…",
        type=Value("mechanisms", _read_mechanisms),
        default=",".join(MECHANISMS),
        help="How users can log in on SASL_PLAINTEXT and SASL_SSL listeners. With OAUTHBEARER "
        "alone, they need a token.",
    ),
    Setting(
        ["--connections-max-reauth-ms"],
        type=WholeDuration(MILLISECOND, 0),
        default=0,
        help=BROKER_CONFIGS["connections.max.reauth.ms"].meaning,
    ),
    Setting(
        ["--sasl-oauthbearer-jwks-endpoint-url"],
        metavar="URL",
        type=Value("url", _read_key_set),
        default=None,
        help="Let clients log in by OAUTHBEARER: the URL or the file of the key set (JWKS) with "
        "which their tokens are signed.",
    ),
    Setting(
        ["--sasl-oauthbearer-expected-issuer"],
        default=None,
        help="The issuer that tokens must name. Default: any.",
    ),
    Setting(
        ["--sasl-oauthbearer-expected-audience"],
        metavar="AUDIENCE,…",
        default=None,
        help="Tokens must be for one of these audiences. Default: they must name none.",
    ),
    Setting(
        ["--sasl-oauthbearer-sub-claim-name"],
        metavar="CLAIM",
        default="sub",
        help="The claim of a token that has the name of the user.",
    ),
    Setting(
        ["--users-file"],
        type=_FILE,
        default=None,
        help="A file with the first users, one NAME:PASSWORD a line. Those that do not exist are "
        f"created at the start. The variable {USERS_VARIABLE} can hold these lines instead.",
    ),
]


PER_LISTENER = [
    setting
    for setting in SECURITY_SETTINGS
    if setting.key.startswith(("ssl_", "sasl_")) or setting.key == "connections_max_reauth_ms"
]
"""Settings that can differ between listeners."""
