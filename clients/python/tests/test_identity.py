"""Addresses that lead to another cluster."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from cluster import PATIENCE, Cluster, Node

import kvd


@pytest.fixture(autouse=True)
def wait_for_slow_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kvd._transport._SEED_WAIT", PATIENCE)
    monkeypatch.setattr("kvd._transport._GONE_AFTER", PATIENCE)


def id_of(cluster: Cluster) -> int:
    return int(json.loads(cluster.cli("status", "-o", "json"))["cluster_id"])


def test_stray_address(cluster: Cluster, tmp_path: Path) -> None:
    with Cluster(tmp_path, 1) as other, other.client() as there:
        with kvd.Client(f"{other.target},{cluster.target}", timeout=PATIENCE) as db:
            db._transport.current = other.target
            db.put("stray", "v")
        with cluster.client() as db:
            assert db.get("stray") == b"v"
            db._transport.current = other.target  # as if a node advertised it
            db.put("stray", "w")
        stated = kvd.Client(other.target, cluster_id=id_of(cluster), timeout=PATIENCE)
        with stated, pytest.raises(kvd.InvalidError, match=f"cluster {id_of(other)}, not"):
            stated.put("stray", "x")
        assert there.count() == 0


def test_replaced_cluster(tmp_path: Path) -> None:
    (tmp_path / "own").mkdir()
    with Cluster(tmp_path / "own", 1) as cluster, cluster.client() as db:
        db.put("k", "old")
        tx, group, own = db.begin(), db.group("g"), cluster.nodes[0]
        tx.put("tx", "v")
        own.kill()
        cluster.nodes[0] = Node(tmp_path / "empty", cluster.target, [])
        cluster.nodes[0].wait_ready()

        db._transport.timeout = 2
        for call in (lambda: db.get("k"), lambda: db.put("k", "new"), tx.commit, group.members):
            with pytest.raises(kvd.ClusterChangedError, match=f"to cluster {id_of(cluster)}, not"):
                call()
        with cluster.client() as new:
            assert new.count() == 0

        cluster.nodes[0].kill()
        cluster.nodes[0] = own
        own.start()
        own.wait_ready()
        db._transport.timeout = PATIENCE
        assert db.get("k") == b"old"


@pytest.mark.parametrize("cluster_id", [None, 42])
def test_old_node_gets_no_write(cluster_id: int | None) -> None:
    received: set[tuple[str, str]] = set()

    class OldNode(BaseHTTPRequestHandler):
        """Responds as a node of 0.3.0 does to a route that it lacks."""

        def respond(self) -> None:
            received.add((self.command, self.path))
            body = b'{"error":{"kind":"invalid","message":"no such route"}}\n'
            self.send_response(404)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_POST = do_PUT = respond  # noqa: N815

    with ThreadingHTTPServer(("127.0.0.1", 0), OldNode) as server:
        serving = threading.Thread(target=server.serve_forever)
        serving.start()
        try:
            db = kvd.Client(f"127.0.0.1:{server.server_port}", cluster_id=cluster_id)
            with db, pytest.raises(kvd.KvdError, match="upgrade the nodes") as caught:
                db.put("k", "v")
        finally:
            server.shutdown()
            serving.join()
    assert (caught.value.kind, received) == ("too_new", {("GET", "/v1/_cluster")})


@pytest.mark.parametrize("bad", ["", 0, -1, 1 << 64, "prod", True])
def test_malformed_id(cluster: Cluster, bad: int | str) -> None:
    with pytest.raises(ValueError, match="not a cluster ID"):
        kvd.Client(cluster.target, cluster_id=bad)
