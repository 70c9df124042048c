"""A transaction keeps its age across its attempts."""

import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import kvd
from kvd._request import Prepared, Request
from kvd._transport import Response


def test_slow_scan_commits_under_constant_writes(db: kvd.Client) -> None:
    stop, attempts = threading.Event(), 0

    def write(key: str) -> None:
        while not stop.wait(0.005):
            db.add(key)

    def total(tx: kvd.Transaction) -> int:
        nonlocal attempts
        attempts += 1
        found = sum(int(pair.value) for pair in tx.scan())
        if attempts <= 2:  # these lose even if the writers get no CPU time
            db.add("a")
        time.sleep(0.3)
        tx.put("total", str(found))
        return found

    with ThreadPoolExecutor(2) as pool:
        writers = [pool.submit(write, key) for key in "az"]
        try:
            found = db.transact(total)
        finally:
            stop.set()
        for writer in writers:
            writer.result()
    (stored,) = db.scan("total")
    assert sum(int(pair.value) for pair in db.snapshot(stored.version - 1).scan()) == found


def lose(db: kvd.Client, tx: kvd.Transaction) -> kvd.ConflictError:
    tx.put("copy", tx.get("a") or b"")
    db.add("a")
    with pytest.raises(kvd.ConflictError) as caught:
        tx.commit()
    return caught.value


def test_node_without_retry_tokens(db: kvd.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    while not (token := lose(db, db.begin()).retry_token):
        assert db.add("tries") < 10  # a commit that was resent may be "aborted", without a token
    attempt, refused = db._transport._attempt, set()

    def older(address: str, request: Request, prepared: Prepared, limit: float) -> Response:
        body = json.loads(prepared.body or b"{}")
        if any("lease" in fence for fence in body.get("fences", ())):
            raise kvd.InvalidError('"lease" is not a field of Fence, which has []')
        if "retry_token" in body:
            refused.add(body["retry_token"])
            raise kvd.InvalidError('"retry_token" is not a field of CommitRequest, which has []')
        try:
            return attempt(address, request, prepared, limit)
        except kvd.ConflictError as error:
            raise kvd.ConflictError(str(error)) from None

    monkeypatch.setattr(db._transport, "_attempt", older)
    assert lose(db, db.begin()).retry_token is None
    assert not refused
    assert lose(db, db.begin(retry_token=token)).retry_token == token
    with db.lock("older-node", ttl=600) as lock:
        tx = db.begin(retry_token=token)
        tx.fence("fence", lock)
        tx.put("copy", "done")
        tx.commit()
    assert (db.get("copy"), refused) == (b"done", {token})


def test_node_without_placeholders(db: kvd.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    # A node refuses any other segment next to its field, as an older node refuses "-".
    target = Prepared.target
    monkeypatch.setattr(Prepared, "target", lambda *a, **k: target(*a, **k).replace("/-", "/x"))
    assert (db.add("a//b"), db.get("a//b"), next(db.history("a//b")).value) == (1, b"1", b"1")
    with db.group("a b").join("c/d", ttl=600), db.group("a b").watch_members() as watch:
        assert [member.name for member in next(watch)] == ["c/d"]


def test_unknown_outcome_claims_nothing(db: kvd.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    db.put("k", "0")
    lost = [kvd.AmbiguousError("the connection was closed")]

    def refuse(*_: object) -> Response:
        refusal = 'key "a; try again" has no leader; the request had no effect; try again'
        raise lost.pop() if lost else kvd.UnavailableError(refusal)

    with monkeypatch.context() as patch:
        patch.setattr(db._transport, "_attempt", refuse)
        patch.setattr(db._transport, "timeout", 1)
        with pytest.raises(kvd.AmbiguousError) as caught:
            db.add("k")
    assert str(caught.value).endswith('key "a; try again" has no leader')
