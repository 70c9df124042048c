"""Orders the waiters of one client, so that only the first few of each lock use resources."""

from __future__ import annotations

import contextlib
import os
import weakref
from collections.abc import Iterator

from ._runtime import Event, Runtime


class Line:
    """The waiters for one lock or election, of which a fixed number are at the front."""

    def __init__(self, runtime: Runtime, front: int) -> None:
        self._runtime, self._front = runtime, front
        self._places: list[Event] = []

    @property
    def crowded(self) -> bool:
        """Whether a new waiter would be behind the front."""
        return len(self._places) >= self._front

    @contextlib.contextmanager
    def join(self) -> Iterator[Event]:
        """Yield an event that is set once the caller is at the front."""
        self._places.append(place := self._runtime.event())
        try:
            self._advance()
            yield place
        finally:
            self._places.remove(place)
            self._advance()

    def _advance(self) -> None:
        for place in self._places[: self._front]:
            if not place.is_set():
                place.set()


_lines: weakref.WeakValueDictionary[object, Line] = weakref.WeakValueDictionary()


def line_of(runtime: Runtime, queue: str, front: int) -> Line:
    """Return a client's line with a front of this size. A forked child has its own lines."""
    return _lines.setdefault((os.getpid(), runtime, queue, front), Line(runtime, front))
