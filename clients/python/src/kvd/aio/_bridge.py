"""Runs the client's logic in an asyncio task, without threads.

The logic is written once, as plain functions. run gives such a function a stack of its own, a
greenlet. When the function has to wait, it hands an awaitable back to run, which awaits it in the
caller's task. A cancellation is raised in the function at that point, like any other exception.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import ParamSpec, TypeVar, cast

try:
    import greenlet
except ImportError as missing:
    raise ImportError("kvd.aio needs another package: pip install greenlet") from missing

P = ParamSpec("P")
T = TypeVar("T")


async def run(function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
    stack = greenlet.greenlet(function)
    stack.gr_context = greenlet.getcurrent().gr_context
    step = stack.switch(*args, **kwargs)
    while not stack.dead:
        try:
            try:
                result = await step
            finally:  # an eager task starts on its creator's stack, and continues on the loop's
                stack.parent = greenlet.getcurrent()
        except GeneratorExit:  # the task was destroyed, so nothing can be awaited any more
            while not stack.dead:
                stack.throw()
            raise
        except BaseException as error:
            step = stack.throw(type(error), error, error.__traceback__)
        else:
            step = stack.switch(result)
    return cast(T, step)


def suspend(awaitable: Awaitable[T]) -> T:
    """Await from within a function that run has called."""
    return cast(T, greenlet.getcurrent().parent.switch(awaitable))


class Wakeup:
    """One wait. Unlike asyncio.wait_for before Python 3.12, it never swallows a cancellation."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self._future: asyncio.Future[bool] = self.loop.create_future()

    def wake(self, in_time: bool = True) -> None:
        if not self._future.done():
            self._future.set_result(in_time)

    def wait(self, timeout: float | None) -> bool:
        if timeout is None:
            return suspend(self._future)
        timer = self.loop.call_later(timeout, self.wake, False)
        try:
            return suspend(self._future)
        finally:
            timer.cancel()
