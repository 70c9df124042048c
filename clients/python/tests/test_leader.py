"""Moving to the node that leads a client's keys."""

import contextlib
import http.client
from pathlib import Path

import pytest
from cluster import PATIENCE, Cluster, eventually

import kvd
from kvd._transport import _HINTS_TO_FOLLOW


def leader_named_at(address: str) -> str | None:
    with contextlib.closing(http.client.HTTPConnection(address, timeout=PATIENCE)) as connection:
        connection.request("GET", "/v1/default/keys/led")
        return connection.getresponse().getheader("Kvd-Leader")


def test_moves_to_the_leader(cluster: Cluster) -> None:
    with cluster.client() as db:
        db.put("led", "v")
        db._transport.current = next(n.address for n in cluster.nodes if leader_named_at(n.address))
        eventually(lambda: db.get("led") == b"v" and not leader_named_at(db._transport.current))


def test_moves_only_to_a_verified_node(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvd._transport._GONE_AFTER", PATIENCE)
    monkeypatch.setattr("kvd._transport._FOLLOW_INTERVAL", 0)
    first, second, third = (node.address for node in cluster.nodes)
    with Cluster(tmp_path, 1) as other, kvd.Client(first, timeout=PATIENCE) as db:
        transport = db._transport
        eventually(lambda: db.count("absent") == 0 and third in transport._advertised)
        monkeypatch.setattr(transport.runtime, "start", lambda _, function: function())

        def after(*hints: str) -> str:
            transport.current = first
            for hint in ("", *hints * _HINTS_TO_FOLLOW):
                transport._follow(first, hint.encode())
            return transport.current

        assert after(second) == second
        assert after(second, third) == first  # the keys have several leaders
        transport._advertised = {first, other.target}
        assert after(second) == first  # it is no known node
        assert after(other.target) == first  # it belongs to another cluster
        other.nodes[0].kill()
        assert after(other.target) == first
        transport._advertised = {second}
        assert after(second) == first  # the first address is a proxy
