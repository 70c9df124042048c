"""The exchange with a peer that sends unusual, malformed or incomplete HTTP."""

import contextlib
import gc
import json
import socket
import threading
import weakref
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, cast

import both
import pytest
from cluster import PATIENCE

from kvd._http import Reply, encode_request, host_header

OK = b"HTTP/1.1 200 OK\r\n"
SIZED = OK + b"Content-Length: 5\r\n\r\nhello"
CHUNKS = OK + b"Transfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3;x=y\r\nllo\r\n"
CHUNKED = CHUNKS + b"0\r\n\r\n"
HINTS = b"HTTP/1.1 103 Early Hints\r\nVia: early\r\n\r\n"


class Peer:
    """A socket that returns data in pieces, and is then closed."""

    def __init__(self, data: bytes, piece: int) -> None:
        self._data, self._piece, self._offset = data, piece, 0

    def recv(self, size: int) -> bytes:
        part = self._data[self._offset : self._offset + min(size, self._piece)]
        self._offset += len(part)
        return part


def reply_to(data: bytes, piece: int = 1 << 20) -> Reply:
    return Reply(cast(socket.socket, Peer(data, piece)))


@pytest.mark.parametrize("piece", [1, 7, 1 << 20])
@pytest.mark.parametrize(
    ("data", "body", "keep_alive"),
    [
        (SIZED, b"hello", True),
        (CHUNKED, b"hello", True),
        (CHUNKS + b"0\r\nVia: trailer\r\n\r\n", b"hello", True),
        (b"HTTP/1.1 100 Continue\r\n\r\n" + HINTS + SIZED, b"hello", True),
        (OK + b"content-length: 0\r\n\r\n", b"", True),
        (OK + b"Connection: Upgrade\r\nUpgrade: h2\r\nContent-Length: 2\r\n\r\nhi", b"hi", True),
        (OK + b"Connection: close\r\nContent-Length: 2\r\n\r\nhi", b"hi", False),
        (b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nhi", b"hi", False),
        (OK + b"\r\nuntil the end", b"until the end", False),
    ],
)
def test_framing(data: bytes, body: bytes, keep_alive: bool, piece: int) -> None:
    reply = reply_to(data, piece)
    assert (reply.status, reply.read(), reply.keep_alive) == (200, body, keep_alive)
    assert b"via" not in reply.headers
    assert b"Via" not in reply.names


@pytest.mark.parametrize("data", [SIZED, CHUNKED, HINTS + SIZED])
def test_every_truncation_fails(data: bytes) -> None:
    for length in range(len(data)):
        with pytest.raises(ConnectionError, match="closed before"):
            reply_to(data[:length]).read()


@pytest.mark.parametrize(
    "data",
    [
        b"SSH-2.0-server\r\n",
        OK + b"Content-Length: five\r\n\r\nhello",
        OK + b"Content-Length: 2\r\nContent-Length: 5\r\n\r\nhello",
        CHUNKS + b"zz\r\n",
        b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n",
    ],
)
def test_malformed(data: bytes) -> None:
    with pytest.raises(ConnectionError, match="not valid HTTP"):
        reply_to(data).read()


@pytest.mark.parametrize(
    "data",
    [
        OK + b"Long: " + b"x" * 70_000 + b"\r\n\r\n",
        OK + b"Many: x\r\n" * 8000 + b"\r\n",
        HINTS * 2000 + SIZED,
        CHUNKS + b"0\r\n" + b"Many: x\r\n" * 8000 + b"\r\n",
    ],
    ids=["long", "many", "interim", "trailers"],
)
def test_headers_are_limited(data: bytes) -> None:
    with pytest.raises(ConnectionError, match="too long"):
        reply_to(data, 1000).read()


@pytest.mark.parametrize("surplus", [b"junk", b"HTTP/1.1 408 Late\r\nContent-Length: 1\r\n\r\n!"])
def test_surplus_is_ignored_and_ends_the_connection(surplus: bytes) -> None:
    reply = reply_to(SIZED + surplus)
    assert (reply.status, reply.read(), reply.keep_alive) == (200, b"hello", False)
    assert reply.headers == {b"content-length": b"5"}


def test_stream_does_not_wait_for_more() -> None:
    reply = reply_to(CHUNKS)
    assert (reply.streamed, reply.read_some()) == (True, b"hello")


def test_interruption_in_a_callback_is_raised(monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(Reply, "on_body", interrupt)
    with pytest.raises(KeyboardInterrupt):
        reply_to(SIZED)


def test_reply_needs_no_collector() -> None:
    gc.disable()
    try:
        reply = weakref.ref(reply_to(SIZED))
        assert reply() is None
    finally:
        gc.enable()


@pytest.mark.parametrize("bad", ["\r", "\n", "\r\nOther: x", "\0"])
def test_line_breaks_are_refused(bad: str) -> None:
    text = f"secret{bad}"
    for target, host, value in ((text, "h", "v"), ("/", text, "v"), ("/", "h", text)):
        with pytest.raises(ValueError, match="forbidden") as refusal:
            encode_request("GET", target, host, {"Name": value}, None)
        assert "secret" not in str(refusal.value)


def test_host_header() -> None:
    assert host_header("db1", 7411) == "db1:7411"
    assert host_header("fe80::1%eth0", 7411) == "[fe80::1]:7411"
    assert host_header("bücher.example", 1) == "xn--bcher-kva.example:1"


@contextlib.contextmanager
def node_that_sends(responses: list[bytes], keys: list[str]) -> Iterator[str]:
    """Answer each write with the next response and disconnect. Record its idempotency key."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.wfile.write(OK + b'\r\n{"cluster_id": "1"}\n')

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            keys.append(json.loads(body)["idempotency_key"])
            self.wfile.write(responses.pop(0))

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@pytest.mark.parametrize("client", both.CLIENTS)
def test_write_is_resent_after_a_broken_response(client: str) -> None:
    async def put(db: Any) -> Any:
        return await db.put("k", "v")

    wrong = b'\r\n{"timestamp": "1"}\n'
    responses = [
        OK + b"Content-Length: 99\r\n" + wrong,
        OK + wrong[:-2],
        OK + b"Content-Ty",
        b"junk\r\n",
        HINTS + OK + b'\r\n{"timestamp": "7"}\n',
    ]
    keys: list[str] = []
    with node_that_sends(responses, keys) as address:
        assert both.run(client, put, address, timeout=PATIENCE, discover=False) == 7
    assert keys == keys[:1] * 5
