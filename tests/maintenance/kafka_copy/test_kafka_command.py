"""`tidings copy --from kafka://…` as a command, and what only a real Kafka would send it."""

import json
import struct
from types import SimpleNamespace
from urllib.request import ProxyHandler, Request, build_opener

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from tests.support.cli.copy_process import copying
from tidings import testing
from tidings.cli import main
from tidings.cli.operations import copy_from_kafka
from tidings.cli.operations.copy import copy
from tidings.client.configs import Config
from tidings.client.consumer import Fetched
from tidings.deployment.stored_retention import BUILT_IN, TOPIC_DEFAULTS
from tidings.embedded import NewRecord
from tidings.errors import Corrupt
from tidings.inputs.config_type import Removal
from tidings.inputs.deleting_configs import KEEPING_ALL, configs_of
from tidings.maintenance.kafka_copy.batches import placed, source_batches
from tidings.maintenance.kafka_copy.configs import retention_defaults, topic_configs
from tidings.protocol.batches.fetched import OldFormat
from tidings.protocol.batches.records import NO_PRODUCER, with_header
from tidings.testing.security import Security
from tidings.types import TopicPartition

ORDERS = TopicPartition("orders", 0)
MALFORMED = (5).to_bytes(8) + with_header(b"not gzip", 2, 1, (0, 0), NO_PRODUCER)[8:]


def registry(broker, path, body=None):
    data, headers = body and json.dumps(body).encode(), {"Content-Type": "application/json"}
    request = Request(f"{broker.schema_registry_url}/{path}", data, headers)
    with build_opener(ProxyHandler({})).open(request) as response:
        return json.load(response)


@pytest.mark.extended
@pytest.mark.real
def test_move_needs_a_confirmation_and_keeps_schema_ids(tmp_path):
    with testing.broker() as old:
        old.create_topic("orders")
        old.append("orders", [b"first"])
        for kind in ("int", "long"):
            registry(old, f"subjects/{kind}/versions", {"schema": f'"{kind}"'})
        with copying(old.bootstrap_servers, tmp_path) as process:
            process.stdin.close()
            assert "not confirmed" in process.finish(1)
        with pytest.raises(Corrupt, match="tidings copy"), testing.broker(data=tmp_path):
            pass
        with copying(old.bootstrap_servers, tmp_path) as process:
            process.answer("maybe")
            process.wait_for("Enter yes to finish")
            assert process.output.count("Account of the copy so far") == 2
            old.append("orders", [b"last"])
            process.answer("yes")
            assert "holds a complete copy" in process.finish()
        with testing.broker(data=tmp_path) as new:
            assert new.records("orders") == old.records("orders")
            assert registry(new, "schemas/ids/2") == registry(old, "schemas/ids/2")
            assert registry(new, "subjects/next/versions", {"schema": '"bytes"'})["id"] == 3


@pytest.mark.real
def test_incomplete_snapshot_exits_with_3_by_default(tmp_path):
    with testing.broker() as old:
        old.create_topic("orders")
        settings = {"bootstrap.servers": old.bootstrap_servers, "log_level": 0}
        stuck = Producer(settings | {"transactional.id": "stuck"})
        stuck.init_transactions(60)
        stuck.begin_transaction()
        stuck.produce("orders", b"undecided")
        stuck.flush(60)

        def run(name, *options):
            places = [f"--from=kafka://{old.bootstrap_servers}", f"--to={tmp_path / name}"]
            return CliRunner().invoke(copy, [*places, "--keep-source", *options])

        assert run("normal").exit_code == 0
        old.append("orders", [b"paid"])
        plain, strict = run("plain", "--no-strict"), run("strict", "--json")
        stuck.abort_transaction(60)
    assert (plain.exit_code, strict.exit_code) == (0, 3)
    assert "partial copy, which lacks 1 acknowledged record" in plain.stdout
    assert "complete" not in plain.output.replace(str(tmp_path), "")
    (partition,) = json.loads(strict.stdout)["partitions"]
    assert partition["remainder"]["transaction"]["transactional_id"] == "stuck"


@pytest.mark.real
def test_user_who_may_not_see_all_topics_must_name_them(tmp_path):
    with testing.broker(security=Security(protocol="SASL_PLAINTEXT", super_users=["admin"])) as old:
        for topic in ("orders", "payments"):
            old.create_topic(topic)
        old.allow("alice", "ALL", topic="orders")
        file = tmp_path / "client.properties"
        file.write_text("\n".join(map("=".join, old.client("alice").properties.items())))

        def run(name, *options):
            places = [f"--from=kafka://{old.bootstrap_servers}", f"--to={tmp_path / name}"]
            return CliRunner().invoke(copy, [*places, f"--command-config={file}", *options])

        for options in (["--yes"], ["--keep-source"], ["--keep-source", "--exclude-topic=other"]):
            refused = run("named", *options)
            assert refused.exit_code == 3
            assert all(text in refused.output for text in ("super user", "--topic", "--no-strict"))
            assert not (tmp_path / "named").exists()
        named = run("named", "--keep-source", "--topic=orders")
        lenient = run("lenient", "--keep-source", "--no-strict")
    assert (named.exit_code, lenient.exit_code) == (0, 0)
    assert "complete copy of the selected topics and groups that this user can see" in named.stdout
    assert "partial copy, which lacks any topics and groups that ACLs hide" in lenient.stdout


@pytest.mark.extended
@pytest.mark.real
def test_move_that_would_lose_unread_records_ends_only_with_no_strict(tmp_path):
    with testing.broker() as old:
        old.create_topic("orders", configs={"retention.ms": "1000"})
        old.append("orders", [NewRecord(b"old", timestamp_ms=1), NewRecord(b"old", timestamp_ms=2)])
        address = f"--broker={old.bootstrap_servers}"
        reset = ["groups", "reset", "billing", "--topic=orders", "--to=1", "--create", "--yes"]
        assert CliRunner().invoke(main, [*reset, address]).exit_code == 0
        with copying(old.bootstrap_servers, tmp_path) as process:
            process.wait_for("Then enter yes")
            assert "billing would lose unread records. Raise the retention" in process.output
            process.answer("yes")
            assert "add --no-strict" in process.finish(3)
        with pytest.raises(Corrupt, match="tidings copy"), testing.broker(data=tmp_path):
            pass
        with copying(old.bootstrap_servers, tmp_path, "--yes", "--no-strict") as process:
            assert "holds a partial copy" in process.finish()


@pytest.mark.parametrize("is_interactive", [False, True])
def test_only_a_person_is_asked_again_about_new_deletions(is_interactive, monkeypatch):
    monkeypatch.setattr(copy_from_kafka, "is_interactive", lambda: is_interactive)
    monkeypatch.setattr(copy_from_kafka.Confirmation, "_read_answer", lambda _: None)
    confirmation = copy_from_kafka.Confirmation(print, print, is_given=False)
    confirmation.ask(SimpleNamespace(deletions={("orders", None)}))
    assert confirmation.accepts(SimpleNamespace(deletions={("orders", None)}))
    lagging = SimpleNamespace(deletions={("orders", None), ("orders", "billing")})
    assert confirmation.accepts(lagging) is not is_interactive


@pytest.mark.extended
@pytest.mark.real
def test_renewed_token_is_read_when_the_copy_reconnects(tmp_path):
    with testing.broker(security=Security(mechanism="OAUTHBEARER")) as old:
        old.create_topic("orders")
        client, file = old.client("alice"), tmp_path / "token"
        token = client.confluent_kafka["oauth_cb"](None)[0]
        file.write_text(token)
        options = (
            f"--ca-file={client.properties['ssl.truststore.location']}",
            f"--token-file={file}",
        )
        with copying(old.bootstrap_servers, tmp_path / "new", *options) as process:
            process.wait_for("has caught up")
            file.write_text(token[:-8])
            old.restart()
            process.wait_for("SASL_AUTHENTICATION_FAILED")
            file.write_text(token)
            process.answer("yes")
            assert "holds a complete copy" in process.finish()


@pytest.mark.real
def test_snapshot_uses_tls_and_a_login(tmp_path):
    with testing.broker(security="SASL_SSL") as old:
        old.create_topic("orders")
        file = tmp_path / "client.properties"
        file.write_text("\n".join(map("=".join, old.client("alice").properties.items())))
        options = [f"--from=kafka://{old.bootstrap_servers}", f"--to={tmp_path / 'new'}"]
        assert "TLS" in CliRunner().invoke(copy, options).output
        assert not (tmp_path / "new").exists()
        result = CliRunner().invoke(copy, [*options, "--keep-source", f"--command-config={file}"])
        assert "compared 0 MB of 1 topics" in result.output


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--from old --to new --topic orders", "--topic requires --from kafka://"),
        ("--from old --to new --json", "--json requires --from kafka://"),
        ("--from old --to new --tls", "--tls requires --from kafka://"),
        ("--from old --to kafka://127.0.0.1:1", "MirrorMaker"),
        ("--from kafka://127.0.0.1:1/orders --to new", "--topic to select"),
        ("--from kafka://127.0.0.1:1 --from-blobs s3://old --to new", "Omit --from-blobs"),
    ],
)
def test_misplaced_option_is_refused(options, message):
    result = CliRunner().invoke(copy, options.split())
    assert result.exit_code == 2
    assert message in result.output


@pytest.mark.parametrize("magic", [0, 1])
def test_old_message_format_is_refused_by_name(magic):
    body = bytes([0, 0, 0, 0, magic, 0]) + bytes(8 * magic) + struct.pack(">ii", -1, -1)
    fetched = Fetched(0, struct.pack(">qi", 0, len(body)) + body, ())
    with pytest.raises(OldFormat, match=f"partition 0 of orders: .* format v{magic}"):
        list(source_batches(ORDERS, fetched))


def test_damaged_batch_is_refused():
    with pytest.raises(Corrupt, match="offset 5 in partition 0 of orders"):
        list(source_batches(ORDERS, Fetched(0, MALFORMED[:-1] + b"?", ())))


def test_undecodable_batch_after_a_gap_keeps_its_bytes_and_offsets():
    (batch,) = source_batches(ORDERS, Fetched(0, MALFORMED, ()))
    filler, kept = placed(ORDERS, batch, 2)
    assert (filler.expected_offset, filler.record_count) == (2, 3)
    assert (kept.expected_offset, kept.data[16:]) == (5, MALFORMED[16:])


def test_configs_of_other_versions_are_translated_or_listed():
    inherited = {
        "retention.ms": "604800000",
        "segment.ms": "604800000",
        "message.format.version": "3.0-IV1",
        "message.timestamp.difference.max.ms": "9223372036854775807",
    }
    own = {"remote.storage.enable": "true", "confluent.tier.enable": "true"}
    configs = [
        Config(name, value, name in own, is_read_only=False, default=None, is_secret=False)
        for name, value in (inherited | own).items()
    ]
    stored, unknown, notes = topic_configs(tuple(configs))
    assert stored == {
        "retention.ms": "604800000",
        "message.timestamp.after.max.ms": "9223372036854775807",
        "retention.bytes": "-1",
        "cleanup.policy": "",
    }
    assert unknown == ("cleanup.policy", "retention.bytes")
    assert all(name in note for name, note in zip(own, notes, strict=True))


@pytest.mark.parametrize("missing", configs_of(Removal.COMPACTION, Removal.TOMBSTONES))
def test_compacted_topic_stores_all_deleting_configs_and_guesses_none(missing):
    values = {name: BUILT_IN[name] for name in TOPIC_DEFAULTS if name != missing}
    values |= {"cleanup.policy": "compact"}
    configs = (
        Config(name, value, is_set=False, is_read_only=False, default=None, is_secret=False)
        for name, value in values.items()
    )
    stored, unknown, _ = topic_configs(tuple(configs))
    assert (stored, unknown) == (values | {missing: KEEPING_ALL[missing]}, (missing,))


@pytest.mark.parametrize(
    ("units", "expected"),
    [
        ({"hours": "2"}, "7200000"),
        ({"hours": "-1"}, "-1"),
        ({"hours": "2", "minutes": "1"}, "60000"),
    ],
)
def test_finest_unit_of_the_default_retention_applies(units, expected):
    configs = {f"log.retention.{unit}": value for unit, value in units.items()}
    assert retention_defaults(configs)["retention.ms"] == expected


def test_compaction_defaults_of_the_source_are_stored():
    configs = {"log.roll.hours": "1000", "log.cleaner.delete.retention.ms": "999999999"}
    defaults = retention_defaults(configs)
    assert (defaults["segment.ms"], defaults["delete.retention.ms"]) == ("3600000000", "999999999")
    assert (defaults["retention.ms"], defaults["min.compaction.lag.ms"]) == ("-1", "0")
