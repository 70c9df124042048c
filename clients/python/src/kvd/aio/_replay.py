"""Starts the asynchronous iterators among the arguments of transact over for each attempt."""

from __future__ import annotations

import inspect
from collections.abc import AsyncIterator
from typing import Any

from .._errors import InvalidError
from .._replay import Argument, Attempt, unfinished
from ._adapters import Rows


class _Replayed(Attempt, AsyncIterator[object]):
    def __init__(self, original: AsyncIterator[object], seen: list[object]) -> None:
        super().__init__(original)
        self._seen = seen  # shared by all attempts
        # InvalidError for an asynchronous generator that has ended is released behavior.
        self._refused = bool(seen) and inspect.isasyncgen(original) and not unfinished(original)

    async def __anext__(self) -> object:
        if self._refused:
            raise InvalidError(
                "the transaction ran again, but its async_generator did not start over, "
                "so nothing was written: use a list"
            )
        if self._taken == len(self._seen):
            self._seen.append(await anext(self._original))
        self._taken += 1
        return self._seen[self._taken - 1]


class AsyncArgument(Argument):
    """An Argument that may also be a scan or an asynchronous generator."""

    def __init__(self, value: Any) -> None:
        super().__init__(value)
        if isinstance(value, Rows | _Replayed) or inspect.isasyncgen(value):
            seen: list[object] = []
            self._restart = lambda: _Replayed(value, seen)
