"""The client follows the advice of an overloaded node, and does not multiply its load."""

import asyncio
import itertools
import json
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest
from both import CLIENTS, result, run, spawn
from cluster import PATIENCE, Cluster

import kvd
from kvd import aio
from kvd._budget import RetryBudget
from kvd._errors import error_of
from kvd._request import Request
from kvd._transport import Response

each_client = pytest.mark.parametrize("client", CLIENTS)


def overload(millis: int) -> dict[str, object]:
    return {"kind": "unavailable", "message": "overloaded", "retry_after_millis": millis}


class Node(ThreadingHTTPServer):
    """A node that refuses a request if advise returns a number of milliseconds for its path."""

    request_queue_size = 256

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.advise: Callable[[str], int] = lambda _: 0
        self.proxied = False
        self.refused: list[str] = []


class Handler(BaseHTTPRequestHandler):
    server: Node

    def respond(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, message = 200, dict[str, object](cluster_id="1", timestamp="7")
        if "_cluster" not in self.path and (millis := self.server.advise(self.path)):
            self.server.refused.append(self.path)
            status, message = 503, {"error": overload(millis)}
        self.send_response_only(status)
        if self.server.proxied:
            self.send_header("Via", "1.1 proxy")
        self.end_headers()
        self.wfile.write(json.dumps(message).encode() + b"\n")

    do_GET = do_POST = respond  # noqa: N815


@pytest.fixture
def node() -> Iterator[Node]:
    with Node() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


class Script:
    """Replaces a client's clock and network. Attempts raise the errors in turn, then succeed."""

    def __init__(self, db: kvd.Client, patch: pytest.MonkeyPatch) -> None:
        self.db = db
        self.time = 0.0
        self.errors: list[kvd.KvdError] = []
        self.attempts: list[tuple[float, str]] = []  # with their times and addresses
        patch.setattr("kvd._transport.now", lambda: self.time)
        patch.setattr(db._transport, "_budget", RetryBudget(0))
        patch.setattr(db._transport, "_attempt", self._attempt)
        patch.setattr(db._transport.runtime, "sleep", self._sleep)

    def _sleep(self, seconds: float) -> None:
        self.time += seconds

    def _attempt(self, address: str, *_: object) -> Response:
        self.attempts.append((self.time, address))
        if self.errors:
            raise self.errors.pop(0)
        return Response(b'{"timestamp": "7"}', "", self.time)


@pytest.fixture
def script(monkeypatch: pytest.MonkeyPatch) -> Iterator[Script]:
    with kvd.Client("127.0.0.1:1,127.0.0.1:2", cluster_id=1, discover=False, timeout=10) as db:
        yield Script(db, monkeypatch)


def test_waits_as_advised(script: Script) -> None:
    pauses = set()
    for _ in range(50):
        script.errors = [error_of(overload(200))]
        assert script.db.put("k", "v") == 7
        (first, _), (second, _) = script.attempts[-2:]
        pauses.add(round(second - first, 6))
    assert 0.2 <= min(pauses) < max(pauses) <= 0.4
    assert len({address for _, address in script.attempts}) == 1


def test_gives_up_at_once(script: Script) -> None:
    script.errors = [error_of(overload(6000))]
    with pytest.raises(kvd.UnavailableError) as caught:
        script.db.put("k", "v")
    assert (caught.value.retry_after, script.time, len(script.attempts)) == (6, 0, 1)


def test_refusal_does_not_settle_an_earlier_attempt(script: Script) -> None:
    script.errors = [kvd.AmbiguousError("lost"), error_of(overload(6000))]
    with pytest.raises(kvd.AmbiguousError):
        script.db.put("k", "v")


def test_lasting_overload_gets_a_trickle(script: Script) -> None:
    script.errors = [error_of(overload(20)) for _ in range(1000)]
    with pytest.raises(kvd.UnavailableError) as caught:
        script.db.put("k", "v")
    assert caught.value.retry_after == 0.02
    assert 30 < len(script.attempts) <= 1 + 10 + 5 * 10
    addresses = [address for _, address in script.attempts]
    assert 1 <= sum(a != b for a, b in itertools.pairwise(addresses)) <= 10


def test_budget_follows_the_successes() -> None:
    budget = RetryBudget(0)
    assert sum(budget.take(0) for _ in range(100)) == 10
    refused = 0
    for _ in range(1005):
        budget.settle(taken=False, served=True)
        refused += budget.take(0)
    assert refused == 100
    assert sum(budget.take(3600) for _ in range(100)) == 10


def test_successful_retries_cost_nothing(script: Script) -> None:
    for _ in range(100):
        script.errors = [error_of(overload(1))]
        script.db.put("k", "v")
    assert script.time <= 100 * 0.002


def test_empty_budget_spares_failovers_and_leases(
    script: Script, monkeypatch: pytest.MonkeyPatch
) -> None:
    transport = script.db._transport
    monkeypatch.setattr(transport._budget, "take", lambda _: False)
    script.errors = [kvd.UnavailableError("no leader") for _ in range(20)]
    assert script.db.put("k", "v") == 7
    for request in (
        Request("POST", "/v1/_leases/1/renew", {}),
        Request("DELETE", "/v1/_locks/job", {}, urgent=True),
        Request("POST", "/v1/_outcome", {}),
    ):
        script.errors = [error_of(overload(20)) for _ in range(20)]
        transport.send(request)
    script.errors = [error_of(overload(20))]
    with pytest.raises(kvd.UnavailableError):
        script.db.put("k", "v")


@each_client
@pytest.mark.parametrize("proxied", [False, True])
def test_error_has_the_advice(client: str, node: Node, proxied: bool) -> None:
    async def program(db: Any) -> None:
        with pytest.raises(kvd.AmbiguousError if proxied else kvd.UnavailableError) as write:
            await db.put("k", "v")
        with pytest.raises(kvd.UnavailableError) as read:
            await db.get("k")
        assert write.value.retry_after == read.value.retry_after == 600

    node.advise, node.proxied = lambda _: 600_000, proxied
    run(client, program, node.address, discover=False, timeout=PATIENCE)
    assert len(node.refused) == 2


@each_client
def test_burst_completes(client: str, node: Node) -> None:
    async def program(db: Any) -> None:
        jobs = [spawn(db.keyspace(f"space{n}").put, "k", "v") for n in range(100)]
        assert [await result(job) for job in jobs] == [7] * 100

    def refuse_each_once(path: str) -> int:
        return 0 if any(p.split("?")[0] == path.split("?")[0] for p in node.refused) else 20

    node.advise = refuse_each_once
    run(client, program, node.address, discover=False, timeout=PATIENCE)
    assert len(node.refused) >= 100


def test_waiting_calls_can_be_overtaken_and_cancelled(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        async with aio.Client(node.address, discover=False, timeout=1800) as db:
            waiting = [asyncio.ensure_future(db.keyspace("busy").put("k", "v")) for _ in range(100)]
            await asyncio.sleep(0)
            assert await asyncio.wait_for(db.put("k", "v"), PATIENCE) == 7
            for task in waiting:
                assert task.cancel()
            await asyncio.wait(waiting)

    monkeypatch.setattr("kvd.aio._runtime._STUCK_AFTER", 1800)
    node.advise = lambda path: 600_000 if "/busy/" in path else 0
    asyncio.run(main())


@each_client
def test_repeated_conflicts_name_the_key(
    client: str,
    cluster: Cluster,
    db: kvd.Client,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def program(db: Any, conflicts: int) -> None:
        async def disturbed(tx: Any) -> None:
            if int(await tx.get(b"hot\xff") or 0) < conflicts:
                await db.add(b"hot\xff")
            tx.put("other", "v")

        await db.transact(disturbed)

    monkeypatch.setattr("kvd._client._CONFLICTS_WARNED", 2)
    run(client, program, cluster.target, 1, keyspace=db._keyspace, timeout=PATIENCE)
    assert not caplog.messages
    run(client, program, cluster.target, 4, keyspace=db._keyspace, timeout=PATIENCE)
    (message,) = caplog.messages
    assert r"2 times, last on key b'hot\xff'" in message
