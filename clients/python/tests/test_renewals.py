"""Nothing else that a process does with its client may cost it a lease."""

import asyncio
import contextlib
import os
import resource
import socket
import threading
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from both import CLIENTS, result, run, sleep, spawn
from cluster import PATIENCE, Cluster

import kvd
from kvd import aio

HOUR = 3600
each_client = pytest.mark.parametrize("client", CLIENTS)


@contextlib.contextmanager
def few_descriptors(free: int) -> Iterator[Callable[[], None]]:
    """Lower the limit, and yield a function that takes all descriptors that are left."""
    limits, taken = resource.getrlimit(resource.RLIMIT_NOFILE), []

    def exhaust() -> None:
        with contextlib.suppress(OSError):
            while True:
                taken.append(os.open(os.devnull, os.O_RDONLY))

    highest = max(map(int, os.listdir("/dev/fd")))
    resource.setrlimit(resource.RLIMIT_NOFILE, (highest + free, limits[1]))
    try:
        yield exhaust
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        for descriptor in taken:
            os.close(descriptor)


def inner(handle: Any) -> Any:
    return getattr(handle, "_inner", handle)


def renewed_or_lost(lease: Any) -> Callable[[], bool]:
    deadline = inner(lease)._deadline
    return lambda: inner(lease)._deadline > deadline or not lease.alive


@each_client
@pytest.mark.parametrize("kind", ["one lock", "many locks", "election"])
def test_more_waiters_than_descriptors(
    cluster: Cluster, client: str, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvd._coordination._QUEUED_MAX", 30)
    monkeypatch.setattr("kvd._coordination._LISTENING_MAX", 8)
    monkeypatch.setattr("kvd._coordination._POLL_INTERVAL", 0.3)
    monkeypatch.setattr("kvd._coordination._WAIT_MAX", 2)
    stem = uuid.uuid4().hex
    names = [f"{stem}{n if kind == 'many locks' else ''}" for n in range(45)]

    async def program(db: Any) -> None:
        async def take(name: str) -> Any:
            if kind != "election":
                return (await db.lock(name, ttl=HOUR)).release
            member = await db.group(name).join(uuid.uuid4().hex, ttl=HOUR)
            return (await member.elect()).resign

        async def wait(name: str) -> Any:
            return await (await take(name))()

        with few_descriptors(40):
            releases = [await take(name) for name in set(names)]
            waiters = [spawn(wait, name) for name in names]
            await sleep(0.5)
            await db.put(stem, "the holder can still work")
            assert not any(waiter.done() for waiter in waiters)
            assert {await release() for release in releases} == {True}
            assert {await result(waiter) for waiter in waiters} == {True}

    run(client, program, cluster.target, timeout=PATIENCE)


@each_client
def test_failover_without_descriptors(cluster: Cluster, client: str) -> None:
    """Watches, stuck calls and the program compete for each descriptor while a node is frozen."""
    node = cluster.nodes[0]

    async def program(db: Any) -> None:
        async def watch() -> None:
            async with db.watch("quiet"):
                while not over():
                    await sleep(0.1)

        while len(inner(db)._origin._addresses) < 4:
            await db.count()
        with few_descriptors(40) as exhaust:
            async with db.lock(uuid.uuid4().hex) as lock:
                over = renewed_or_lost(lock.lease)
                node.freeze()
                try:
                    exhaust()
                    calls = [spawn(watch) for _ in range(10)]
                    calls += [spawn(db.get, "k") for _ in range(10)]
                    while not over():
                        exhaust()
                        await sleep(0.02)
                finally:
                    node.thaw()
        for call in calls:
            await result(call)

    run(client, program, node.address.replace("127.0.0.1", "localhost"), timeout=PATIENCE)


@each_client
def test_stuck_resolver(cluster: Cluster, client: str, monkeypatch: pytest.MonkeyPatch) -> None:
    resolve, repaired = socket.getaddrinfo, threading.Event()

    def stuck(host: str, *args: Any, **options: Any) -> Any:
        if host == "localhost" and not options.get("flags"):
            repaired.wait(PATIENCE)
        return resolve(host, *args, **options)

    async def program(db: Any) -> None:
        async with db.lease(5) as lease:
            over = renewed_or_lost(lease)
            monkeypatch.setattr(socket, "getaddrinfo", stuck)
            inner(db)._origin._drop_idle()
            while not over():
                await sleep(0.02)
            repaired.set()
            assert lease.alive

    target = cluster.nodes[1].address.replace("127.0.0.1", "localhost")
    run(client, program, target, timeout=PATIENCE, discover=False)


def test_full_executor(cluster: Cluster) -> None:
    async def program(db: aio.Client) -> None:
        loop, done = asyncio.get_running_loop(), threading.Event()
        loop.set_default_executor(ThreadPoolExecutor(1))
        loop.run_in_executor(None, done.wait)
        try:
            assert await (await db.lock("executor", ttl=HOUR)).release()
        finally:
            done.set()

    run("asyncio", program, cluster.target.replace("127.0.0.1", "localhost"))


@each_client
def test_stuck_calls_hold_up_no_others(cluster: Cluster, client: str) -> None:
    async def program(db: Any) -> None:
        transport = inner(db)._origin
        attempt, repaired = transport._attempt, transport.runtime.event()

        def stuck(address: str, request: Any, *rest: object) -> Any:
            assert "stuck" not in request.path or repaired.wait(PATIENCE)
            return attempt(address, request, *rest)

        await db.get("missing")
        transport._attempt = stuck
        calls = [spawn(db.get, "stuck") for _ in range(40)]
        assert await result(spawn(db.get, "missing")) is None
        repaired.set()
        assert {await result(call) for call in calls} == {None}

    run(client, program, cluster.target, timeout=PATIENCE)


@each_client
def test_closing_ends_the_renewals(cluster: Cluster, client: str) -> None:
    async def program(db: Any) -> None:
        async with db.lock(uuid.uuid4().hex, ttl=HOUR) as lock:
            await db.close()
            assert not lock.held
        with pytest.raises(kvd.KvdError, match="closed"):
            await db.lease()

    run(client, program, cluster.target, timeout=PATIENCE)


def test_threads_that_wait_take_turns(db: kvd.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kvd._runtime._THREADS_MAX", 2)
    attempt, slots = db._origin._attempt, threading.Semaphore(2)

    def counted(*args: Any) -> Any:
        assert slots.acquire(blocking=False), "too many requests are in flight"
        try:
            return attempt(*args)
        finally:
            slots.release()

    with db.lock("turns", ttl=HOUR), ThreadPoolExecutor(10) as pool:
        monkeypatch.setattr(db._origin, "_attempt", counted)
        assert set(pool.map(lambda _: db.try_lock("turns", ttl=HOUR), range(10))) == {None}
