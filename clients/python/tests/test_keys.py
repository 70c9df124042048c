import os
import random
import shutil
from datetime import datetime, timedelta, timezone
from pathlib import Path

import pytest
from cluster import PATIENCE, Cluster, eventually, put_all, run

import kvd


def test_any_bytes(db: kvd.Client) -> None:
    keys = sorted(
        [bytes(range(256)), b"a//b/../c", b"a+b c?d#e%41", "é\u2028".encode(), b"\xff" * 8192]
    )
    for key in keys:
        version = db.put(key, key)
        assert db.get_pair(key) == (key, key, version)
        assert [pair.key for pair in db.scan(key)] == [key]
        assert db.count(key) == 1
    assert db.get_many([*keys, "missing"]) == [*keys, None]
    large = random.randbytes(8 << 20)
    db.put("empty", "")
    db.put("large", large)
    assert (db.get("empty"), db.get("missing"), db.get("large") == large) == (b"", None, True)
    with pytest.raises(kvd.InvalidError):
        db.put("large", large + b"x")
    with pytest.raises(TypeError):
        db.put("number", 5)  # type: ignore[arg-type]
    with pytest.raises(kvd.NotFoundError):
        db.keyspace("missing").get("a")


def test_conditions_and_history(db: kvd.Client) -> None:
    first = db.put("k", "1", if_version=kvd.ABSENT)
    with pytest.raises(kvd.ExpectationError):
        db.put("k", "2", if_version=kvd.ABSENT)
    second = db.put("k", "", if_version=first)
    with pytest.raises(kvd.ExpectationError):
        db.delete("k", if_value="1")
    third = db.delete("k", if_value="")
    assert list(db.history("k")) == [(third, None), (second, b""), (first, b"1")]
    assert db.snapshot(first).get("k") == b"1"


def test_scans_page_through_one_snapshot(db: kvd.Client) -> None:
    keys = [b"%s/%04d" % (level, i) for level in (b"a", b"z") for i in range(1100)]
    db.transact(put_all, [*keys, b"top"], "v")
    assert [(e.key, e.is_prefix) for e in db.children()] == [
        (b"a/", True),
        (b"top", False),
        (b"z/", True),
    ]
    assert [p.key for p in db.scan("z/", reverse=True, limit=2)] == [b"z/1099", b"z/1098"]
    assert db.count(kvd.Range("a", "")) == 0
    scan = db.scan()
    first = next(scan)
    db.delete_range("z/")
    assert [first.key] + [pair.key for pair in scan] == sorted([*keys, b"top"])
    assert db.count() == 1101
    with pytest.raises(ValueError, match="Range"):
        db.delete_range("")


def test_expiry(db: kvd.Client) -> None:
    assert db.add("hits", ttl=3600, keep_ttl=True) == 1
    first = db.expires_at("hits")
    assert first
    assert abs(first - datetime.now(timezone.utc) - timedelta(hours=1)).total_seconds() < PATIENCE
    assert db.add("hits", 2, ttl=timedelta(days=1), keep_ttl=True) == 3
    later = db.expires_at("hits")
    assert later
    assert later - first < timedelta(seconds=PATIENCE)
    assert db.add("hits") == 4
    pair, missing = db.get_pairs(["hits", "none"], with_expiry=True)
    assert pair
    assert (pair.expires_at, missing) == (later, None)
    assert tuple(pair) == (b"hits", b"4", pair.version)
    assert [p.expires_at for p in db.scan(with_expiry=True)] == [later]
    assert db.add("hits", no_ttl=True) == 5
    assert db.expires_at("hits") is None
    with db.watch("hits", prev=True) as watch:
        db.renew("hits", 0.05)
        (renewal,), (expiry,) = next(watch).events, next(watch).events
    assert (renewal.expired, expiry.expired) == (False, True)
    assert expiry.prev == (b"hits", b"5", renewal.version)
    eventually(lambda: db.get("hits") is None)
    with pytest.raises(KeyError):
        db.expires_at("hits")
    with pytest.raises(KeyError):
        db.renew("hits", 1)


@pytest.mark.filterwarnings("ignore:.*multi-threaded.*:DeprecationWarning")
def test_fork(db: kvd.Client) -> None:
    def work(key: str) -> bool:
        return all(db.add(key) == n for n in range(1, 31))

    db.put("connected", "")
    if (child := os.fork()) == 0:
        try:
            os._exit(0 if work("child") else 1)
        finally:
            os._exit(2)
    assert work("parent")
    assert os.waitpid(child, 0)[1] == 0


def test_tls_and_users(tmp_path: Path) -> None:
    with Cluster(tmp_path, 1, secure=True) as cluster:
        cluster.cli("user", "add", "app")
        cluster.cli("user", "grant", "app", "write", "default", "app/")
        token = cluster.cli("user", "token", "app", "-o", "raw")
        (tmp_path / "trust").mkdir()
        shutil.copy(tmp_path / "ca/ca.crt", tmp_path / "trust")
        run("kvd", "cert", "ca", "--out", tmp_path / "stranger")

        def put(key: str, certs: Path | None, token: str | None = None) -> None:
            with kvd.Client(cluster.target, certs=certs, token=token, timeout=PATIENCE) as db:
                db.put(key, "v")

        put("app/a", cluster.certificate("app"))
        put("app/b", tmp_path / "trust", token)
        for key, certs, secret, why in [
            ("other", tmp_path / "trust", token, "may not write"),
            ("app/c", tmp_path / "trust", "wrong", "token is wrong"),
            ("app/c", tmp_path / "stranger", token, "TLS failed"),
            ("app/c", None, None, "encrypted connections only"),
        ]:
            with pytest.raises(kvd.DeniedError, match=why):
                put(key, certs, secret)
        with pytest.raises(ValueError, match="needs TLS"):
            put("app/c", None, token)

        # A watch must not retry forever once its certificates no longer work.
        db = kvd.Client(cluster.target, certs=tmp_path / "trust", token=token, timeout=PATIENCE)
        with db, db.watch("app/") as watch:
            shutil.copy(tmp_path / "stranger/ca.crt", tmp_path / "trust")
            cluster.nodes[0].kill()
            cluster.nodes[0].restart()
            with pytest.raises(kvd.DeniedError, match="TLS failed"):
                next(watch)
