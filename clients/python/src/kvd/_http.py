"""Writes HTTP/1.1 requests, and reads their responses with the parser of httptools."""

from __future__ import annotations

import re
import socket
from typing import Any

try:
    import httptools
except ImportError as missing:
    raise ImportError("kvd needs another package: pip install httptools") from missing

_READ_BYTES = 64 << 10  # also the limit for headers, and for whatever else is not body
_BAD_TARGET = re.compile(r"[^!-~]")
_BAD_VALUE = re.compile(r"[\r\n\0]")


def host_header(host: str, port: int) -> str:
    name = host.partition("%")[0]  # an IPv6 zone means nothing to the peer
    if not name.isascii():
        name = name.encode("idna").decode()
    return f"[{name}]:{port}" if ":" in name else f"{name}:{port}"


def encode_request(
    method: str, target: str, host: str, headers: dict[str, str], body: bytes | None
) -> bytes:
    """Return a whole request. No error quotes it, because it may hold a secret."""
    if _BAD_TARGET.search(target) or _BAD_VALUE.search("".join([host, *headers.values()])):
        raise ValueError("the request's target or one of its headers has a forbidden character")
    head = f"{method} {target} HTTP/1.1\r\nHost: {host}\r\nAccept-Encoding: identity\r\n"
    for name, value in headers.items():
        head += f"{name}: {value}\r\n"
    if body is None:
        return f"{head}\r\n".encode("latin-1")
    return f"{head}Content-Length: {len(body)}\r\n\r\n".encode("latin-1") + body


class Reply:
    """The next final response on a socket. The constructor waits for its headers.

    A response that is malformed or cut off raises ConnectionError.
    """

    def __init__(self, sock: socket.socket) -> None:
        self.status = 0
        self.headers: dict[bytes, bytes] = {}  # by their names in lowercase
        self.names: list[bytes] = []  # of the headers, as they were sent
        self.keep_alive = False  # whether another request may follow once the body is read
        self._socket = sock
        self._parts: list[bytes] = []
        self._ended = False
        self._parser: Any = httptools.HttpResponseParser(self)
        self._receive(head=True)

    @property
    def streamed(self) -> bool:
        """Whether the body's length was unknown at its start."""
        return b"content-length" not in self.headers

    def read_some(self) -> bytes:
        """Wait for more of the body, and return it. The result is empty only at the end."""
        self._receive()
        parts, self._parts = self._parts, []
        return b"".join(parts)

    def read(self) -> bytes:
        """Return the rest of the body."""
        return b"".join(iter(self.read_some, b""))

    def _receive(self, head: bool = False) -> None:
        """Receive until the headers are complete, or else until there is some of the body."""
        allowed = _READ_BYTES
        while not (self.status if head else self._parts or self._ended):
            if not allowed:
                raise ConnectionError("the response's headers are too long")
            if data := self._socket.recv(allowed):
                allowed -= len(data)
                self._feed(data)
            elif self.status and self._ends_with_connection():
                self._ended = True
            else:
                raise ConnectionError("the connection was closed before the end of the response")
        if self._ended:
            self._parser = None  # it refers to this object, and a cycle would need the collector

    def _ends_with_connection(self) -> bool:
        return (
            self.streamed and b"chunked" not in self.headers.get(b"transfer-encoding", b"").lower()
        )

    def _feed(self, data: bytes) -> None:
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserCallbackError as error:
            # A signal handler has raised an exception, such as KeyboardInterrupt, in a callback.
            raise error.__context__ or error from None
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            if not self._ended:
                raise ConnectionError(f"the response is not valid HTTP: {error!r}") from error
            self.keep_alive = False

    # The parser calls the remaining methods, also for 1xx responses, trailers and surplus data.

    def on_message_begin(self) -> None:
        self.keep_alive = False
        if not self.status:
            self.headers, self.names = {}, []

    def on_header(self, name: bytes, value: bytes) -> None:
        if not self.status:
            self.headers[name.lower()] = value
            self.names.append(name)

    def on_headers_complete(self) -> None:
        if not self.status and (status := self._parser.get_status_code()) >= 200:
            self.status, self.keep_alive = status, self._parser.should_keep_alive()

    def on_body(self, part: bytes) -> None:
        if part and self.status and not self._ended:
            self._parts.append(part)

    def on_message_complete(self) -> None:
        self._ended = self.status != 0
