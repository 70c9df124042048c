"""Opens sockets despite a stuck resolver, dead addresses, or a lack of descriptors."""

from __future__ import annotations

import contextlib
import ipaddress
import os
import selectors
import socket
import ssl
import time
from concurrent.futures import Future

from ._descriptors import descriptors
from ._runtime import Runtime, Tls

_REFRESH_WAIT = 0.1  # how long a lookup may delay a connection to a known name
_SPREAD = 0.2  # the connects to all addresses of a name start within this time
_RACE_MAX = 2.0  # allows for one lost packet
_CURRENT_FOR = 30.0  # how long the result of a race counts as current


class _Name:
    """The state of one host name. Each field is replaced as a whole, so threads need no lock."""

    def __init__(self) -> None:
        self.ips: list[str] = []  # from the last successful lookup
        self.lookup: _Work | None = None
        self.races: dict[int, _Work] = {}  # by port
        self.winners: dict[int, tuple[str, float]] = {}  # by port, with the time of expiry


class _Work:
    """An offloaded function that callers share."""

    def __init__(self, outcome: Future[None]) -> None:
        self.outcome, self.began, self._process = outcome, time.monotonic(), os.getpid()

    def running(self) -> bool:
        return self._process == os.getpid() and not self.outcome.done()  # no thread survives a fork


class Dialer:
    """Remembers the addresses of names. An old one is safe: each connection checks its cluster."""

    def __init__(self, runtime: Runtime, tls: Tls | None) -> None:
        self._runtime, self._tls = runtime, tls
        self._names: dict[str, _Name] = {}

    def dial(self, host: str, port: int, timeout: float | None, urgent: bool) -> socket.socket:
        def connect(ip: str) -> socket.socket:
            descriptors.prepare(urgent)
            try:
                return self._runtime.connect(host, (ip, port), timeout, self._tls)
            except OSError:
                if urgent:
                    descriptors.refill(1)
                if name is not None and ip in name.winners.get(port, ()):
                    name.winners.pop(port, None)
                raise

        name = self._name(host)
        ips = [host] if name is None else self._resolve(host, name, timeout, urgent)
        if name is not None and len(ips) > 1:
            ips = self._order(name, ips, port, timeout)
        if not urgent:
            self._runtime.pace()
        for ip in ips[:-1]:
            try:
                return connect(ip)
            except ssl.SSLError:  # the next address's refusal would hide the cause
                raise
            except TimeoutError:  # the caller's time is used up, and its next attempt races again
                raise
            except OSError:
                continue
        return connect(ips[-1])

    def prepare(self, host: str) -> None:
        """Start to look up a name, unless its addresses are known."""
        name = self._name(host)
        if name is not None and not name.ips:
            self._refresh(host, name)

    def _name(self, host: str) -> _Name | None:
        with contextlib.suppress(ValueError):
            ipaddress.ip_address(host)
            return None
        return self._names.setdefault(host, _Name())

    def _resolve(self, host: str, name: _Name, timeout: float | None, urgent: bool) -> list[str]:
        if not name.ips:
            descriptors.prepare(urgent)  # the resolver opens files and sockets too
        lookup = self._refresh(host, name)
        if name.ips:
            timeout = max(lookup.began + _REFRESH_WAIT - time.monotonic(), 0)
        self._runtime.wait_for(lookup.outcome, timeout)
        if not name.ips:
            if not lookup.outcome.done():
                raise TimeoutError("the lookup of the name timed out")
            lookup.outcome.result()
        return name.ips

    def _refresh(self, host: str, name: _Name) -> _Work:
        def look_up() -> None:
            found = socket.getaddrinfo(host, None, 0, socket.SOCK_STREAM)
            name.ips = [
                f"{at[0]}%{at[3]}" if len(at) == 4 and at[3] else str(at[0])
                for _, _, _, _, at in found  # a link-local address needs its interface
            ]

        if name.lookup is None or not name.lookup.running():
            name.lookup = _Work(self._runtime.offload(look_up))
        return name.lookup

    def _order(self, name: _Name, ips: list[str], port: int, timeout: float | None) -> list[str]:
        """Return the addresses to try in turn, so that silent ones do not use up the timeout."""

        def run() -> None:
            if winner := _race(ips, port):
                name.winners[port] = winner, time.monotonic() + _CURRENT_FOR

        ip, until = name.winners.get(port, ("", 0.0))
        if ip not in ips or until < time.monotonic():
            race = name.races.get(port)
            if race is None or not race.running():
                race = name.races[port] = _Work(self._runtime.offload(run))
            self._runtime.wait_for(race.outcome, timeout)
            ip, _ = name.winners.get(port, ("", 0.0))
            silent = not race.outcome.done() or isinstance(race.outcome.exception(), TimeoutError)
            if silent and ip not in ips:
                raise TimeoutError("timed out")
        # Without a winner, all addresses refuse or descriptors are short. A connect tells which.
        return sorted(ips, key=lambda other: other != ip)


def _race(ips: list[str], port: int) -> str | None:
    """Return the first address that accepts a connection, or None if all fail at once.

    This blocks, so it runs only through Runtime.offload.
    """
    left, end = list(ips), time.monotonic() + _RACE_MAX
    with contextlib.ExitStack() as sockets, selectors.DefaultSelector() as selector:
        while left or selector.get_map():
            if left:
                ip = left.pop(0)
                try:
                    family, _, _, _, at = socket.getaddrinfo(ip, port, flags=socket.AI_NUMERICHOST)[
                        0
                    ]
                    sock = sockets.enter_context(socket.socket(family))
                    sock.setblocking(False)
                    with contextlib.suppress(BlockingIOError):
                        sock.connect(at)
                except OSError:
                    continue
                selector.register(sock, selectors.EVENT_WRITE, (ip, sock))
            wait = _SPREAD / (len(ips) - 1) if left else end - time.monotonic()
            ready = selector.select(wait)
            if not ready and not left:
                raise TimeoutError
            for key, _ in ready:
                ip, sock = key.data
                if not sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                    return str(ip)
                selector.unregister(sock)
    return None
