"""Lost locks, forks, retries and doubtful arguments must not go unnoticed."""

import io
import itertools
import os
import shutil
from collections.abc import Iterable
from pathlib import Path

import pytest
from cluster import PATIENCE, Cluster, eventually, put_all, run

import kvd


def test_release_reports_a_loss(cluster: Cluster, db: kvd.Client) -> None:
    assert db.lock("lost", ttl=3600).release()
    with pytest.raises(kvd.LeaseLostError), db.lock("lost", ttl=3600) as lock:
        cluster.cli("lease", "revoke", f"{lock.lease.id:x}")
    group = db.group("lost")
    with group.join("a", ttl=3600) as member:
        first, same = member.elect(), member.elect()
        assert (first.resign(), same.held) == (True, False)
        second = member.elect()
        with group.join("a", ttl=3600):
            assert not second.resign()


def test_renewal_notices_a_loss(db: kvd.Client) -> None:
    with db.group("taken").join("a", ttl=9) as member:
        lock, leadership = db.lock("taken", ttl=9), member.elect()
        db._transport.call("DELETE", "/v1/_locks/taken", lease=lock.lease.id)
        member._call("DELETE", "candidates")
        eventually(lambda: not lock.held and not leadership.held)


@pytest.mark.filterwarnings("ignore:.*multi-threaded.*:DeprecationWarning")
def test_child_leaves_its_parent_alone(db: kvd.Client) -> None:
    group = db.group("fork")
    with (
        db.lock("fork", ttl=3600) as lock,
        group.join("a", ttl=3600) as member,
        db.watch() as read,
        db.watch() as closed,
    ):
        leadership, connection = member.elect(), closed._stream._socket
        if (child := os.fork()) == 0:
            try:
                assert not lock.held
                db.put("k", "child")
                assert next(read).events[0].value == b"child"
                leadership.resign()
                for owned in (closed, read, member, lock, db):
                    owned.__exit__(None)
                os._exit(0)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == 0
        db.put("k", "parent")
        for watch in (read, closed):
            assert [next(watch).events[0].value for _ in range(2)] == [b"child", b"parent"]
        assert closed._stream._socket is connection
        assert leadership.resign()


def test_retry_keeps_its_input(db: kvd.Client) -> None:
    def store(tx: kvd.Transaction, keys: Iterable[str]) -> None:
        if tx.get("~") is None:
            db.put("~", "")  # makes the first attempt conflict
        put_all(tx, (key.strip() for key in keys), "")

    for keys in ((key for key in "ab"), map(str, "ab"), io.StringIO("a\nb")):
        db.transact(store, keys=keys)
        assert [pair.key for pair in db.scan()] == [b"a", b"b", b"~"]
        db.delete_range(kvd.Range.all())
    captured = iter("abcd")
    with pytest.warns(RuntimeWarning, match="start over") as caught:
        db.transact(lambda tx: store(tx, [next(captured)]))
    assert caught[0].filename == __file__
    db.delete("~")
    with pytest.raises(kvd.InvalidError, match="start over"):
        db.transact(lambda tx: store(tx, captured))
    db.delete("~")
    with pytest.warns(RuntimeWarning, match="2 of its items went unused"):
        db.transact(lambda tx, keys: store(tx, keys if tx.get("~") is None else []), iter("ab"))


def test_iterator_arguments_keep_their_behavior(db: kvd.Client) -> None:
    shared, _ = itertools.tee("ab")
    assert [db.transact(lambda _, items: next(items), shared) for _ in range(2)] == ["a", "b"]
    assert db.transact(lambda _, items: items.send(None), (key for key in "ab")) == "a"

    def first_line(tx: kvd.Transaction, lines: Iterable[str]) -> None:
        if tx.get("line") is None:
            db.put("line", "")  # makes the first attempt conflict
        tx.put("line", next(iter(lines)))

    db.transact(first_line, io.TextIOWrapper(io.BytesIO(b"a\nb\n")))
    assert db.get("line") == b"a\n"
    ids = (str(n) for n in itertools.count())

    def insert_if_absent(tx: kvd.Transaction) -> None:
        if tx.get("k") is None:
            db.put("k", "other")
            tx.put("k", next(ids))

    with pytest.warns(RuntimeWarning, match="start over"):
        db.transact(insert_if_absent)
    assert db.get("k") == b"other"


def test_blank_arguments(db: kvd.Client) -> None:
    db.put("k", "", expect=None)
    with pytest.raises(kvd.ExpectationError):
        db.put("k", "second", expect=None)
    db.delete("k", expect=b"")
    for key in ("a", "m", "z", b"\xff"):
        db.put(key, "")
    blanks = [kvd.Range.prefix(""), kvd.Range.key(""), kvd.tuples.Subspace().range()]
    blanks += [kvd.Range(), kvd.Range(..., ...)]
    for keys in (*blanks, kvd.Range("", "m"), kvd.Range("m", ""), kvd.Range("m", None)):
        with pytest.raises(ValueError, match="empty"):
            db.delete_range(keys)
    assert db.count(kvd.Range("", None)) == db.count(kvd.Range()) == 4
    for keys, left in (kvd.Range.prefix(b"\xff"), 3), (kvd.Range(end="m"), 2), (kvd.Range("z"), 1):
        db.delete_range(keys)
        assert db.count() == left
    with pytest.raises(ValueError, match="lease"):
        db.put("k", "", lease=0)
    db.watch(resume=None, initial=True).close()
    with pytest.raises(ValueError, match="empty"):
        db.begin().keyspace("")
    with pytest.raises(TypeError):
        db.add("n", None)  # type: ignore[arg-type]


def test_buffers_are_copied(db: kvd.Client) -> None:
    buffer, tx = bytearray(b"a"), db.begin()
    tx.put(buffer, memoryview(buffer))
    own, scan, history = tx.scan(buffer), db.scan(buffer), db.history(buffer)
    buffer[:] = b"b"
    assert next(own).key == b"a"
    tx.commit()
    assert next(scan).value == next(history).value == b"a"


def test_renew_keeps_the_lease(db: kvd.Client) -> None:
    with db.lease(3600) as lease:
        db.put("k", "", lease=lease)
        db.renew("k", 3600)
    eventually(lambda: db.get("k") is None)


def test_snapshots_and_watches_end_with_their_keyspace(cluster: Cluster, db: kvd.Client) -> None:
    version, name = db.put("a", ""), db._keyspace
    snapshots = [
        db.snapshot(),
        db.snapshot(version),
        db.keyspace("default").snapshot().keyspace(name),
    ]
    with db.watch() as watch:
        cluster.cli("keyspace", "drop", name, "--yes")
        cluster.cli("keyspace", "create", name)
        eventually(lambda: db.get("a") is None)
        for _ in range(2):
            with pytest.raises((kvd.NotFoundError, kvd.InvalidError)):
                next(watch)
    for s in snapshots:
        for read in (s.get, s.count, s.scan, s.children, s.history):
            with pytest.raises(kvd.NotFoundError):
                list(read("a"))  # type: ignore[arg-type]
        with pytest.raises(kvd.NotFoundError):
            db.watch(after=s)
    assert db.snapshot().count() == 0


def test_credentials(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(tmp_path, 1, secure=True) as cluster:
        cluster.cli("user", "add", "app")
        cluster.cli("user", "grant", "app", "write", "default")
        cluster.cli("user", "grant", "app", "write", "_leases", "locks/")
        trust, token, stranger = tmp_path / "trust", tmp_path / "token", tmp_path / "stranger"
        trust.mkdir()
        (trust / "ca.crt").write_bytes(
            "# Zürich\n".encode() + (tmp_path / "ca/ca.crt").read_bytes()
        )
        (trust / "tls.crt").touch()
        run("kvd", "cert", "ca", "--out", tmp_path / "ca2")
        run("kvd", "cert", "client", "--ca", tmp_path / "ca2", "--out", stranger, "app")
        shutil.copy(trust / "ca.crt", stranger)
        for certs, secret in [(trust, "wrong"), (trust, None), (stranger, None), (None, None)]:
            for size in (1, 4 << 20):
                db = kvd.Client(cluster.target, certs=certs, token=secret, timeout=PATIENCE)
                with db, pytest.raises(kvd.DeniedError):
                    db.put("k", bytes(size))

        foreign = cluster.certificate("app")
        (foreign / "ca.crt").rename(foreign / "peer-ca.crt")
        with kvd.Client(cluster.target, certs=foreign, timeout=PATIENCE) as db:
            assert db.count() == 0

        token.write_text(cluster.cli("user", "token", "app"))
        with monkeypatch.context() as patch:
            patch.chdir(tmp_path)
            db = kvd.Client(cluster.target, certs="trust", token_file="token", timeout=PATIENCE)
        (trust / "ca.crt").write_text("")  # as in the middle of a renewal
        with db:
            assert db.get(b"\xff" * 8192) is None  # a long first request
            with db.lock("rotated", ttl=3600), db.watch() as watch:
                cluster.cli("user", "revoke", "app", "all-tokens")
                with pytest.raises(kvd.DeniedError):
                    eventually(lambda: not db.put("large", bytes(4 << 20)))
                token.write_text(cluster.cli("user", "token", "app"))
                db.put("k", "rotated")
                assert any(changes.events[0].value == b"rotated" for changes in watch)
            with pytest.raises(kvd.LeaseLostError) as caught, db.lock("denied", ttl=3600):
                cluster.cli("user", "revoke", "app", "write", "_leases", "locks/")
            assert isinstance(caught.value, kvd.DeniedError)
