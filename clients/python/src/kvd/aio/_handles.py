"""Watches, leases, locks and groups."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import weakref
from collections.abc import Callable
from typing import TypeVar, cast

from .. import _coordination as sync
from .. import _watch
from .._types import Data, Duration, Member
from ._adapters import Facade, Opening, awaited
from ._bridge import run
from ._runtime import Tasks, ignore_error

T = TypeVar("T")


class Watch(Facade[_watch.Watch[T]]):
    """An asynchronous kvd.Watch. A cancelled read loses no change, and can be repeated."""

    def __init__(self, inner: _watch.Watch[T]) -> None:
        super().__init__(inner)
        self._transport = inner._stream._transport
        self._runtime = cast(Tasks, self._transport.runtime)
        self._runtime.watches.add(inner)
        self._turn = asyncio.Lock()
        self._closed = False
        # The read outlives a cancelled caller. It must not refer to self, so that a watch that is
        # dropped gets closed.
        self._read: asyncio.Task[list[T]] | None = None
        weakref.finalize(self, _close_soon, asyncio.get_running_loop(), inner.close)

    def __aiter__(self) -> Watch[T]:
        return self

    async def __anext__(self) -> T:
        async with self._turn:
            self._check_open()
            if self._read is None:
                one = itertools.islice(self._inner, 1)
                self._read = self._runtime.start("kvd-watch", lambda: list(one)).task
                self._read.add_done_callback(ignore_error)
            if not self._read.done():
                await asyncio.wait([self._read])
            self._check_open()
            read, self._read = self._read, None
            return read.result()[0]

    def _check_open(self) -> None:
        if self._closed:
            raise StopAsyncIteration
        if self._transport.closed:
            self._inner.close()
            self._transport.check_open()

    async def close(self) -> None:
        """End the iteration, also in another task."""
        self._closed = True
        self._inner.close()
        if self._read is not None and self._read.cancel():
            await asyncio.wait([self._read])

    async def __aenter__(self) -> Watch[T]:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _close_soon(loop: asyncio.AbstractEventLoop, close: Callable[[], None]) -> None:
    with contextlib.suppress(RuntimeError):  # the loop is closed, and has ended the read
        loop.call_soon_threadsafe(close)


class Lease(Facade[sync.Lease]):
    """A kvd.Lease that a task renews. It is lost if the event loop is blocked for too long."""

    def __init__(self, inner: sync.Lease) -> None:
        super().__init__(inner)
        self.id, self.ttl = inner.id, inner.ttl
        self._runtime = inner._transport.runtime

    @property
    def alive(self) -> bool:
        return self._inner.alive

    wait_lost = awaited(sync.Lease.wait_lost)

    async def revoke(self) -> None:
        await self._finish(self._inner.revoke)

    async def _finish(self, release: Callable[[], T]) -> T:
        return await run(lambda: self._runtime.shield(release, owner=self._inner))

    async def _exit(self, release: Callable[[], None], error: object) -> None:
        if error is asyncio.CancelledError:
            await run(self._runtime.clean_up, release)
        else:
            await self._finish(release)

    async def __aenter__(self) -> Lease:
        return self

    async def __aexit__(self, error: object, *_: object) -> None:
        await self._exit(self._inner.revoke, error)


class Lock(Facade[sync.Lock]):
    """An asynchronous kvd.Lock."""

    def __init__(self, inner: sync.Lock) -> None:
        super().__init__(inner)
        self.name, self.token, self.lease = inner.name, inner.token, Lease(inner.lease)

    @property
    def held(self) -> bool:
        return self._inner.held

    async def release(self) -> bool:
        await run(self.lease._runtime.settle, self._inner.lease)  # a cancelled release
        return await self.lease._finish(self._inner.release)

    async def __aenter__(self) -> Lock:
        return self

    async def __aexit__(self, error: object, *_: object) -> None:
        await run(self.lease._runtime.settle, self._inner.lease)
        await self.lease._exit(lambda: self._inner.__exit__(error), error)


class Group(Facade[sync.Group]):
    """An asynchronous kvd.Group."""

    def __init__(self, inner: sync.Group) -> None:
        super().__init__(inner)
        self.name = inner.name

    members = awaited(sync.Group.members)
    leader = awaited(sync.Group.leader)

    def join(
        self, name: str, data: Data = b"", *, ttl: Duration = sync.TTL_DEFAULT
    ) -> Opening[Membership]:
        return Opening(lambda: Membership(self._inner.join(name, data, ttl=ttl), self))

    def watch_members(self) -> Opening[Watch[list[Member]]]:
        return Opening(lambda: Watch(self._inner.watch_members()))

    def watch_leader(self) -> Opening[Watch[Member | None]]:
        return Opening(lambda: Watch(self._inner.watch_leader()))


class Membership(Facade[sync.Membership]):
    """An asynchronous kvd.Membership."""

    def __init__(self, inner: sync.Membership, group: Group | None = None) -> None:
        super().__init__(inner)
        self.name, self.epoch = inner.name, inner.epoch
        self.group, self.lease = group or Group(inner.group), Lease(inner.lease)
        self._leadership: Leadership | None = None

    update = awaited(sync.Membership.update)

    async def elect(self, *, wait: Duration | None = None) -> Leadership:
        won = await run(self._inner.elect, wait=wait)
        if self._leadership is None or self._leadership._inner is not won:
            self._leadership = Leadership(won)
        return self._leadership

    async def leave(self) -> None:
        await self.lease.revoke()

    async def __aenter__(self) -> Membership:
        return self

    async def __aexit__(self, error: object, *_: object) -> None:
        await self.lease.__aexit__(error)


class Leadership(Facade[sync.Leadership]):
    """An asynchronous kvd.Leadership."""

    def __init__(self, inner: sync.Leadership) -> None:
        super().__init__(inner)
        self.token = inner.token

    @property
    def held(self) -> bool:
        return self._inner.held

    async def resign(self) -> bool:
        return await Lease(self._inner._membership.lease)._finish(self._inner.resign)
