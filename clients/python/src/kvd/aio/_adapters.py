"""Derives asynchronous methods from synchronous ones, with the same signatures and docstrings."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import AsyncIterator, Callable, Coroutine, Generator, Iterator
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar

from .._errors import KvdError
from ._bridge import run

P = ParamSpec("P")
S = TypeVar("S")
T = TypeVar("T")
C = TypeVar("C", bound=contextlib.AbstractAsyncContextManager[Any])


class Facade(Generic[S]):
    """The asynchronous form of an object."""

    _turn: contextlib.AbstractAsyncContextManager[None] = contextlib.nullcontext()

    def __init__(self, inner: S) -> None:
        self._inner = inner


def unwrapped(value: Any) -> Any:
    return value._inner if isinstance(value, Facade) else value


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
        return _Rows(self, method(self._inner, *args, **kwargs))

    return call


class _Rows(AsyncIterator[T]):
    def __init__(self, source: Facade[Any], rows: Iterator[T]) -> None:
        self._turn, self._rows = source._turn, rows
        self._broken = False

    async def __anext__(self) -> T:
        async with self._turn:
            if self._broken:  # the rows would seem to have ended
                raise KvdError("an earlier step of the iteration did not finish: start it again")
            self._broken = True
            row = await run(lambda: next(self._rows, None))
            self._broken = False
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
