"""Non-blocking sockets that wait in the event loop."""

from __future__ import annotations

import os
import socket
import ssl
from collections.abc import Callable
from typing import Any, TypeVar

from .._runtime import Tls
from ._bridge import Wakeup

T = TypeVar("T")


class Socket:
    """The part of socket.socket that the client uses."""

    def __init__(
        self, host: str, address: tuple[str, int], timeout: float | None, tls: Tls | None
    ) -> None:
        self._timeout = timeout
        family, _, _, _, parsed = socket.getaddrinfo(*address, flags=socket.AI_NUMERICHOST)[0]
        self._connect(family, parsed)
        try:
            if tls is not None:
                secured = tls.wrap_socket(
                    self.raw, server_hostname=host, do_handshake_on_connect=False
                )
                self.raw: socket.socket = secured
                self.retry(secured.do_handshake)
        except BaseException:
            self.close()
            raise

    def _connect(self, family: int, address: Any) -> None:
        self.raw = socket.socket(family)
        try:
            self.raw.setblocking(False)
            self.raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            try:
                self.raw.connect(address)
            except BlockingIOError:
                self._wait(writing=True)
            if code := self.raw.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                raise OSError(code, os.strerror(code))
        except BaseException:
            self.close()
            raise

    def _wait(self, writing: bool) -> None:
        ready, fd = Wakeup(), self.raw.fileno()
        (ready.loop.add_writer if writing else ready.loop.add_reader)(fd, ready.wake)
        try:
            if not ready.wait(self._timeout):
                raise TimeoutError("timed out")
        finally:
            (ready.loop.remove_writer if writing else ready.loop.remove_reader)(fd)

    def retry(self, operation: Callable[..., T], *args: object, writing: bool = False) -> T:
        while True:
            try:
                return operation(*args)
            except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError) as error:
                if self._timeout == 0:
                    raise
                if isinstance(error, ssl.SSLError):
                    writing = isinstance(error, ssl.SSLWantWriteError)
            self._wait(writing)

    def settimeout(self, timeout: float | None) -> None:
        self._timeout = timeout

    def sendall(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[self.retry(self.raw.send, rest, writing=True) :]

    def recv(self, size: int) -> bytes:
        if self._timeout != 0:
            # A node that sends faster than this task decodes must not stall the loop.
            Wakeup().wait(0)
        return self.retry(self.raw.recv, size)

    def close(self) -> None:
        self.raw.close()
