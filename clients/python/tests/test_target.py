"""Connection strings, with the vectors that the Go client also passes."""

import dataclasses
import json
import random
import traceback
from pathlib import Path
from urllib.parse import quote

import pytest
from cluster import PATIENCE, ROOT, Cluster

import kvd
from kvd._target import parse, target_of

VECTORS = json.loads((ROOT / "client/testdata/targets.json").read_text())


def assert_no_secret(error: BaseException) -> None:
    text = "".join(traceback.format_exception(error))
    assert not any(secret in text for secret in VECTORS["secrets"])


def test_valid() -> None:
    for vector in VECTORS["valid"]:
        fields = dataclasses.asdict(target_of(vector["target"])) | {"target": vector["target"]}
        assert {k: str(v) if k == "cluster_id" else v for k, v in fields.items() if v} == vector
    assert target_of(["::1:2", " h:3"]).addresses == ["[::1]:2", "h:3"]


@pytest.mark.parametrize("target", VECTORS["invalid"])
def test_invalid(target: str) -> None:
    with pytest.raises(ValueError, match="target") as caught:
        parse(target)
    assert_no_secret(caught.value)


def test_damaged() -> None:
    rng = random.Random(1)
    for _ in range(1000):
        text = list(rng.choice(VECTORS["valid"])["target"])
        for _ in range(3):
            text.insert(
                rng.randrange(len(text)), rng.choice([*"%&=?/:,@[] é", *VECTORS["secrets"]])
            )
        try:
            assert target_of("".join(text)).addresses
        except ValueError as error:
            assert_no_secret(error)


def test_port_does_not_wrap_around(cluster: Cluster) -> None:
    host, port = cluster.nodes[0].address.split(":")
    with (
        kvd.Client(f"{host}:{int(port) + 65536}", timeout=0.2) as db,
        pytest.raises(kvd.UnavailableError),
    ):
        db.get("k")


def test_connecting(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(tmp_path, 1, secure=True) as cluster:
        certs, token = quote(str(tmp_path / "admin")), tmp_path / "token"
        shop = f"kvd://{cluster.target}/shop"
        with kvd.Client(f"{shop}?certs={certs}", timeout=PATIENCE) as db:
            db.create_keyspace("shop", exist_ok=True).put("k", "v")
            stated = f"{shop}?certs={certs}&cluster_id={db._transport.cluster}"
        with kvd.Client(stated, "default", timeout=PATIENCE) as db:
            assert db.get("k") is None
        with pytest.raises(ValueError, match="different"):
            kvd.Client(stated, cluster_id=1)
        with (
            kvd.Client(f"{shop}?certs={certs}&cluster_id=1") as db,
            pytest.raises(kvd.InvalidError),
        ):
            db.get("k")

        cluster.cli("user", "add", "app")
        cluster.cli("user", "grant", "app", "read", "shop")
        token.write_text(cluster.cli("user", "token", "app"))
        login = f"{shop}?token_file={quote(str(token))}"
        with pytest.raises(ValueError, match="needs TLS"):
            kvd.Client(login)
        with kvd.Client(f"{login}&tls=system") as db, pytest.raises(kvd.DeniedError):
            db.get("k")
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca/ca.crt"))
        with kvd.Client(f"{login}&tls=system", timeout=PATIENCE) as db:
            assert db.get("k") == b"v"
        with pytest.raises(FileNotFoundError) as caught:
            kvd.Client(f"{shop}?tls=system&token_file={VECTORS['secrets'][0]}")
        assert_no_secret(caught.value)
