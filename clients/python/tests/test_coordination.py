import json
import os
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import PATIENCE, Cluster, eventually

import kvd


def test_watch(db: kvd.Client) -> None:
    old = db.put("a", "old")
    with db.watch(initial=True, prev=True) as watch:
        tx = db.begin()
        tx.delete("a")
        tx.put("z", "x" * (1 << 20))
        tx.put("zz", "")
        tx.commit()
        initial, changes = next(watch), next(watch)
    assert initial.events == [(b"a", b"old", old, None)]
    assert [(e.key, e.value and len(e.value)) for e in changes.events] == [
        (b"a", None),
        (b"z", 1 << 20),
        (b"zz", b""),
    ]
    assert changes.events[0].prev == (b"a", b"old", old)
    with db.watch("zz", after=old) as watch, ThreadPoolExecutor() as pool:
        assert [event.key for event in next(watch).events] == [b"zz"]
        rest = pool.submit(list, watch)
        watch.close()
        assert rest.result(PATIENCE) == []
    with pytest.raises(kvd.NotFoundError):
        db.keyspace("missing").watch()


def test_lock_names_its_process(cluster: Cluster, db: kvd.Client) -> None:
    with db.lock("described", ttl=PATIENCE):
        reported = json.loads(cluster.cli("holders", "described"))["reported"]
    assert (reported["host"], reported["pid"]) == (socket.gethostname(), os.getpid())
    assert reported["user"]


def test_lock_excludes(db: kvd.Client) -> None:
    def increment(_: int) -> int:
        with db.lock("a/b", ttl=PATIENCE) as lock:
            db.put("n", str(int(db.get("n") or 0) + 1))
            return lock.token

    with ThreadPoolExecutor(3) as pool:
        assert len(set(pool.map(increment, range(9)))) == 9
    assert db.get("n") == b"9"
    with db.lock("a/b", ttl=PATIENCE):
        assert db.try_lock("a/b") is None
        with pytest.raises(TimeoutError):
            db.lock("a/b", wait=0.1)
    lock = db.try_lock("a/b")
    assert lock
    lock.release()


def test_lost_lock_is_fenced(cluster: Cluster, db: kvd.Client) -> None:
    first = db.lock("job", ttl=9)
    cluster.cli("lease", "revoke", f"{first.lease.id:x}")
    with pytest.raises(kvd.LeaseLostError):
        db.transact(lambda tx: tx.fence("fence", first))
    with db.lock("job", ttl=PATIENCE) as second:
        db.transact(lambda tx: tx.fence("fence", second))
    with pytest.raises(kvd.FencedError):
        db.transact(lambda tx: tx.fence("fence", first.token))
    with pytest.raises(kvd.LeaseLostError), first:
        assert first.lease.wait_lost(PATIENCE)


def test_deleted_range_spares_fence(db: kvd.Client) -> None:
    def replace(tx: kvd.Transaction, token: int, by_name: bool = False) -> None:
        if by_name:
            tx.delete("job/fence")
        tx.delete_range("job/")
        tx.fence("job/fence", token)

    db.put("job/old", "x")
    db.transact(replace, 9)
    db.transact(replace, 9)
    assert (db.get("job/old"), db.get("job/fence")) == (None, b"9")
    with pytest.raises(kvd.FencedError):
        db.transact(replace, 8)
    db.transact(replace, 9, True)
    assert db.get("job/fence") is None


def test_lease_is_renewed(db: kvd.Client) -> None:
    with db.lease(6) as lease:
        granted = time.monotonic()
        db.put("session", "", lease=lease)
        assert not lease.wait_lost(granted + 6.5 - time.monotonic())
        assert db.get("session") == b""
    eventually(lambda: db.get("session") is None)


def test_group(db: kvd.Client) -> None:
    group = db.group("brokers/eu")
    with group.watch_leader() as leaders, group.watch_members() as members:
        assert (next(leaders), next(members)) == (None, [])
        with group.join("a", "x", ttl=PATIENCE) as a, group.join("b", ttl=PATIENCE) as b:
            first = a.elect()
            assert next(leaders) == ("a", b"x", first.token)
            a.update(b"\xff")
            assert next(leaders) == group.leader() == ("a", b"\xff", first.token)
            assert group.members() == [("a", b"\xff", a.epoch), ("b", b"", b.epoch)]
            assert group.members() in members
            with pytest.raises(TimeoutError):
                b.elect(wait=0)
            first.resign()
            assert group.leader() is None
            second = b.elect()
            assert (first.held, second.held, second.token > first.token) == (False, True, True)
            db.transact(lambda tx: tx.fence("fence", second))
        assert [] in members
