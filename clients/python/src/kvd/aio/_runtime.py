"""The waits of the client as operations of the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import weakref
from collections import defaultdict
from collections.abc import Callable
from concurrent import futures
from typing import Any, TypeVar, cast

from .._errors import KvdError
from .._pool import IDLE_CONNECTIONS_MAX
from .._runtime import Runtime, Slot, Tls
from .._transport import now
from .._watch import Watch
from ._bridge import Wakeup, run, suspend
from ._socket import Socket

T = TypeVar("T")

_CLEAN_UP_WAIT = 1.0  # how long an unresponsive cluster may delay a cancellation
_STUCK_AFTER = 0.5  # a request that takes longer no longer keeps others waiting for its slot
_CLOSE_WAIT = 10.0  # by then, a lease with the default TTL has expired anyway
_CANCEL_TURNS = 16  # a cancellation takes one turn of the loop for each task that it passes through


class _Event:
    def __init__(self) -> None:
        self._set = False
        self._waiters: list[Wakeup] = []

    def set(self) -> None:
        self._set = True
        for waiter in self._waiters:
            waiter.wake()

    def clear(self) -> None:
        self._set = False

    def is_set(self) -> bool:
        return self._set

    def wait(self, timeout: float | None = None) -> bool:
        if not self._set:
            self._waiters.append(waiter := Wakeup())
            try:
                waiter.wait(timeout)
            finally:
                self._waiters.remove(waiter)
        return self._set


class _Job:
    def __init__(self, task: asyncio.Task[Any]) -> None:
        self.task = task

    def is_alive(self) -> bool:
        return not self.task.done()

    def join(self, timeout: float | None = None) -> None:
        suspend(asyncio.wait([self.task], timeout=timeout))  # a cancellation leaves the task alone


class Tasks(Runtime):
    """Owns the tasks and the watches of one client."""

    def __init__(self) -> None:
        super().__init__()
        self.watches: weakref.WeakSet[Watch[Any]] = weakref.WeakSet()
        self._tasks: set[asyncio.Task[Any]] = set()
        self._shielded: dict[asyncio.Task[Any], object] = {}  # with their owners
        self._loop: asyncio.AbstractEventLoop | None = None  # to which the lanes are bound
        self._lanes: dict[str, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(IDLE_CONNECTIONS_MAX)
        )

    def connect(
        self, host: str, address: tuple[str, int], timeout: float | None, tls: Tls | None
    ) -> socket.socket:
        return cast(socket.socket, Socket(host, address, timeout, tls))

    def interrupt(self, sock: socket.socket) -> None:
        super().interrupt(cast(Socket, sock).raw)

    def sleep(self, seconds: float) -> None:
        Wakeup().wait(seconds)

    def event(self) -> _Event:
        return _Event()

    def start(self, name: str, function: Callable[[], object]) -> _Job:
        task = asyncio.get_running_loop().create_task(run(function), name=name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.remove)
        return _Job(task)

    def wait_for(self, outcome: futures.Future[None], timeout: float | None) -> None:
        ended = Wakeup()

        def wake(_: object) -> None:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                ended.loop.call_soon_threadsafe(ended.wake)

        outcome.add_done_callback(wake)
        ended.wait(timeout)

    def pace(self) -> None:
        with Slot() as slot:
            self.occupy(slot, "one turn of the loop", 0)
            self.sleep(0)

    def occupy(self, slot: Slot, lane: str, timeout: float) -> None:
        if (loop := asyncio.get_running_loop()) is not self._loop:
            self._loop = loop
            self._lanes.clear()
        slots = self._lanes[lane]
        suspend(slots.acquire())
        stuck = loop.call_later(_STUCK_AFTER, slot.release)

        def release() -> None:
            stuck.cancel()
            slots.release()

        slot.on_release = release

    def _start_shielded(self, function: Callable[[], object], owner: object) -> _Job:
        job = self.start("kvd-shield", function)
        self._shielded[job.task] = owner
        job.task.add_done_callback(self._shielded.pop)
        job.task.add_done_callback(ignore_error)
        return job

    def shield(
        self,
        function: Callable[[], T],
        undo: Callable[[T | None], object] | None = None,
        owner: object = None,
    ) -> T:
        if undo is None:
            job = self._start_shielded(function, owner)
        else:  # only its undo has to wait for an acquisition
            job = self.start("kvd-acquire", function)
            job.task.add_done_callback(ignore_error)
        try:
            job.join()
        except asyncio.CancelledError:
            if undo is not None:
                self._start_shielded(lambda: undo(_result_of(job)), owner)
            raise
        if job.task.cancelled():
            raise KvdError("the client is closed")
        return cast(T, job.task.result())

    def clean_up(self, function: Callable[[], object], owner: object = None) -> None:
        self._start_shielded(function, owner).join(_CLEAN_UP_WAIT)

    def settle(self, owner: object) -> None:
        while tasks := [task for task, its in self._shielded.items() if its is owner]:
            suspend(asyncio.wait(tasks))

    async def close(self, disconnect: Callable[[], None]) -> None:
        """Let the shielded work finish, and then disconnect and end all other work."""
        await asyncio.shield(self.start("kvd-close", lambda: self._close(disconnect)).task)

    def _close(self, disconnect: Callable[[], None]) -> None:
        deadline = now() + _CLOSE_WAIT
        try:
            # A cancelled task starts its cleanups one after another, with a few turns between them.
            quiet_turns = 0
            while quiet_turns < _CANCEL_TURNS and now() < deadline:
                suspend(asyncio.sleep(0))
                quiet_turns += 1
                if self._shielded:
                    suspend(asyncio.wait(list(self._shielded), timeout=deadline - now()))
                    quiet_turns = 0
        finally:
            disconnect()
            others = [task for task in self._tasks if task.get_name() != "kvd-close"]
            for task in others:
                task.cancel()
            for watch in list(self.watches):
                watch.close()
        if others:
            suspend(asyncio.wait(others))


def _result_of(job: _Job) -> Any:
    with contextlib.suppress(KvdError):
        return suspend(job.task)
    return None


def ignore_error(task: asyncio.Task[Any]) -> None:
    """Keep asyncio from logging the error of a task whose caller may have been cancelled."""
    if not task.cancelled():
        task.exception()
