"""The same program gives the same result on both clients."""

import contextlib
import contextvars
import functools
import itertools
from collections.abc import Callable
from typing import Any

import pytest
from both import CLIENTS, result, run, spawn
from cluster import PATIENCE, Cluster, put_all

import kvd
from kvd import tuples

Runner = Callable[..., Any]
HOUR = 3600


@pytest.fixture(params=CLIENTS)
def execute(request: pytest.FixtureRequest, cluster: Cluster, db: kvd.Client) -> Runner:
    """Run a program on a keyspace with three keys below "in/", of which one has three versions."""
    db.transact(put_all, ["in/a", "in/b", "in/c"], "1")
    for _ in range(2):
        db.put("in/a", "1")
    options: dict[str, Any] = {"keyspace": db._keyspace, "timeout": PATIENCE}
    return functools.partial(run, request.param, target=cluster.target, **options)


def test_retry_sees_the_same_rows(execute: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kvd._reader._PAGE_ROWS_MAX", 2)

    async def program(db: Any) -> None:
        async def total(tx: Any, rows: Any) -> int:
            attempt = int(await tx.get("attempt") or 0)
            if attempt < 2:
                await db.add("attempt")
            tx.delete("attempt")
            taken = [row async for row in rows] if attempt else [await anext(rows)]
            return len(taken)

        async def nested(_: Any, rows: Any) -> Any:
            return await db.transact(total, rows)

        for source in (db, await db.snapshot(), await db.begin()):
            assert await db.transact(total, source.scan("in/")) == 3
        assert await db.transact(total, rows=db.children("in/")) == 3
        assert await db.transact(total, db.history("in/a", limit=2)) == 2
        assert await db.transact(nested, db.scan("in/")) == 3

    execute(program)


def test_retry_with_other_iterators(execute: Runner) -> None:
    async def program(db: Any) -> None:
        async def take(tx: Any, items: Any, again: int) -> list[Any]:
            if first := await tx.get("guard") is None:
                await db.put("guard", "")
            tx.delete("guard")
            taken = [await anext(items, "ended") for _ in range(2 if first else again)]
            put_all(tx, map(str, range(len(taken))), "")
            return taken

        async def letters(text: str) -> Any:
            for letter in text:
                yield letter

        shared = letters("abcdefghi")
        assert await db.transact(take, shared, 3) == ["a", "b", "c"]
        with pytest.warns(RuntimeWarning, match="1 of its items went unused"):
            assert await db.transact(take, shared, 1) == ["d"]
        with pytest.warns(RuntimeWarning, match="did not start over"):
            assert await db.transact(lambda tx: take(tx, shared, 1)) == ["h"]

        if isinstance(db, kvd.Client):
            assert await db.transact(take, letters("a"), 2) == ["a", "ended"]
        else:  # the one documented difference
            with pytest.raises(kvd.InvalidError, match="did not start over"):
                await db.transact(take, letters("a"), 2)
        for rows in (db.scan("in/"), db.children("in/"), db.history("in/a")):
            await db.delete("guard")
            with pytest.raises(kvd.InvalidError, match="did not start over"):
                await db.transact(functools.partial(take, items=rows, again=1))

    execute(program)


def test_retry_after_closing_an_iterator(db: kvd.Client) -> None:
    """A retry must not take a closed iterator for one that has no more items."""
    db.transact(put_all, ["in/a", "in/b", "in/c"], "1")

    def take(tx: kvd.Transaction, items: Any, first: int, again: int) -> int:
        if is_first := tx.get("guard") is None:
            db.put("guard", "")
        tx.delete("guard")
        with contextlib.closing(items):
            return len(list(itertools.islice(items, first if is_first else again)))

    sources: list[Callable[[], Any]] = [lambda: db.scan("in/"), lambda: (x for x in "abc")]
    for source in sources:
        assert db.transact(take, source(), 2, 2) == 2
        assert db.transact(take, source(), 4, 5) == 3
        with pytest.raises(kvd.InvalidError, match="did not start over"):
            db.transact(take, source(), 1, 2)
        db.delete("guard")


def test_rows(execute: Runner) -> None:
    async def program(db: Any) -> None:
        for source in (db, await db.snapshot(), await db.begin()):
            assert await source.get_many(p.key async for p in source.scan("in/")) == [b"1"] * 3
        history = await db.transact(lambda _: db.history("in/a"))
        assert len([version async for version in history]) == 3
        gone = db.keyspace("missing")
        for rows in (gone.scan(), gone.children(), gone.history("k"), (await gone.begin()).scan()):
            with pytest.raises(kvd.NotFoundError):
                await anext(rows)
            with pytest.raises(kvd.KvdError, match="start it again"):
                await anext(rows)

    execute(program)


def test_exceptions_and_context(execute: Runner) -> None:
    variable = contextvars.ContextVar[str]("variable")

    async def program(db: Any) -> None:
        async def fail(tx: Any, error: BaseException) -> None:
            tx.put("never", await tx.get("in/a"))
            variable.set(variable.get() + "!")
            raise error

        variable.set("")
        for error in (
            KeyError(),
            TimeoutError(),
            kvd.ConflictError(),
            SystemExit(),
            GeneratorExit(),
        ):
            with pytest.raises(type(error)) as caught:
                async with db.lock("parity", ttl=HOUR, wait=0), db.lease(HOUR) as lease:
                    await db.transact(fail, error)
            assert (caught.value, lease.alive) == (error, False)
        assert (variable.get(), await db.get("never")) == ("!!!!!", None)

    execute(program)


def test_scan_sees_the_writes_before_its_call(execute: Runner) -> None:
    async def program(db: Any) -> None:
        await db.put("inbox/1", "")
        tx = await db.begin()
        tx.put("inbox/2", "")
        rows = tx.scan("inbox/")
        tx.delete_range("inbox/")
        tx.put("inbox/3", "")
        assert [pair.key async for pair in rows] == [b"inbox/1", b"inbox/2"]
        assert [pair.key async for pair in tx.scan("inbox/")] == [b"inbox/3"]

    execute(program)


def test_handles(execute: Runner) -> None:
    async def program(db: Any) -> None:
        group = db.group("parity")
        async with group.join("a", ttl=HOUR) as member:
            assert member.group is group
            assert await member.elect() is await member.elect()
        lock = await db.lock("parity", ttl=HOUR)
        with pytest.raises(kvd.LeaseLostError):
            async with lock:
                await lock.lease.revoke()
        assert not await lock.release()
        async with db.watch("quiet") as watch:
            read = spawn(anext, watch, "closed")
        assert await result(read) == "closed"

    execute(program)


def test_conditions_in_a_transaction(execute: Runner) -> None:
    async def program(db: Any) -> None:
        def sign_up(tx: Any, user: str, tenant: str) -> None:
            tx.check(tenant, if_exists=True, if_at_least=1)
            tx.put("email/ann", user, expect=None)
            tx.put("email/ann", user + "!")  # the condition outlasts the write that had it
            tx.put(user, "ann")

        with pytest.raises(kvd.ExpectationError) as unmet:
            await db.transact(sign_up, "user/1", "in/none")
        assert unmet.value.key == b"in/none"
        await db.transact(sign_up, "user/2", "in/a")
        with pytest.raises(kvd.ExpectationError) as unmet:
            await db.transact(sign_up, "user/3", "in/a")
        assert unmet.value.key == b"email/ann"
        assert [pair.key async for pair in db.scan("user/")] == [b"user/2"]

        with pytest.raises(kvd.ExpectationError):
            await db.transact(lambda tx: tx.delete("in/b", if_value="2"))
        with pytest.raises(kvd.ExpectationError):
            await db.transact(lambda tx: tx.add("in/b", if_exists=False))
        with pytest.raises(kvd.ExpectationError):
            await db.transact(lambda tx: tx.check("in/b", expect=None))
        await db.transact(lambda tx: tx.delete("in/b", if_value="1"))
        with pytest.raises(kvd.ExpectationError):
            await db.put("in/b", "", if_exists=True)

        tx = await db.begin()
        tx.delete_range("in/")
        with pytest.raises(kvd.InvalidError, match="already written"):
            tx.check("in/a", if_exists=True)
        with pytest.raises(kvd.InvalidError, match="needs a condition"):
            tx.check("other")

    execute(program)


def test_consumer_commits_once_per_batch(execute: Runner) -> None:
    """The consumer of docs/build/watches.md catches up on 1,000 transactions."""

    def save(tx: Any, orders: int, old: str | None, new: str) -> None:
        tx.put("stats/token", new, expect=old)
        tx.add("stats/orders", orders)

    async def program(db: Any) -> None:
        before = await db.put("start", "")
        for i in range(1000):
            await db.put(f"order/{i}", "")
        token, counts = None, list[int]()
        async with db.watch("order/", after=before, batch=True) as watch:
            while sum(counts) < 1000:
                changes = await anext(watch)
                await db.transact(save, len(changes.events), token, changes.resume_token)
                token = changes.resume_token
                counts.append(len(changes.events))
        print(f"{len(counts)} commits")
        assert (await db.get("stats/orders"), len(counts) <= 6) == (b"1000", True)

    execute(program)


def test_appends(execute: Runner) -> None:
    async def program(db: Any) -> None:
        log = tuples.Subspace("log")
        lease = await db.lease(HOUR)

        async def write(tx: Any) -> list[kvd.Appended]:
            kept = tx.append(log.prefix, "kept", ttl=HOUR)
            removed = tx.append("in/", "removed")
            assert len([pair async for pair in tx.scan(kvd.Range("in/a", "in0"))]) == 3
            with pytest.raises(kvd.InvalidError, match="own append"):
                await tx.count("in/")
            with pytest.raises(kvd.InvalidError, match="no key until"):
                _ = kept.key
            tx.delete_range("in/")
            assert await tx.count("in/") == 0
            tx.put("in/d", "put")
            return [kept, removed, tx.append("in/", "leased", lease=lease)]

        kept, _, leased = await db.transact(write)
        found = [(pair.key, pair.value) async for pair in db.scan()]
        assert found == [(kept.key, b"kept"), (leased.key, b"leased"), (b"in/d", b"put")]
        assert isinstance(tuples.unpack(kept.key)[1], tuples.Versionstamp)
        assert await db.ttl(kept.key) > 0
        async with db.watch(leased.key) as watch:
            await lease.revoke()
            assert (await anext(watch)).events[0].expired

    execute(program)
