"""Names whose lookups are slow or fail, or that have dead addresses."""

from __future__ import annotations

import contextlib
import socket
import sys
import threading
from collections.abc import Iterator
from typing import Any

import pytest
from both import CLIENTS, run
from cluster import PATIENCE, Cluster

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs all of 127.0.0.0/8")
each_client = pytest.mark.parametrize("client", CLIENTS)


def inner(handle: Any) -> Any:
    return getattr(handle, "_inner", handle)


class Resolver:
    """Replaces the lookups of node.test."""

    def __init__(self) -> None:
        self.ips = ["127.0.0.1"]
        self.delay = 0.0
        self.repaired = threading.Event()
        self._resolve = socket.getaddrinfo

    def __call__(self, host: str, *args: Any, **options: Any) -> Any:
        if host != "node.test":
            return self._resolve(host, *args, **options)
        self.repaired.wait(self.delay)
        if not self.ips:
            raise socket.gaierror(socket.EAI_AGAIN, "the name server has failed")
        return [found for ip in self.ips for found in self._resolve(ip, *args, **options)]


@pytest.fixture
def resolver(monkeypatch: pytest.MonkeyPatch) -> Iterator[Resolver]:
    monkeypatch.setattr(socket, "getaddrinfo", resolver := Resolver())
    yield resolver
    resolver.repaired.set()


@contextlib.contextmanager
def silent(ip: str, port: int) -> Iterator[None]:
    """Make the kernel drop connection attempts, by filling the queue of a listener."""
    with socket.create_server((ip, port), backlog=0), socket.create_connection((ip, port)):
        yield


@each_client
def test_dead_addresses(cluster: Cluster, client: str, resolver: Resolver) -> None:
    port = int(cluster.nodes[0].address.split(":")[1])
    dead = [f"127.0.1.{i}" for i in range(1, 41)]
    resolver.ips = ["127.0.2.1", *dead, "127.0.0.1"]

    async def program(db: Any) -> None:
        transport = inner(db)._origin
        connect = transport.runtime.connect

        def record(host: str, address: tuple[str, int], *args: Any) -> Any:
            tried.add(address[0])
            return connect(host, address, *args)

        transport.runtime.connect = record
        await db.put("names", b"value")

    tried: set[str] = set()
    with contextlib.ExitStack() as stack:
        for ip in dead:
            stack.enter_context(silent(ip, port))
        run(client, program, f"node.test:{port}", discover=False)
    assert tried == {"127.0.0.1"}


@each_client
def test_slow_and_failed_lookups(cluster: Cluster, client: str, resolver: Resolver) -> None:
    async def program(db: Any) -> None:
        resolver.delay = 2  # longer than the first attempts
        await db.put("names", b"value")
        for resolver.ips, resolver.delay in ([], 0), (["127.0.0.1"], 10 * PATIENCE):
            inner(db)._origin._drop_idle()
            assert await db.get("names") == b"value"

    target = cluster.nodes[0].address.replace("127.0.0.1", "node.test")
    run(client, program, target, discover=False)
