"""An option that has no effect says so, in every command."""

import shlex
from types import SimpleNamespace

import click
import pytest
from click.testing import CliRunner

from tests.support.cli.commands import all_commands
from tidings.challenge.workbench import challenge as workbench
from tidings.cli import client_options, main
from tidings.cli.administration import schemas
from tidings.cli.ignored_options import matching_options
from tidings.cli.operations import cluster, top
from tidings.cli.records import sql
from tidings.kafka import serve
from tidings.simulator import command as simulator

COMMANDS = all_commands()

SERVE = {
    "--rest-proxy-port 1": ("", "--rest-proxy"),
    "--rest-proxy-host ::1": ("", "--rest-proxy"),
    "--console-port 1": ("--no-console", ""),
    "--console-host ::1": ("--no-console", ""),
    "--console-read-only": ("--no-console", ""),
    "--console-name a": ("--no-console --no-schema-registry --no-tables", "--no-console"),
    "--schema-registry-port 1": ("--no-schema-registry", ""),
    "--schema-registry-host ::1": ("--no-schema-registry", ""),
    "--tables-port 1": ("--no-tables", ""),
    "--tables-host ::1": ("--no-tables", ""),
    "--no-tables-direct": ("--no-tables", ""),
    "--metrics-host ::1": ("", "--metrics-port 0"),
    "--blob-delete-delay-ms 1": ("", "--store postgres://localhost/a"),
    "--client-zones a=10.0.0.0/8": ("", "--store postgres://localhost/a"),
}

PLAIN, SASL, SSL, SASL_SSL = (
    f"--listen A={protocol}://localhost:1"
    for protocol in ("PLAINTEXT", "SASL_PLAINTEXT", "SSL", "SASL_SSL")
)
KEYSTORE = "--ssl-keystore-location file"
CLIENT_AUTH = "--ssl-client-auth required"

REFUSED = [
    ("serve --listener-security-protocol-map A:PLAINTEXT", "", "--listen A=localhost:1"),
    ("serve --sasl-enabled-mechanisms PLAIN", "", SASL),
    ("serve --connections-max-reauth-ms 1", "", SASL),
    (f"serve {KEYSTORE}", "", SSL),
    (
        f"serve {KEYSTORE}",
        "--host 0.0.0.0 --console-host 0.0.0.0",
        "--store postgres://localhost/a",
    ),
    (f"serve {KEYSTORE}", "--http-follows-listeners", f"{SASL} --http-follows-listeners"),
    (f"serve {KEYSTORE}", f"{SASL} --console-host ::1", f"{SASL} --console-host 0.0.0.0"),
    (
        f"serve {KEYSTORE}",
        f"{SASL} --metrics-port 0",
        f"{SASL} --metrics-port 0 --metrics-host 0.0.0.0",
    ),
    ("serve --ssl-key-location file", SSL, f"{SSL} {KEYSTORE}"),
    (f"serve {CLIENT_AUTH}", f"--store postgres://localhost/a {KEYSTORE}", f"{SSL} {KEYSTORE}"),
    (f"serve {CLIENT_AUTH}", f"{SASL_SSL} {KEYSTORE}", f"{SSL} {KEYSTORE}"),
    (
        "serve --ssl-truststore-location file",
        f"{SSL} {KEYSTORE}",
        f"{SASL_SSL} {KEYSTORE} --listener-name-a-ssl-client-auth required",
    ),
    (
        "serve --ssl-principal-mapping-rules DEFAULT",
        f"{SSL} {KEYSTORE}",
        f"{SSL} {KEYSTORE} --ssl-client-auth none",
    ),
    ("serve --listener-name-a-ssl-keystore-location file", PLAIN, SSL),
    ("serve --listener-name-a-sasl-enabled-mechanisms PLAIN", f"{SSL} {KEYSTORE}", SASL),
    (
        "acls add --prefixed",
        "--principal a --allow alter --cluster",
        "--principal a --allow read --topic a",
    ),
    ("acls remove --prefixed", "--all", "--topic a"),
    ("acls remove --prefixed", "--principal a", "--principal a --group a"),
]
"""Commands with an option, arguments with which it is refused, and others that it accepts."""

CASES = {
    "serve": SERVE,
    "sql": {
        "--overwrite": ("query", "query --to out.csv"),
        "--format csv": ("query --json", "query"),
        "--broker localhost:1": ("query --data .", "query"),
        "--tls": ("query --data .", "query"),
    },
    "consume": {
        "--keys": ("a --json", "a"),
        "--mechanism PLAIN": ("a --token-file file", "a --user user"),
    },
    "groups reset": {"--json": ("g --all-topics --to 0 --export", "g --all-topics --to 0")},
    "topics": {"--json": ("create a", "list")},
    "groups": {"--json": ("delete a", "list")},
    "users": {"--json": ("delete a", "list")},
    "acls": {"--json": ("remove --all", "list")},
    "transactions": {"--json": ("abort a", "list")},
    "cluster": {"--mechanism PLAIN": ("--user user", None)},
    "top": {"--mechanism PLAIN": ("--user user", None)},
    "schemas list": {"--mechanism PLAIN": ("--user user", None)},
    "sim": {
        "--from 1": ("--seed 1", "--seeds 1"),
        "--jobs 1": ("--seed 1", "--seeds 1"),
        "--shrink": ("--seeds 1", "--seed 1"),
        "--quiet": ("--seeds 1", "--seed 1"),
        "--without ''": ("--seeds 1", "--seed 1"),
        "--node-count 2": ("--seeds 1", "--seed 1"),
        "--clients 2": ("--seeds 1", "--seed 1"),
        "--time-limit 2": ("--seeds 1", "--seed 1"),
    },
    "challenge": {
        "--design naive": ("--bin /bin/sh", ""),
        "--node n1": ("--node-count 1", ""),
        "--nodes n1": ("--node-count 1", ""),
        "--nodes-file file": ("--node-count 1", ""),
        "--latency-dist uniform": ("", "--latency 1"),
        "--nemesis-interval 1": ("", "--nemesis kill"),
        "--partition ring": ("--nemesis kill", "--nemesis partition"),
        "--max-txn-length 2": ("", "--txn"),
        "--no-ssh": ("", None),
        "--topology grid": ("", None),
    },
}
"""For each option, arguments with which it has no effect, and arguments with which it has one."""

EVERYWHERE = """
    --broker --tls --ca-file --certificate --user --mechanism --token-file --command-config --json
    --yes
"""

BROKER = """
    --config --kafka-environment --data --memory --listen --advertise --ssl-* --sasl-*
    --listener-security-protocol-map --connections-max-reauth-ms
    --users-file --topic --queue --host --port --metrics-port --auto-create --partitions
    --retention-* --topic-defaults --compaction-interval-ms --offsets-* --hold-format-level
    --super-users --erasure-max-lag-ms --journal-linger-ms
    --allow-everyone-if-no-acl-found --transaction* --producer-id-expiration-ms --*-timeout
    --connections-max --connections-per-ip-* --connection-creation-rate-max --stall-bytes-per-s
    --*-bytes-max --pipelined-requests-max --group-* --node-id --rack --console --schema-registry
    --dead-letter-* --rest-proxy --tables --http-* --order --blobs --store --gossip-*
    --cluster-secret-file --trouble --ready-file --log-*
"""

PROMISE = """
    --source --sink --each-sink --key --sink-key --once --duplicate-inputs --any-order
    --listed-in-order --group --any-offsets
"""

LAUNCH = "--variable --registry-variable --three-nodes --compose --role --no-build --procfile"
RESOURCES = "--topic --group --transactional-id --cluster --principal"
STORES = "--order --blobs --store"
SCHEMA_FILE = "--schema-registry --type --reference --proto-path"

REVIEWED = {
    "acls add": f"{RESOURCES} --prefixed --allow --deny --host",
    "acls list": RESOURCES,
    "acls remove": f"{RESOURCES} --prefixed --all",
    "adopt": f"{STORES} --force",
    "brokers alter": "--config --default --node-id",
    "brokers configs": "--node-id",
    "challenge": """
        --workload --bin --compare --node-count --concurrency --time-limit --rate --latency
        --nemesis --max-writes-per-key --key-count --txn --availability --strict-commits
        --test-count --recovery-time --seed --store --log* --username --password --ssh-private-key
        --consistency-models --leave-db-running --strict-host-key-checking
    """,
    "check": f"{PROMISE} --report --ww-deps --strict-commits",
    "console": "--host --port --name --metrics --schema-registry --read-only --no-token",
    "consume": """
        --partition --from --until --last --count --follow --group --key --grep --where
        --uncommitted --commit --format --decode
    """,
    "copy": "--from --from-blobs --to --to-blobs --keep-source --topic --exclude-topic --strict",
    "cost": """
        --rate --batch-bytes --behind --brokers --store --retention-hours --append-ms --put-ms
        --blob-linger-ms --prices --price
    """,
    "export": "--to --from --until --partition --overwrite",
    "groups alter": "--config --default",
    "groups reset": """
        --topic --all-topics --partition --to --from-file --create --type --clamp --export --dry-run
    """,
    "health": "--timeout --wait",
    "maelstrom": "--design --gossip",
    "produce": """
        --file --format --key-field --constant-key --key-separator --header --partition
        --any-partition --schema --message --key-schema --key-message --encoding --delimiter
        --decimal --skip-lines --skip-footer --columns --type --no-quoting --keep-empty-rows
        --compression --retry-timeout --resume-at --empty-as-null --resend --partitioner
        --failure-headers --skip-refused --ignore-retention --allow-rounding --plain-json
        --any-origin --keep-partitions
    """,
    "queues alter": "--jobs-per-poll --partitions --config --default",
    "queues create": "--jobs-per-poll --partitions --config",
    "queues delete": "--if-exists",
    "resend": """
        --partition --from --until --count --key --grep --where --to --failure-headers
        --partitioner --group --in-doubt --dry-run
        --plain-json --again --newer-originals --discard
    """,
    "run": " ".join(
        [
            BROKER,
            LAUNCH,
            *(option.split()[0] for option in SERVE),
            "--tables-direct --configure-group",
        ]
    ),
    "schemas": "--schema-registry",
    "schemas check": SCHEMA_FILE,
    "schemas compatibility": "--schema-registry --set --default",
    "schemas delete": "--schema-registry --version --permanent",
    "schemas list": "--schema-registry",
    "schemas register": SCHEMA_FILE,
    "schemas show": "--schema-registry --version",
    "serve": f"{BROKER} --tables-direct",
    "sim": "--design --seed --seeds",
    "sql": "--data --to --exact-csv",
    "tables rebuild": "--types --no-wait",
    "top": "--interval --count",
    "topics alter": "--partitions --config --default",
    "topics create": "--partitions --replicas --config --if-not-exists",
    "topics delete": "--if-exists",
    "topics purge": "--before --partition",
    "trouble": f"""
        {PROMISE} {LAUNCH} --runs --seed --time-limit --jobs --keep-going --no-shrink --strict
        --junit --database --ignore --no-fence --allow-path --allow-server
        --sparse-output --sink-command --source-command --setup
        --check --relay --instances --input --input-* --key-separator --idle-timeout --stop-timeout
        --no-restart --exempt-* --exclude --only --bad-records --known-bugs
        --outage --topic --partitions --port --output
    """,
    "users add": "--password-file",
    "users password": "--password-file",
    "verify": STORES,
}
"""The options that always have an effect, are refused without one, or warn as a case does."""


@pytest.fixture
def run(monkeypatch, tmp_path):
    """Return a function that runs a command line up to the point where its work would begin."""

    def stop(*arguments, **_):
        for argument in arguments:
            getattr(argument, "close", lambda: None)()  # a coroutine that never runs
        raise SystemExit(0)

    for module, name in (
        (serve, "run"),
        (client_options, "carry_out"),
        (sql, "carry_out"),
        (simulator, "replay"),
        (simulator, "run_many"),
        (workbench, "challenge"),
        (cluster, "cluster_state"),
        (top, "_looks"),
        (schemas, "UrlRegistry"),
    ):
        monkeypatch.setattr(module, name, stop)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TIDINGS_PASSWORD", "secret")
    (tmp_path / "file").write_text("n1")

    def run_line(line, status=0, **variables):
        result = CliRunner().invoke(main, shlex.split(line), env=variables, catch_exceptions=False)
        assert result.exit_code == status, result.output
        warnings = [line for line in result.stderr.splitlines() if "has no effect" in line]
        return SimpleNamespace(warnings=warnings, stdout=result.stdout)

    return run_line


@pytest.mark.parametrize(
    ("command", "option"), [(command, option) for command in CASES for option in CASES[command]]
)
def test_option_without_effect_warns_and_keeps_the_exit_status(run, command, option):
    without_effect, with_effect = CASES[command][option]
    name = option.split()[0].replace("--no-tables-", "--tables-")
    result = run(f"{command} {option} {without_effect}")
    assert [line for line in result.warnings if line.startswith(f"Warning: {name} has no effect")]
    assert "has no effect" not in result.stdout
    if with_effect is not None:
        assert run(f"{command} {option} {with_effect}").warnings == []


@pytest.mark.parametrize(("command", "without_effect", "with_effect"), REFUSED)
def test_protective_option_without_effect_is_refused(run, command, without_effect, with_effect):
    name = next(word for word in command.split() if word.startswith("--"))
    (error,) = run(f"{command} {without_effect}", status=2).warnings
    assert error.startswith(f"Error: {name} has no effect")
    assert run(f"{command} {with_effect}").warnings == []


def test_unused_certificate_outside_the_command_line_is_accepted(run, tmp_path):
    (warning,) = run("serve", TIDINGS_SERVE_SSL_KEYSTORE_LOCATION="file").warnings
    assert warning.startswith("Warning: TIDINGS_SERVE_SSL_KEYSTORE_LOCATION in the environment")
    (tmp_path / "server.properties").write_text(
        "listeners=PLAINTEXT://localhost:1\nssl.keystore.location=file\nssl.client.auth=required"
    )
    assert run("serve --config server.properties").warnings == []


@pytest.mark.parametrize("command", COMMANDS)
def test_every_option_has_been_reviewed(command):
    """A new option needs a case above if some command line leaves it without effect."""
    cases = [option.split()[0] for option in CASES.get(command, ())]
    patterns = " ".join([EVERYWHERE, REVIEWED.get(command, ""), *cases])
    context = click.Context(COMMANDS[command])
    options = set(matching_options(context, "*")) - set(matching_options(context, patterns))
    assert [option.opts for option in options] == []


def test_warning_names_the_variable_or_file_of_a_setting(run, tmp_path):
    (tmp_path / "tidings.toml").write_text('rest_proxy_host = "::1"')
    result = run("serve --config tidings.toml", TIDINGS_SERVE_REST_PROXY_PORT="1")
    variable = "TIDINGS_SERVE_REST_PROXY_PORT in the environment"
    assert result.warnings == [
        f"Warning: {source} has no effect without --rest-proxy."
        for source in ("rest_proxy_host in tidings.toml", variable)
    ]


def test_warning_is_json_in_a_json_log(run):
    (line,) = run("serve --log-format json --rest-proxy-port 1").warnings
    assert line.startswith("{")
    assert '"level":"warning"' in line


def test_ambient_broker_variable_causes_no_warning(run):
    assert run("sql query --data .", TIDINGS_BROKER="localhost:1").warnings == []
