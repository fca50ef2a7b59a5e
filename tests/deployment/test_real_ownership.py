"""Brokers given the wrong PostgreSQL or S3 store, and the commands that detect and repair it."""

import pytest

from tests.support.cluster.operator import NO_SERVICES, new_database, read, serving, tidings, write
from tests.support.cluster.real_cluster import output_of
from tests.support.servers import databases
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.small_s3 import small_s3

pytestmark = [pytest.mark.extended, pytest.mark.real]

LARGE_BYTES = 200_000


def test_foreign_bucket_is_refused_and_clone_is_adopted_on_real_stores() -> None:
    with start_or_skip(databases.postgres) as postgres, small_s3() as s3:
        bucket = f"s3://blobs/log?region=us-east-1&endpoint={s3.endpoint}"
        production = ["--order", new_database(postgres, "production"), "--blobs", bucket]
        with serving(production) as broker:
            records = write(broker.address, "amount", 3, LARGE_BYTES)
            assert tidings("verify", *production)[0] == 0
        objects = dict(s3.objects)

        staging = ["--order", new_database(postgres, "staging"), "--blobs", bucket]
        status, output = tidings("serve", "--port", "0", *NO_SERVICES, *staging)
        assert status != 0
        assert "/production), not to cluster" in output
        assert s3.objects == objects

        (key,) = [key for key, (data, _) in objects.items() if b"amount 00002" in data]
        data, crc = objects[key]
        s3.objects[key] = data.replace(b"amount 00002", b"amount 90002"), crc
        status, output = tidings("verify", *production)
        assert status == 1
        assert "LOST     orders 0: offsets 2 to 2: blob data/" in output

        clone = ["--order", new_database(postgres, "clone", "-T", "production"), "--blobs", bucket]
        with serving(clone) as broker:
            assert "deletes no blobs" in output_of(broker)
            assert (
                read(broker.address, timeout_s=3).items() <= {0: records[0], 1: records[1]}.items()
            )
            s3.objects[key] = objects[key]
            assert read(broker.address) == records
        assert tidings("adopt", *clone)[0] == 0
        assert b"/clone" in s3.objects["/blobs/log/journal/owner.blob"][0]


def test_documented_move_to_another_bucket() -> None:
    with start_or_skip(databases.postgres) as postgres, small_s3() as s3:
        order = ["--order", new_database(postgres, "production")]
        old, new = (
            [*order, "--blobs", f"s3://{bucket}/log?region=us-east-1&endpoint={s3.endpoint}"]
            for bucket in ("old", "new")
        )

        def copy_objects() -> None:
            for key, value in list(s3.objects.items()):
                s3.objects[key.replace("/old/", "/new/")] = value

        def assert_refused(stores: list[str], reason: str) -> None:
            status, output = tidings("serve", "--port", "0", *NO_SERVICES, *stores)
            assert status != 0
            assert reason in output

        with serving(old) as broker:
            records = write(broker.address, "before", 2, LARGE_BYTES)
            copy_objects()
            assert_refused(new, "is not that of the running brokers, s3://old/log")
            records |= write(broker.address, "during", 2, LARGE_BYTES)
        copy_objects()
        assert tidings("verify", *new)[0] == 0
        with serving(new) as broker:
            records |= write(broker.address, "after", 2, LARGE_BYTES)
            assert read(broker.address) == records
        assert_refused(old, "is an incomplete copy: it lacks blob data/")
