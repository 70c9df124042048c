"""The client and the HTTP API behind nginx and HAProxy. test-proxies.sh runs these tests."""

import contextlib
import http.client
import random
import socket
import subprocess
import threading
import uuid
import zlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote

import pytest
from cluster import PATIENCE, Cluster, Node, eventually, free_addresses
from proxies import CONFIGURATIONS, proxy, with_tls

import kvd
from kvd.tuples import pack

pytestmark = pytest.mark.proxies
each_proxy = pytest.mark.parametrize("name", CONFIGURATIONS)


@pytest.fixture
def address(name: str, cluster: Cluster, tmp_path: Path) -> Iterator[str]:
    with proxy(CONFIGURATIONS[name], cluster.target, tmp_path) as running:
        yield running


@pytest.fixture
def behind(address: str, db: kvd.Client) -> Iterator[kvd.Client]:
    """A client that cannot go around the proxy."""
    with kvd.Client(address, db._keyspace, timeout=PATIENCE, discover=False) as client:
        yield client


@pytest.fixture(scope="module")
def secure(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("secure"), 3, secure=True) as running:
        running.cli("user", "add", "app")
        running.cli("user", "grant", "app", "write", "default")
        running.cli("user", "grant", "app", "write", "_leases", "locks/")
        yield running


@each_proxy
def test_keys_and_names(behind: kvd.Client, db: kvd.Client) -> None:
    keys = b"a/b a//b /a/b a/b/ a/./b x/../a/b .. . - a%2Fb 50% a+b?c#d;e a:b@c=d,e".split()
    keys += [pack(("orders", 9)), bytes(range(256)), b"\xff" * 7000]
    for number, key in enumerate(keys, 1):
        assert behind.add(key, number) == number
        assert behind.get(key) == db.get(key) == next(behind.history(key)).value == b"%d" % number
        assert behind.expires_at(key) is None
        behind.renew(key, 3600)
        assert db.expires_at(key)
        assert behind.count(key) == db.count(key)
    for name in ("..", "-", "50% é?"):
        with behind.lock(name, ttl=600):
            assert db.try_lock(name) is None
        group = behind.group(name)
        with group.join("a//b", ttl=600) as member, group.watch_members() as watch:
            assert [m.name for m in next(watch)] == ["a//b"]
            assert member.elect().resign()


@each_proxy
def test_large_value(name: str, behind: kvd.Client, db: kvd.Client) -> None:
    value = random.randbytes(3 << 20)
    if name == "nginx-careless":
        with pytest.raises(kvd.InvalidError, match="client_max_body_size"):
            behind.put("large", value)
        db.put("large", value)
    else:
        behind.put("large", value)
    assert behind.get("large") == value


@pytest.mark.parametrize("name", ["nginx-careless", "haproxy-careless"])
def test_compression(name: str, address: str, db: kvd.Client) -> None:
    def send(method: str, path: str, tag: str = "") -> http.client.HTTPResponse:
        connection.close()
        headers = {"Accept-Encoding": "gzip", "Sec-Kvd-Client": "test"}
        headers |= {"If-Match": tag} if tag else {}
        connection.request(method, f"/v1/{db._keyspace}/{path}", headers=headers)
        return connection.getresponse()

    version = db.put("a//b", "v" * 1000)
    with contextlib.closing(http.client.HTTPConnection(address, timeout=PATIENCE)) as connection:
        with send("GET", "keys/-?key=a//b") as response:
            tag = response.headers["ETag"]
        assert tag == f'W/"{version}"'
        for status in (200, 412):
            with send("PUT", "keys/-?key=a//b", tag) as response:
                assert response.status == status
        with send("GET", "watch") as response:
            decompress = zlib.decompressobj(31).decompress
            db.put("news", "v")
            text = b""
            while b"\n" not in text.partition(b"news")[2]:
                chunk = response.read1()
                assert chunk, text
                text += decompress(chunk) if response.getheader("Content-Encoding") else chunk
            assert name.startswith("nginx") == (response.getheader("Content-Encoding") == "gzip")


@pytest.mark.parametrize("name", ["haproxy-careless"])
def test_waits_outlast_the_timeouts(behind: kvd.Client, db: kvd.Client) -> None:
    with behind.watch() as watch, db.lock("idle", ttl=600):
        with pytest.raises(TimeoutError):
            behind.lock("idle", ttl=600, wait=5)
        behind.put("k", "v")
        assert next(watch).events[0].key == b"k"


def survive_kills(cluster: Cluster, db: kvd.Client) -> None:
    """Kill each node under fenced transactions. Each must be applied once, and watched once."""
    key, done, stop = uuid.uuid4().hex, list[int](), threading.Event()

    def increment(tx: kvd.Transaction) -> int:
        tx.fence(f"fence/{key}", lock)
        tx.put(key, str(number := int(tx.get(key) or 0) + 1))
        return number

    def work() -> None:
        while not stop.is_set():
            done.extend([db.transact(increment), db.add(key)])

    def progress() -> None:
        goal = len(done) + 10
        eventually(lambda: len(done) >= goal or worker.done())

    with db.lock(key, ttl=60) as lock, db.watch(key) as watch, ThreadPoolExecutor() as pool:
        worker = pool.submit(work)
        try:
            for node in cluster.nodes:
                progress()
                node.kill()
                try:
                    progress()
                finally:
                    node.restart()
        finally:
            stop.set()
        worker.result()
        assert done == list(range(1, len(done) + 1))
        assert [int(next(watch).events[0].value or 0) for _ in done] == done


@pytest.fixture
def one_port(cluster: Cluster, secure: Cluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Divert connections to advertised addresses to a port that never responds."""
    hidden, connect = f"{cluster.target},{secure.target}".split(","), socket.create_connection
    with socket.create_server(("127.0.0.1", 0)) as silent:
        nowhere = silent.getsockname()

        def divert(to: tuple[str, int], timeout: float, *_: object) -> socket.socket:
            if f"{to[0]}:{to[1]}" in hidden:
                assert threading.current_thread().name == "kvd-ask", "a call would wait here"
                to = nowhere
            return connect(to, timeout)

        monkeypatch.setattr(socket, "create_connection", divert)
        yield


@each_proxy
@pytest.mark.usefixtures("one_port")
def test_nodes_die(address: str, cluster: Cluster) -> None:
    with kvd.Client(address, timeout=PATIENCE) as db:
        survive_kills(cluster, db)


def curl(*args: str | Path, body: bytes = b"") -> bytes:
    command = ["curl", "-sS", "--noproxy", "*", "--max-time", str(PATIENCE), *args]
    return subprocess.run(command, input=body, stdout=subprocess.PIPE, check=False).stdout


@pytest.mark.parametrize("name", ["haproxy-tcp", "haproxy-http"])
@pytest.mark.usefixtures("one_port")
def test_tls(name: str, secure: Cluster, tmp_path: Path) -> None:
    token = secure.cli("user", "token", "app", "-o", "raw").strip()
    trust = secure.directory / "ca"
    with (
        proxy(with_tls(CONFIGURATIONS[name], secure), secure.target, tmp_path) as address,
        kvd.Client(address, certs=trust, token=token, timeout=PATIENCE) as db,
    ):
        survive_kills(secure, db)
        db.put("k", "v" * 100_000)
        ca, key = ["--cacert", f"{trust}/ca.crt"], f"https://{address}/v1/default/keys/k"
        login = [*ca, "-H", f"Authorization: Bearer {token}"]
        call = ["-H", "Content-Type: application/grpc", "-H", "TE: trailers", "--data-binary", "@-"]
        call += ["-D", "-", f"https://{address}/kvd.api.v1.Cluster/Nodes"]
        both = curl(*login, key, "--next", "--noproxy", "*", *login, *call, body=bytes(5))
        assert both.startswith(b"v" * 100_000)
        assert b"grpc-status: 0" in both
        assert b'"denied"' in curl(*ca, key)
        direct = key.replace(address, secure.nodes[0].address)
        assert b'"denied"' in curl(*ca, "-XPUT", "--data-binary", "@-", direct, body=bytes(3 << 20))


@pytest.mark.parametrize("name", ["nginx", "haproxy-tcp", "haproxy-http"])
def test_longest_keys(address: str, db: kvd.Client) -> None:
    """Use keys of the maximum size in URLs. The Python client would move them to the body."""
    keys = f"http://{address}/v1/{db._keyspace}/keys"
    low, high = (quote(bytes([byte]) * 8192) for byte in (0xFE, 0xFF))
    for key in (low, f"-?key={quote(bytes(range(128)) * 64, safe='')}"):
        curl("-XPUT", "-d", "v", f"{keys}/{key}")
        assert curl(f"{keys}/{key}") == b"v"
    assert b'"key_base64"' in curl(f"{keys}?start={low}&end={high}")


def test_tls_under_another_name(secure: Cluster, tmp_path: Path) -> None:
    token = secure.cli("user", "token", "app", "-o", "raw").strip()
    trust = secure.directory / "ca"
    text = "defaults\n default-server sni req.hdr(host),field(1,:)\n"  # as from HAProxy 3.3
    text += with_tls(CONFIGURATIONS["haproxy-http"], secure)
    text += " http-request set-header Host db.example\n"
    text += " default-server max-reuse 0\n"  # a node limits the first request of a connection
    with (
        proxy(text, secure.target, tmp_path) as address,
        kvd.Client(address, certs=trust, token=token, timeout=PATIENCE, discover=False) as db,
    ):
        for key in (byte * size for byte in (b"X", b"\xff") for size in (512, 2000, 4050, 8192)):
            assert db.add(key) == 1
            assert db.get(key) == b"1"
            assert db.count(key) == 1


@pytest.mark.parametrize("name", ["nginx", "haproxy-tcp"])
def test_first_write_waits_for_the_cluster(name: str, tmp_path: Path) -> None:
    first, second, third = free_addresses(3)
    target = f"{first},{second},{third}"
    with (
        proxy(CONFIGURATIONS[name], target, tmp_path) as address,
        kvd.Client(address, timeout=PATIENCE) as db,
        ThreadPoolExecutor() as pool,
        contextlib.ExitStack() as nodes,
    ):
        added = pool.submit(db.add, "n")
        nodes.callback(Node(tmp_path / "first", first, ["--join", target]).kill)
        eventually(lambda: b" 503 " in curl("-I", f"http://{first}/readyz"))
        nodes.callback(Node(tmp_path / "second", second, ["--join", target]).kill)
        nodes.callback(Node(tmp_path / "third", third, ["--join", target]).kill)
        assert added.result() == 1
