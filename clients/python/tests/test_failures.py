"""Kills and freezes nodes, and loses responses. Each test leaves all nodes running."""

import contextlib
import http.client
import http.server
import itertools
import random
import socket
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import PATIENCE, Cluster, eventually, put_all

import kvd

ACCOUNTS = [f"{name}/balance" for name in "abcxyz"]


def test_bank_while_nodes_are_killed(cluster: Cluster, db: kvd.Client) -> None:
    """Every acknowledged transfer is applied once, and a watch sees each of them once."""
    db.transact(put_all, ACCOUNTS, "100")
    acknowledged: list[tuple[str, str, int]] = []
    stop = threading.Event()

    def transfer(tx: kvd.Transaction, source: str, target: str) -> int:
        have, other = (int(value or 0) for value in tx.get_many([source, target]))
        amount = min(have, 7)
        tx.put(source, str(have - amount))
        tx.put(target, str(other + amount))
        tx.add("transfers")
        return amount

    def work() -> None:
        while not stop.is_set():
            source, target = random.sample(ACCOUNTS, 2)
            acknowledged.append((source, target, db.transact(transfer, source, target)))
            assert sum(int(p.value) for p in db.scan() if p.key.endswith(b"/balance")) == 600

    def follow() -> list[int]:
        seen = []
        for changes in watch:
            values = {event.key: event.value for event in changes.events}
            if b"end" in values:
                break
            assert len(values) == 3
            seen.append(int(values[b"transfers"] or 0))
        return seen

    def progress() -> None:
        goal = len(acknowledged) + 15
        eventually(lambda: len(acknowledged) >= goal or any(w.done() for w in workers))

    with ThreadPoolExecutor(5) as pool, db.watch() as watch:
        follower, workers = pool.submit(follow), [pool.submit(work) for _ in range(4)]
        try:
            for _ in range(3):  # the client moves on each time, so this reaches every node
                progress()
                node = cluster.node_of(db)
                node.kill()
                try:
                    progress()
                finally:
                    node.restart()
        finally:
            stop.set()
        for worker in workers:
            worker.result()
        db.put("end", "")
        assert follower.result(PATIENCE) == list(range(1, len(acknowledged) + 1))
    balances = Counter(dict.fromkeys(ACCOUNTS, 100))
    for source, target, amount in acknowledged:
        balances.update({source: -amount, target: amount})
    assert [int(value or 0) for value in db.get_many(ACCOUNTS)] == [balances[a] for a in ACCOUNTS]


def test_restart_of_all_nodes(cluster: Cluster, db: kvd.Client) -> None:
    lock = db.lock("outage", ttl=4)
    with db.watch() as watch:
        db.add("n")
        for node in cluster.nodes:
            node.kill()
        try:
            assert lock.lease.wait_lost(PATIENCE)
        finally:
            for node in cluster.nodes:
                node.start()
        assert db.add("n") == 2
        assert [next(watch).events[0].value for _ in range(2)] == [b"1", b"2"]
    for node in cluster.nodes:
        node.wait_ready()


@contextlib.contextmanager
def losing_responses(address: str) -> Iterator[str]:
    """Run a proxy that passes each request to a node, and disconnects instead of responding."""
    host, port = address.split(":")
    stop = threading.Event()

    def serve() -> None:
        while not stop.is_set():
            with contextlib.suppress(OSError):  # no client has come, or it has given up
                client, _ = listener.accept()
                with client, socket.create_connection((host, int(port))) as node:
                    request = b""
                    while not request.endswith(b"}") and (data := client.recv(1 << 16)):
                        request += data
                    if request.endswith(b"}"):
                        node.sendall(request.replace(b"?timeout=", b"?timeout=2m"))  # 2m longer
                        node.recv(1)

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(0.05)
        pool.submit(serve)
        try:
            yield f"127.0.0.1:{listener.getsockname()[1]}"
        finally:
            stop.set()


def test_lost_response(cluster: Cluster, db: kvd.Client) -> None:
    with losing_responses(cluster.nodes[0].address) as proxy:
        with kvd.Client([proxy, cluster.nodes[1].address], db._keyspace, timeout=PATIENCE) as both:
            both._transport.current = proxy
            assert both.add("n") == 1
        with kvd.Client(proxy, db._keyspace, timeout=2) as alone:
            with pytest.raises(kvd.AmbiguousError) as caught:
                alone.add("n")
            committed = db.outcome(caught.value.idempotency_key)
    assert db.get("n") == (b"2" if committed else b"1")
    with kvd.Client(proxy, timeout=0.3) as gone, pytest.raises(kvd.UnavailableError):
        gone.put("never", "sent")


def test_lost_response_of_an_append(cluster: Cluster, db: kvd.Client) -> None:
    with losing_responses(cluster.nodes[0].address) as proxy:
        with kvd.Client([proxy, cluster.nodes[1].address], db._keyspace, timeout=PATIENCE) as both:
            both._transport.current = proxy
            keys = [both.transact(kvd.Transaction.append, "log/", "resent").key]
        with kvd.Client(proxy, db._keyspace, timeout=2) as alone:
            tx = alone.begin()
            unknown = tx.append("log/", "settled")
            with pytest.raises(kvd.AmbiguousError) as caught:
                tx.commit()
            if committed := db.outcome(caught.value.idempotency_key):
                keys.append(unknown.key_at(committed))
    assert [pair.key for pair in db.scan("log/")] == keys


def test_frozen_node(cluster: Cluster, db: kvd.Client) -> None:
    """A client that was given one node moves on when that node keeps its connections open."""
    node = cluster.nodes[0]
    with kvd.Client(node.address, db._keyspace, timeout=40) as single:
        eventually(lambda: single.count() == 0 and len(single._transport._addresses) == 3)
        with single.watch() as watch:
            node.freeze()
            try:
                assert single.add("n") == 1
                assert next(watch).events[0].value == b"1"
            finally:
                node.thaw()
    assert db.add("n") == 2


@contextlib.contextmanager
def rewriting(address: str, responses: Iterator[tuple[int, bytes]]) -> Iterator[str]:
    """Run a proxy that passes on each request, and replaces the responses to POSTs."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            with contextlib.closing(http.client.HTTPConnection(address)) as node:
                node.request(self.command, self.path, body)
                response = node.getresponse()
                real = response.status, response.read()
            status, content = next(responses, real) if body else real
            self.send_response(status)
            self.end_headers()
            self.wfile.write(content)

        def do_POST(self) -> None:
            self.do_GET()

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server, ThreadPoolExecutor() as pool:
        pool.submit(server.serve_forever, 0.05)
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def test_responses_of_proxies(cluster: Cluster, db: kvd.Client) -> None:
    node = cluster.nodes[0].address
    pages = iter([(200, b'{"sum":"'), *((s, b"<html>") for s in (200, 408, 429, 502, 504))])
    with (
        rewriting(node, pages) as proxy,
        kvd.Client(proxy, db._keyspace, timeout=PATIENCE, discover=False) as behind,
    ):
        assert (behind.add("n"), list(pages)) == (1, [])

    # The proxy has repeated an applied write at a node that is stopping.
    stopping = 503, b'{"error":{"kind":"unavailable","message":"stopping"}}\n'
    with (
        rewriting(node, itertools.repeat(stopping)) as proxy,
        kvd.Client(proxy, db._keyspace, timeout=PATIENCE, discover=False) as behind,
    ):
        assert behind.count() == 1
        behind._transport.timeout = 2
        with pytest.raises(kvd.AmbiguousError):
            behind.add("n")
