"""Every way in which the client waits. No other module may block, sleep or start a thread."""

from __future__ import annotations

import contextlib
import os
import queue
import socket
import ssl
import threading
import time
from collections.abc import Callable
from concurrent import futures
from typing import Protocol, TypeVar

from ._credentials import Certificates

T = TypeVar("T")
Tls = Certificates | ssl.SSLContext

# The lanes in which threads queue too. Hundreds of waiters or watches may wake at once, and would
# then keep a renewal from getting the interpreter's lock.
COORDINATION, WAITERS, _HANDSHAKES = "coordination", "renewals of waiters", "handshakes"
_THREADS_MAX = 12  # in each of them


class Event(Protocol):
    def set(self) -> None: ...
    def clear(self) -> None: ...
    def is_set(self) -> bool: ...
    def wait(self, timeout: float | None = None) -> bool: ...


class Job(Protocol):
    def is_alive(self) -> bool: ...
    def join(self, timeout: float | None = None) -> None: ...


class Slot:
    """Holds a caller's place in a lane, at most until the end of a with statement."""

    on_release: Callable[[], object] | None = None  # set while it has a place

    def release(self) -> None:
        on_release, self.on_release = self.on_release, None
        if on_release is not None:
            on_release()

    def __enter__(self) -> Slot:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()


class Runtime:
    """Waits by blocking a thread. The asyncio client runs the same logic on a subclass."""

    def __init__(self) -> None:
        # Unlike a semaphore, such a queue is safe in a signal handler.
        self._permits: dict[object, queue.SimpleQueue[None]] = {}

    def connect(
        self, host: str, address: tuple[str, int], timeout: float | None, tls: Tls | None
    ) -> socket.socket:
        """Connect to a numeric address of a host."""
        sock = socket.create_connection(address, timeout)
        try:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if tls is None:
                return sock
            with Slot() as slot:
                self._queue(slot, (_HANDSHAKES, address), timeout)
                return tls.wrap_socket(sock, server_hostname=host)
        except BaseException:
            sock.close()
            raise

    def interrupt(self, sock: socket.socket) -> None:
        """Wake the reader of a socket."""
        socket.socket.shutdown(sock, socket.SHUT_RDWR)

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def event(self) -> Event:
        return threading.Event()

    def start(self, name: str, function: Callable[[], object]) -> Job:
        """Run a function in the background. Raise RuntimeError if the interpreter is ending."""
        thread = threading.Thread(target=function, name=name, daemon=True)
        thread.start()
        return thread

    def offload(self, function: Callable[[], None]) -> futures.Future[None]:
        """Run a function that blocks in a thread of its own, because an executor may be full."""
        outcome: futures.Future[None] = futures.Future()

        def call() -> None:
            try:
                function()
            except Exception as error:
                outcome.set_exception(error)
            else:
                outcome.set_result(None)

        try:
            threading.Thread(target=call, name="kvd-offload", daemon=True).start()
        except RuntimeError:  # the interpreter is shutting down
            call()
        return outcome

    def wait_for(self, outcome: futures.Future[None], timeout: float | None) -> None:
        """Wait until an offloaded function or the timeout has ended."""
        futures.wait([outcome], timeout)

    def pace(self) -> None:
        """Let renewals run during a burst of costly steps. Threads are preempted anyway."""

    def occupy(self, slot: Slot, lane: str, timeout: float) -> None:
        """Limit the concurrent requests of one kind, unless they are stuck."""
        if lane in (COORDINATION, WAITERS):  # otherwise the program chooses its number of threads
            self._queue(slot, lane, timeout)

    def _queue(self, slot: Slot, lane: object, timeout: float | None) -> None:
        """Queue for at most half of the caller's timeout, and then go ahead anyway."""
        if (key := (os.getpid(), lane)) not in self._permits:
            full: queue.SimpleQueue[None] = queue.SimpleQueue()
            for _ in range(_THREADS_MAX):
                full.put(None)
            self._permits.setdefault(key, full)
        with contextlib.suppress(queue.Empty):
            self._permits[key].get(timeout=None if timeout is None else max(timeout / 2, 0))
            slot.on_release = lambda: self._permits[key].put(None)

    # The other methods matter only if the caller can be cancelled, which a thread cannot.

    def shield(
        self,
        function: Callable[[], T],
        undo: Callable[[T | None], object] | None = None,
        owner: object = None,
    ) -> T:
        """Run a function to its end. If the caller is cancelled, undo gets the result instead.

        If the function fails, undo gets None, because a request may have taken effect anyway.
        """
        return function()

    def clean_up(self, function: Callable[[], object], owner: object = None) -> None:
        """Like shield, for a caller that handles an exception, which must not be delayed long."""
        function()

    def settle(self, owner: object) -> None:
        """Wait for the work that cancelled calls of shield and clean_up have left for an owner."""
