import contextlib
import random
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from types import EllipsisType

import pytest
from cluster import Cluster, eventually, put_all

import kvd


def test_reads_see_own_writes(db: kvd.Client) -> None:
    """Compare random transactions with a dictionary."""
    rng, model = random.Random(1), dict[bytes, bytes]()
    keys = [b"a", b"a\0", b"b", b"l", b"m", b"y", b"\xff"]
    bounds: list[bytes | EllipsisType] = [..., *keys]
    for _ in range(30):
        tx = db.begin()
        for _ in range(12):
            key, number = rng.choice(keys), rng.randrange(-9, 9)
            span = kvd.Range(rng.choice(bounds), rng.choice(bounds))
            match rng.choice(["put", "put", "add", "add", "delete", "clear", "get", "scan"]):
                case "put":
                    tx.put(key, str(number))
                    model[key] = b"%d" % number
                case "add":
                    tx.add(key, number)
                    model[key] = b"%d" % (int(model.get(key, 0)) + number)
                case "delete":
                    tx.delete(key)
                    model.pop(key, None)
                case "clear":
                    tx.delete_range(kvd.Range.all() if span == kvd.Range() else span)
                    model = {k: v for k, v in model.items() if k not in span}
                case "get":
                    assert tx.get(key) == model.get(key)
                case "scan":
                    reverse, limit = rng.random() < 0.5, rng.choice([None, 1, 2])
                    want = sorted(((k, v) for k, v in model.items() if k in span), reverse=reverse)
                    assert [p[:2] for p in tx.scan(span, reverse=reverse, limit=limit)] == want[
                        :limit
                    ]
                    assert tx.count(span) == len(want)
        tx.commit()
        assert {pair.key: pair.value for pair in db.scan()} == model


READS: list[tuple[Callable[[kvd.Transaction], object], str, bool]] = [
    (lambda tx: tx.get("missing"), "missing", True),
    (lambda tx: tx.peek.get("b"), "b", False),
    (lambda tx: list(tx.scan()), "zz", True),
    (lambda tx: list(tx.peek.scan()), "b", False),
    (lambda tx: list(tx.scan(limit=1)), "a", True),
    (lambda tx: next(tx.scan()), "b", True),
    (lambda tx: next(tx.scan()), "c", False),
    (lambda tx: next(tx.scan(reverse=True)), "z", True),
    (lambda tx: next(tx.scan(reverse=True)), "x", False),
]


def test_what_conflicts(db: kvd.Client) -> None:
    for read, written, conflicts in READS:
        db.delete_range(kvd.Range.all())
        db.transact(put_all, ["b", "y"], "v")
        tx = db.begin()
        read(tx)
        tx.put("result", "")
        db.put(written, "changed")
        with pytest.raises(kvd.ConflictError) if conflicts else contextlib.nullcontext():
            tx.commit()


def test_keyspaces_commit_together(cluster: Cluster, db: kvd.Client) -> None:
    cluster.cli("keyspace", "create", "hashed", "--scheme", "hash", "--partitions", "3")

    def append(tx: kvd.Transaction, fail: bool) -> int:
        n = tx.keyspace("hashed").count("item/")
        tx.keyspace("hashed").put(f"item/{n}", "")
        tx.add("items")
        if fail:
            raise KeyError
        return n

    with ThreadPoolExecutor(3) as pool:
        assert sorted(pool.map(lambda _: db.transact(append, False), range(9))) == list(range(9))
    with pytest.raises(KeyError):
        db.transact(append, fail=True)
    assert (db.get("items"), db.keyspace("hashed").count()) == (b"9", 9)


def test_misuse_is_reported(db: kvd.Client) -> None:
    db.put("text", "x")
    with pytest.raises(kvd.InvalidError, match="has ended"):
        list(db.transact(lambda tx: tx.scan()))
    with pytest.raises(TypeError, match="lazy"):
        db.transact(lambda tx: (tx.get(key) for key in "ab"))
    with pytest.raises(kvd.KvdError, match=r"integer|number"):
        db.add("text")


def test_recreated_keyspace(cluster: Cluster, db: kvd.Client) -> None:
    db.put("a", "100")
    writing, getting, scanning = (db.begin() for _ in range(3))
    for tx in (writing, getting, scanning):
        assert tx.get("a") == b"100"
    cluster.cli("keyspace", "drop", db._keyspace, "--yes")
    cluster.cli("keyspace", "create", db._keyspace)
    eventually(lambda: db.get("a") is None)  # the old partitions serve until they are sealed

    writing.put("a", "90")
    for step in (writing.commit, lambda: getting.get("z"), lambda: list(scanning.scan())):
        with pytest.raises(kvd.NotFoundError, match="dropped"):
            step()
    assert db.get("a") is None
