"""A transaction keeps its age across its attempts."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import kvd
from kvd._errors import error_of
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


@pytest.mark.parametrize(
    ("parts", "quoted"), [({"cause": "no leader"}, "no leader"), ({}, "unavailable")]
)
def test_unknown_outcome_claims_nothing(
    db: kvd.Client, monkeypatch: pytest.MonkeyPatch, parts: dict[str, str], quoted: str
) -> None:
    db.put("k", "0")
    lost = [kvd.AmbiguousError("the connection was closed")]

    def refuse(*_: object) -> Response:
        refusal = {"kind": "unavailable", "message": "no leader; the request had no effect"}
        raise lost.pop() if lost else error_of(refusal | parts)

    with monkeypatch.context() as patch:
        patch.setattr(db._transport, "_attempt", refuse)
        patch.setattr(db._transport, "timeout", 1)
        with pytest.raises(kvd.AmbiguousError) as caught:
            db.add("k")
    assert str(caught.value).endswith(f"is unknown: {quoted}")
