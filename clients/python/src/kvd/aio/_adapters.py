"""Derives asynchronous methods from synchronous ones, with the same signatures and docstrings."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import math
import time
from collections.abc import (
    AsyncIterable,
    AsyncIterator,
    Callable,
    Coroutine,
    Generator,
    Iterable,
    Iterator,
)
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar

from ._bridge import run

P = ParamSpec("P")
S = TypeVar("S")
T = TypeVar("T")
C = TypeVar("C", bound=contextlib.AbstractAsyncContextManager[Any])

_TURN_MAX = 0.01  # how long a loop over rows may keep renewals and other tasks from running


class Facade(Generic[S]):
    """The asynchronous form of an object."""

    _turn: contextlib.AbstractAsyncContextManager[None] = contextlib.nullcontext()

    def __init__(self, inner: S) -> None:
        self._inner = inner


def unwrapped(value: Any) -> Any:
    return value._inner if isinstance(value, Facade) else value


async def collected(items: Iterable[T] | AsyncIterable[T]) -> Iterable[T]:
    """Read an asynchronous iterable, which is what a generator over a scan is in this client."""
    if isinstance(items, AsyncIterable) and not isinstance(items, Iterable):
        return [item async for item in items]
    return items


def immediate(method: Callable[Concatenate[S, P], T]) -> Callable[Concatenate[Any, P], T]:
    """Adapt a method that never waits."""

    @functools.wraps(method)
    def call(self: Facade[S], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return method(self._inner, *args, **kwargs)

    return call


def awaited(
    method: Callable[Concatenate[S, P], T],
) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]:
    @functools.wraps(method)
    async def call(self: Facade[S], /, *args: P.args, **kwargs: P.kwargs) -> T:
        async with self._turn:
            return await run(method, self._inner, *args, **kwargs)

    return call


def iterated(
    method: Callable[Concatenate[S, P], Iterator[T]],
) -> Callable[Concatenate[Any, P], AsyncIterator[T]]:
    """Adapt a method that waits only while its result is iterated."""

    @functools.wraps(method)
    def call(self: Facade[S], /, *args: P.args, **kwargs: P.kwargs) -> AsyncIterator[T]:
        return Rows(self, method(self._inner, *args, **kwargs))

    return call


class Rows(AsyncIterator[T]):
    def __init__(self, source: Facade[Any], rows: Iterator[T]) -> None:
        self._turn, self._rows = source._turn, rows
        self._pause_at = math.inf
        self._advancing = asyncio.Lock()  # tasks may share a scan

    async def __anext__(self) -> T:
        if time.monotonic() > self._pause_at:  # the rows of one page come without a wait
            self._pause_at = math.inf
            await asyncio.sleep(0)
        async with self._turn, self._advancing:
            row = await run(lambda: next(self._rows, None))
        self._pause_at = min(self._pause_at, time.monotonic() + _TURN_MAX)
        if row is None:
            raise StopAsyncIteration
        return row


class Opening(Coroutine[Any, Any, C]):
    """A call that can be awaited, or used in an async with statement."""

    def __init__(self, function: Callable[[], C]) -> None:
        self._call = run(function)

    def __await__(self) -> Generator[Any, None, C]:
        return self._call.__await__()

    def send(self, value: Any) -> Any:
        return self._call.send(value)

    def throw(self, *error: Any) -> Any:
        return self._call.throw(*error)

    def close(self) -> None:
        self._call.close()

    async def __aenter__(self) -> C:
        self._opened = await self._call
        return self._opened

    async def __aexit__(self, *error: Any) -> None:
        await self._opened.__aexit__(*error)
