"""Long calls through a proxy that drops the bodies of GET and DELETE."""

import contextlib
import http.client
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cluster import PATIENCE, Cluster

import kvd

LONG = "k" * 5000


@contextlib.contextmanager
def behind_proxy(node: str, keyspace: str) -> Iterator[kvd.Client]:
    class Proxy(BaseHTTPRequestHandler):
        def forward(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if len(self.path) > 4500:
                self.send_error(414)
                return
            with contextlib.closing(http.client.HTTPConnection(node)) as upstream:
                dropped = self.command in ("GET", "DELETE")
                upstream.request(self.command, self.path, None if dropped else body)
                response = upstream.getresponse()
                self.send_response_only(response.status)
                self.end_headers()
                self.wfile.write(response.read())

        do_GET = do_DELETE = do_POST = forward  # noqa: N815

    with ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        address = f"127.0.0.1:{server.server_port}"
        try:
            with kvd.Client(address, keyspace, timeout=PATIENCE, discover=False) as client:
                yield client
        finally:
            server.shutdown()


def test_same_meaning(cluster: Cluster, db: kvd.Client) -> None:
    db.put("-", "placeholder")
    db.put(LONG, "long", ttl=3600)
    with behind_proxy(cluster.nodes[0].address, db._keyspace) as behind:
        assert behind.count(LONG) == 1
        assert [entry.value for entry in behind.children(LONG)] == [b"long"]
        assert [version.value for version in behind.history(LONG)] == [b"long"]
        assert behind.expires_at(LONG)
        behind._transport.call("DELETE", f"/v1/{db._keyspace}/keys/{LONG}")
    assert [pair.key for pair in db.scan()] == [b"-"]
