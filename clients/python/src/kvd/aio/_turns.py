"""Decides which calls of one transaction may run at the same time."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

from .._transaction import _State


class Turns:
    """Admits calls in the order of their arrival. Used in async with, it admits a read.

    Reads must share a timestamp, so they run alone until one of them has chosen it.
    """

    def __init__(self, state: _State) -> None:
        self._state = state
        self._door = asyncio.Lock()
        self._reads = 0
        self._idle = asyncio.Event()
        self._idle.set()

    async def __aenter__(self) -> None:
        async with self._door:
            if self._state.timestamp is None:
                await self._idle.wait()
            self._reads += 1
            self._idle.clear()

    async def __aexit__(self, *_: object) -> None:
        self._reads -= 1
        if not self._reads:
            self._idle.set()

    @contextlib.asynccontextmanager
    async def alone(self) -> AsyncIterator[None]:
        """Admit a call that depends on the results of all earlier ones."""
        async with self._door:
            await self._idle.wait()
            yield
