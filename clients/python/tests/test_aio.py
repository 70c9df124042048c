"""The asyncio client. The conformance suite checks the results of its calls."""

import asyncio
import functools
import gc
import inspect
import itertools
import os
import select
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator, Iterator
from typing import Any, ParamSpec

import pytest
from cluster import PATIENCE, Cluster

import kvd
from kvd import aio
from kvd._request import Request
from kvd._transport import Response
from kvd.aio._bridge import run, suspend
from kvd.aio._socket import Socket

P = ParamSpec("P")
HOUR = 3600  # a TTL whose expiry cannot hide a leak


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A node with no other leases, and with TLS, whose handshake adds points to cancel at."""
    with Cluster(tmp_path_factory.mktemp("aio"), 1, secure=True) as running:
        yield running


def connect(node: Cluster) -> aio.Client:
    return aio.Client(node.target, certs=node.directory / "admin", timeout=PATIENCE)


def open_files() -> int:
    return len(os.listdir("/dev/fd"))


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await asyncio.sleep(0.005)


def asynchronous(test: Callable[P, Awaitable[None]]) -> Callable[P, None]:
    """Run a test in a loop, and check that it leaves no task, socket or unreported error."""

    async def checked(body: Awaitable[None]) -> None:
        errors: list[object] = []
        asyncio.get_running_loop().set_exception_handler(lambda _, error: errors.append(error))
        files = open_files()
        await asyncio.wait_for(body, 2 * PATIENCE)
        assert len(asyncio.all_tasks()) == 1
        assert open_files() <= files
        gc.collect()
        assert not errors

    return functools.wraps(test)(lambda *a, **k: asyncio.run(checked(test(*a, **k))))


class Cancelled:
    """Cancels a coroutine at its nth suspension.

    "early" cancels the wait, "late" cancels once the wait has succeeded, and "always" also cancels
    every later wait, as the scopes of AnyIO do.
    """

    def __init__(self, body: Coroutine[Any, Any, object], n: int, mode: str) -> None:
        self._body, self._n, self._mode = body, n, mode
        self._hit = False

    def __await__(self) -> Generator[Any, None, None]:
        task, error = asyncio.current_task(), None
        assert task
        for step in itertools.count():
            try:
                future = self._body.throw(error) if error else self._body.send(None)
            except StopIteration:
                return
            if step == self._n or (self._hit and self._mode == "always"):
                self._hit = True
                if self._mode == "late":
                    future.add_done_callback(lambda _: task.cancel())
                else:
                    task.cancel()
            try:
                error = None
                yield future
            except asyncio.CancelledError as cancellation:
                error = cancellation

    async def run(self) -> bool:
        """Return whether the coroutine got as far as the cancellation, which it must pass on."""
        await asyncio.wait([task := asyncio.ensure_future(self)])
        if not task.cancelled():
            task.result()
        assert task.cancelled() == self._hit
        return self._hit


each_mode = pytest.mark.parametrize("mode", ["early", "late", "always"])


async def lease(db: aio.Client) -> None:
    async with db.lease(HOUR) as held:
        await db.put("leased", "", lease=held)


async def lock(db: aio.Client) -> None:
    async with db.lock("job", ttl=HOUR):
        assert await db.try_lock("job", ttl=HOUR) is None
        with pytest.raises(TimeoutError):
            await db.lock("job", ttl=HOUR, wait=0.01)


async def lead(db: aio.Client) -> None:
    async with db.group("g").join("a", ttl=HOUR) as member:
        assert await (await member.elect()).resign()


async def watch(db: aio.Client) -> None:
    async with db.watch("watched", after=await db.snapshot()) as keys:
        await db.put("watched", "")
        await anext(keys)
    async with db.group("g").watch_members() as members:
        await anext(members)


@each_mode
@pytest.mark.parametrize("scenario", [lease, lock, lead, watch])
@asynchronous
async def test_cancellation_leaks_nothing(node: Cluster, scenario: Any, mode: str) -> None:
    with kvd.Client(node.target, certs=node.directory / "admin", timeout=PATIENCE) as observer:
        observer.count()
        tasks, files = len(asyncio.all_tasks()), open_files()
        for n in itertools.count():
            async with connect(node) as db:
                hit = await Cancelled(scenario(db), n, mode).run()
                await until(lambda: len(asyncio.all_tasks()) == tasks)
                assert observer._transport.call("GET", "/v1/_leases")["leases"] == []
                assert open_files() - len(db._inner._origin._idle) <= files
            if not hit:
                break
    assert n >= 2


@each_mode
@asynchronous
async def test_cancelled_candidate_never_leads(
    node: Cluster, mode: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def overtaken(request: Request, **options: Any) -> Response:
        if request.method == "POST" and mode != "late":
            withdrawn.wait()
        response = send(request, **options)
        if request.method == "DELETE":
            withdrawn.set()
        return response

    async with connect(node) as db, db.group("e").join("a", ttl=HOUR) as member:
        tasks = len(asyncio.all_tasks())
        transport = db._inner._origin
        send, withdrawn = transport.send, transport.runtime.event()
        monkeypatch.setattr(transport, "send", overtaken)
        assert await Cancelled(member.elect(), 0, mode).run()
        await until(lambda: len(asyncio.all_tasks()) <= tasks)
        assert await member.group.leader() is None

        withdrawn.clear()
        assert await Cancelled(member.elect(), 0, mode).run()
        leadership = await member.elect()
        await until(lambda: len(asyncio.all_tasks()) <= tasks)
        assert await leadership.resign()


@pytest.mark.parametrize("earlier", ["cancelled", "timed", "resigning"])
@asynchronous
async def test_overlapping_elections_agree_with_the_cluster(node: Cluster, earlier: str) -> None:
    async with connect(node) as db:
        for turns in range(1, 20):
            async with db.group(f"{earlier}{turns}").join("a", ttl=HOUR) as member:
                tasks, old = len(asyncio.all_tasks()), await member.elect()
                if earlier != "resigning":
                    await old.resign()
                first = asyncio.create_task(member.elect(wait=0))
                for _ in range(turns):
                    await asyncio.sleep(0)
                if earlier == "resigning":
                    await old.resign()
                    leadership = await first
                else:
                    if earlier == "cancelled":
                        first.cancel()
                    leadership = await member.elect(wait=0)
                    assert leadership.held
                while len(asyncio.all_tasks()) > tasks:
                    await asyncio.sleep(0.005)
                assert leadership.held == (await member.group.leader() is not None)


@asynchronous
async def test_election_follows_a_resignation(node: Cluster) -> None:
    async with connect(node) as db, db.group("f").join("a") as member:
        old = await member.elect()
        resigned, new = await asyncio.gather(old.resign(), member.elect())
        assert (resigned, old.held, new.held) == (True, False, True)


@asynchronous
async def test_waiting_election_blocks_no_other_call(node: Cluster) -> None:
    async with connect(node) as db, db.group("w").join("a") as a, db.group("w").join("b") as b:
        old = await a.elect()
        assert await old.resign()
        other = await b.elect()
        waiting = asyncio.create_task(a.elect())
        await asyncio.sleep(0)
        with pytest.raises(TimeoutError):
            await a.elect(wait=0)
        assert not await old.resign()
        await other.resign()
        assert (await waiting).held


@asynchronous
async def test_lock_is_not_held_during_its_release(
    node: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def observed(request: Request, **options: Any) -> Response:
        held.append(lock.held)
        return send(request, **options)

    held: list[bool] = []
    async with connect(node) as db:
        lock, send = await db.lock("released", ttl=HOUR), db._inner._origin.send
        monkeypatch.setattr(db._inner._origin, "send", observed)
        assert await lock.release()
        assert set(held) == {False}


@asynchronous
async def test_warning_names_the_caller(node: Cluster) -> None:
    async with connect(node) as db:
        values = iter("ab")

        async def conflict_once(tx: aio.Transaction) -> None:
            if await tx.get("warned") is None:
                await db.put("warned", "")
            tx.put("warned", next(values))

        with pytest.warns(RuntimeWarning) as caught:
            await db.transact(conflict_once)
        assert [warning.filename for warning in caught] == [__file__]


@asynchronous
async def test_cancelled_candidate_withdraws_after_a_lost_response(
    node: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def overtaken(request: Request, **options: Any) -> Response:
        if request.method == "POST":
            withdrawn.wait()
        response = send(request, **options)
        if request.method == "POST":
            raise kvd.UnavailableError("the response was lost")
        withdrawn.set()
        return response

    async with connect(node) as db, db.group("u").join("a", ttl=HOUR) as member:
        tasks = len(asyncio.all_tasks())
        transport = db._inner._origin
        send, withdrawn = transport.send, transport.runtime.event()
        monkeypatch.setattr(transport, "send", overtaken)
        assert await Cancelled(member.elect(), 0, "early").run()
        await until(lambda: len(asyncio.all_tasks()) <= tasks)
        assert await member.group.leader() is None


@pytest.mark.parametrize("depth", [0, 3])
@asynchronous
async def test_close_right_after_a_cancellation(
    node: Cluster, depth: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvd.aio._runtime._CLOSE_WAIT", PATIENCE)

    async def work(depth: int) -> None:
        if depth:  # before Python 3.12, each level delays the cancellation by a turn of the loop
            await asyncio.wait_for(work(depth - 1), HOUR)
            return
        async with db.lock("outer", ttl=HOUR), db.lock("inner", ttl=HOUR), db.lease(HOUR):
            holding.set()
            await asyncio.sleep(HOUR)

    async with connect(node) as db:
        holding, task = asyncio.Event(), asyncio.create_task(work(depth))
        await holding.wait()
        task.cancel()
    await asyncio.wait([task])
    with kvd.Client(node.target, certs=node.directory / "admin", timeout=PATIENCE) as observer:
        assert observer._transport.call("GET", "/v1/_leases")["leases"] == []


@asynchronous
async def test_call_that_starts_inside_another() -> None:
    """An eager task takes its first step on the stack of its creator."""

    def inner() -> list[str]:
        return [suspend(asyncio.sleep(0, "inner")) for _ in range(2)]

    def outer() -> list[str]:
        call.send(None)
        return [suspend(asyncio.sleep(0, "outer"))]

    call, creator = run(inner), run(outer)
    creator.send(None)
    assert list(await asyncio.gather(call, creator)) == [["inner", "inner"], ["outer"]]


async def increment(tx: aio.Transaction, key: str) -> None:
    tx.put(key, str(int(await tx.get_for_update(key) or 0) + 1))


@each_mode
@pytest.mark.parametrize("single", [True, False])
@asynchronous
async def test_outcome_of_a_cancelled_write(node: Cluster, single: bool, mode: str) -> None:
    applied = {}
    for n in itertools.count():
        key = f"{single}-{mode}-{n}"
        async with connect(node) as db:
            with kvd.record_writes() as sent:
                write = db.add(key) if single else db.transact(increment, key)
                hit = await Cancelled(write, n, mode).run()
            applied[key] = b"1" if sent and await db.outcome(sent[-1]) else None
            assert await db.get_many(applied) == list(applied.values())
        if not hit:
            break
    assert set(applied.values()) == {None, b"1"}


@asynchronous
async def test_cancelled_reads(node: Cluster) -> None:
    async with connect(node) as db:
        await db.put("one", "1")
        await db.put("two", "2")
        rows, changes = db.scan(), await db.watch("three")
        node.nodes[0].freeze()
        try:
            for call in (db.get("one"), anext(rows), anext(changes), db.lock("cold", ttl=HOUR)):
                with pytest.raises(asyncio.TimeoutError):
                    await asyncio.wait_for(call, 0.02)
        finally:
            node.nodes[0].thaw()
        assert await db.get("two") == b"2"  # not the response to the cancelled call
        with pytest.raises(kvd.KvdError, match="start it again"):
            await anext(rows)
        for mode in ("early", "late"):
            version = await db.put("three", "")
            if mode == "late":
                assert await Cancelled(changes.__anext__(), 0, mode).run()
            assert (await anext(changes)).events[0].version == version


@asynchronous
async def test_watch_ends(node: Cluster) -> None:
    async with connect(node) as db:
        closed, orphan, dropped = [await db.watch("never") for _ in range(3)]
        tasks, files = len(asyncio.all_tasks()), open_files()
        assert await Cancelled(dropped.__anext__(), 0, "early").run()
        del dropped
        await until(lambda: (gc.collect(), len(asyncio.all_tasks()))[1] <= tasks)
        assert open_files() < files
        reads = [asyncio.ensure_future(anext(w, None)) for w in (closed, orphan)]
        await db.count()
        await closed.close()
        assert await reads[0] is None
    with pytest.raises(kvd.KvdError, match="closed"):
        await reads[1]


@asynchronous
async def test_many_tasks(node: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(threading.Thread, "start")
    monkeypatch.delattr("time.sleep")
    async with connect(node) as db:
        await db.put("large", value := os.urandom(4 << 20))
        assert await db.get("large") == value
        files = open_files()
        reads = asyncio.gather(*(db.get("missing") for _ in range(100)))
        await asyncio.sleep(0)
        assert open_files() - files <= 32
        assert set(await reads) == {None}
        await asyncio.gather(*(db.transact(increment, "hot") for _ in range(40)))
        assert await db.get("hot") == b"40"


@asynchronous
async def test_fast_node_does_not_starve_the_loop(
    node: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The client never has to wait for data, as in a long watch that it is slow to decode."""

    def block(sock: Socket, writing: bool) -> None:
        select.select([sock.raw], [sock.raw] if writing else [], [], PATIENCE)

    async with connect(node) as db:
        await db.put("stream", os.urandom(1 << 20))
        monkeypatch.setattr(Socket, "_wait", block)
        starting, turns = asyncio.create_task(db.watch("stream", initial=True)), 0
        while not starting.done():
            await asyncio.sleep(0)
            turns += 1
        await starting.result().close()
        assert turns >= 16  # one for each 64 KiB


@asynchronous
async def test_concurrent_reads_share_a_timestamp(node: Cluster) -> None:
    async def read(tx: aio.Transaction) -> int | None:
        await tx.get("k")
        return tx._inner._state.timestamp

    async with connect(node) as db:
        tx = await db.begin()
        assert len(set(await asyncio.gather(*map(read, [tx, tx.peek] * 4)))) == 1


@asynchronous
async def test_reads_overlap_and_commit_waits(
    node: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    original, waiting, proceed = kvd.Transaction._read, [], asyncio.Event()

    def held(tx: kvd.Transaction, keys: list[bytes]) -> dict[bytes, bytes]:
        if tx._state.timestamp is not None:
            waiting.append(keys)
            suspend(proceed.wait())
        return original(tx, keys)

    monkeypatch.setattr(kvd.Transaction, "_read", held)
    async with connect(node) as db:
        tx = await db.begin()
        tx.put("overlap/sum", "0")
        reads = asyncio.gather(*(tx.get(f"overlap/{i}") for i in range(5)))
        commit = asyncio.create_task(tx.commit())
        await until(lambda: len(waiting) == 4)
        await db.put("overlap/4", "changed")
        proceed.set()
        assert set(await reads) == {None}
        with pytest.raises(kvd.ConflictError):
            await commit


@asynchronous
async def test_tasks_share_a_scan(node: Cluster) -> None:
    async with connect(node) as db:
        await asyncio.gather(*(db.put(f"shared/{i}", "") for i in range(3)))
        tx = await db.begin()
        await tx.get("k")
        rows = tx.scan("shared/")
        assert len(set(await asyncio.gather(*(anext(rows) for _ in range(3))))) == 3


@asynchronous
async def test_retry_with_a_spent_iterator(node: Cluster) -> None:
    async def source() -> AsyncIterator[str]:
        yield "item"

    async def copy(tx: aio.Transaction, items: AsyncIterator[str]) -> None:
        await tx.get("guard")
        async for item in items:
            tx.put(item, "")
            await db.add("guard")

    async with connect(node) as db:
        with pytest.raises(kvd.InvalidError, match="did not start over"):
            await db.transact(copy, source())


@asynchronous
async def test_renewals_and_host_names(cluster: Cluster) -> None:
    target = cluster.target.replace("127.0.0.1", "localhost")
    async with aio.Client(target, timeout=PATIENCE) as db:
        renewed = False
        while not renewed:  # a busy machine may lose the lease
            async with db.lease(2) as held:
                first = held._inner._deadline
                renewed = not await held.wait_lost(1) and held._inner._deadline > first
        assert await held.wait_lost()


@pytest.mark.parametrize("name", aio.__all__)
def test_same_calls(name: str) -> None:
    def calls(cls: type) -> dict[str, object]:
        return {
            attribute: callable(member)
            and [(p.name, p.kind, p.default) for p in inspect.signature(member).parameters.values()]
            for attribute, member in inspect.getmembers(cls)
            if attribute[0] != "_" or (name, attribute) == ("Client", "__init__")
        }

    assert calls(getattr(aio, name)) == calls(getattr(kvd, name))
