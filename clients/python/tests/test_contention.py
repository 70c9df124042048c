"""Bounds, claims and priorities. The conformance suite checks their results without competition."""

import base64
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
from cluster import eventually

import kvd


def test_bounds_hold_under_competition(db: kvd.Client) -> None:
    def take(_: int) -> int:
        try:
            return db.add("stock", -1, if_at_least=1)
        except kvd.ExpectationError:
            return -1

    db.put("stock", "10")
    with ThreadPoolExecutor(8) as pool:
        assert sorted(pool.map(take, range(16))) == [-1] * 6 + list(range(10))


def test_bounds_are_never_dropped(db: kvd.Client) -> None:
    with pytest.raises(TypeError):
        db.add("n", if_at_most=None)  # type: ignore[arg-type]
    tx = db.begin()
    tx.add("n", -1, if_at_least=1)
    with pytest.raises(kvd.InvalidError, match="already written"):
        tx.add("n", -1, if_at_least=1)
    tx.delete_range("n")
    with pytest.raises(kvd.ExpectationError):
        tx.commit()


def test_claim_keeps_the_age_and_priority(db: kvd.Client) -> None:
    def began(token: str | None) -> float:
        """Return the hour at which the transaction of a token counts as having begun."""
        return (int.from_bytes(base64.urlsafe_b64decode(token or "")[2:10], "big") >> 18) / 3.6e6

    plain, urgent, loser = db.begin(), db.with_priority(5).begin(), db.with_priority(-3).begin()
    assert (plain.get_for_update("a"), urgent.get_for_update("b"), loser.get("c")) == (None,) * 3
    token = plain._state.retry_token
    plain.get_for_update("z")
    assert plain._state.retry_token == token
    assert round(began(token) - began(urgent._state.retry_token)) == 5
    db.put("c", "")
    loser.put("c", "")
    with pytest.raises(kvd.ConflictError) as caught:
        loser.commit()
    assert round(began(token) - began(caught.value.retry_token)) == -3


def test_claims_take_turns(db: kvd.Client) -> None:
    def second_waits() -> bool:  # false if the claim expires on a busy machine
        first, second = db.with_priority(1).begin(), db.begin()
        value = (first.get_for_update("n") or b"") + b"+"
        read = pool.submit(second.get_for_update, "n")
        wait([read], timeout=0.03)
        waited = not read.done()
        first.put("n", value)
        first.commit()
        return read.result() == value and waited

    with ThreadPoolExecutor() as pool:
        eventually(second_waits)


def test_quiet_watch_has_new_tokens(db: kvd.Client) -> None:
    with db.watch("quiet", progress=True) as watch:
        first = next(watch)
        later = next(changes for changes in watch if changes != first)
    assert first.events == later.events == []
    version = db.put("quiet", "")
    with db.watch("quiet", resume=later.resume_token) as watch:
        assert next(watch).events[0].version == version


def test_keyspaces(db: kvd.Client) -> None:
    name = db._keyspace + "-new"
    db.create_keyspace(name, scheme="hash", buckets=2, retention=7200).put("k", "", ttl=3600)
    assert 3000 < (db.create_keyspace(name, exist_ok=True).ttl("k") or 0) < 3601
    assert [k[2:] for k in db.keyspaces() if k.name == name] == [("hash", 2, 7200)]
