"""Opens sockets, even while the resolver is stuck or the process is out of descriptors."""

from __future__ import annotations

import contextlib
import ipaddress
import os
import socket
import ssl
from concurrent.futures import Future

from ._descriptors import descriptors
from ._runtime import Runtime, Tls

_REFRESH_WAIT = 0.1  # how long a lookup may delay an urgent connection to a known name


class Dialer:
    """Remembers the addresses of names. An old one is safe: each connection checks its cluster."""

    def __init__(self, runtime: Runtime, tls: Tls | None) -> None:
        self._runtime, self._tls = runtime, tls
        self._known: dict[str, list[str]] = {}
        self._lookups: dict[tuple[int, str], Future[None]] = {}  # by process and name

    def dial(self, host: str, port: int, timeout: float | None, urgent: bool) -> socket.socket:
        def connect(ip: str) -> socket.socket:
            descriptors.prepare(urgent)
            try:
                return self._runtime.connect(host, (ip, port), timeout, self._tls)
            except OSError:
                if urgent:
                    descriptors.refill(1)
                raise

        *others, last = self._resolve(host, port, timeout, urgent)
        if not urgent:
            self._runtime.pace()
        for ip in others:
            try:
                return connect(ip)
            except ssl.SSLError:  # the next address's refusal would hide the cause
                raise
            except OSError:
                continue
        return connect(last)

    def _resolve(self, host: str, port: int, timeout: float | None, urgent: bool) -> list[str]:
        with contextlib.suppress(ValueError):
            return [str(ipaddress.ip_address(host))]
        if host not in self._known:
            descriptors.prepare(urgent)  # the resolver opens files and sockets too
        elif urgent:
            timeout = _REFRESH_WAIT
        key = os.getpid(), host
        lookup = self._lookups.get(key)
        if lookup is None or lookup.done():
            lookup = self._lookups[key] = self._runtime.offload(lambda: self._look_up(host, port))
        self._runtime.wait_for(lookup, timeout)
        if host not in self._known:
            if not lookup.done():
                raise TimeoutError("the lookup of the name timed out")
            lookup.result()
        return self._known[host]

    def _look_up(self, host: str, port: int) -> None:
        found = socket.getaddrinfo(host, port, 0, socket.SOCK_STREAM)
        self._known[host] = [
            f"{address[0]}%{address[3]}" if len(address) == 4 and address[3] else str(address[0])
            for _, _, _, _, address in found  # a link-local address needs its interface
        ]
