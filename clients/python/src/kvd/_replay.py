"""Keeps the retry of a transaction from losing the input that an earlier attempt consumed."""

from __future__ import annotations

import contextlib
import copy
import functools
import inspect
import io
import itertools
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

from ._errors import InvalidError
from ._rows import Rows
from ._types import warn

_PLAIN = ("builtins", "itertools")  # the iterators of other modules have more methods
_SEARCH_DEPTH = 3
_SEARCH_WIDTH = 100  # the search runs after each conflict, so it must stay cheap


def _one_shot(value: object) -> bool:
    if isinstance(value, io.IOBase):
        return not value.closed and value.readable()
    if isinstance(value, AsyncIterator):
        return True
    return isinstance(value, Iterator) and not isinstance(value, itertools.count | itertools.cycle)


def unfinished(value: object) -> bool:
    """Report whether a value is a generator of either kind that has not ended."""
    if inspect.isasyncgen(value):
        return value.ag_frame is not None
    return inspect.isgenerator(value) and value.gi_frame is not None


def _open(value: Any) -> bool:
    """Report whether a value is a generator or a scan that may still have items."""
    return getattr(value, "gi_frame", None) is not None or getattr(value, "_open", False) is True


class Attempt:
    """The items of an iterator for one attempt. Other attributes are those of the original."""

    def __init__(self, original: Any) -> None:
        self._original = original
        self._taken = 0
        self._exhausted = False

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_original"), name)


class _Replayed(Attempt, Iterator[object]):
    def __init__(self, original: object, items: Iterator[object], cut: bool) -> None:
        super().__init__(original)
        self._items = items
        self._cut = cut  # whether an earlier attempt has closed the original before its end

    def __next__(self) -> object:
        try:
            item = next(self._items)
        except StopIteration:
            if self._cut:
                raise InvalidError(
                    "the transaction ran again, but an iterator that it had closed did not start "
                    "over, so nothing was written: use a list"
                ) from None
            self._exhausted = True
            raise
        self._taken += 1
        return item


class Argument:
    """An argument that is the same for each attempt, even if it is a plain iterator or a file."""

    def __init__(self, value: Any) -> None:
        self.value = value
        self._used = False
        self._position: int | None = None
        self._restart: Callable[[], Attempt] | None = None
        self._attempts: list[Attempt] = []
        if not _one_shot(value) or isinstance(value, AsyncIterator):
            return
        if isinstance(value, io.IOBase):
            with contextlib.suppress(OSError):  # such as a pipe
                self._position = value.tell() if value.seekable() else None
        elif isinstance(value, Rows | _Replayed) or type(value).__module__ in _PLAIN:
            # Without chain, tee would copy an iterator that can be copied, and never advance it.
            (items,) = itertools.tee(itertools.chain(value), 1)
            was_open = _open(value)
            self._restart = lambda: _Replayed(value, copy.copy(items), was_open and self._closed())

    def _closed(self) -> bool:
        """Report whether the iterator has ended, although no attempt has reached its end."""
        return not (_open(self.value) or any(attempt._exhausted for attempt in self._attempts))

    @property
    def replayed(self) -> bool:
        return self._restart is not None or self._position is not None

    def fresh(self) -> Any:
        if self._position is not None and self._used:
            self.value.seek(self._position)
        self._used = True
        if self._restart is None:
            return self.value
        self._attempts.append(self._restart())
        return self._attempts[-1]

    def warn_of_lost_items(self) -> None:
        """Warn if an earlier attempt took more items, because they cannot be put back."""
        taken = [attempt._taken for attempt in self._attempts]
        if taken and (lost := max(taken) - taken[-1]):
            warn(f"the transaction ran again, and {lost} of its items went unused: use a list")


def _parts(value: Any) -> list[object]:
    """Return the objects that a function or a container refers to."""
    if inspect.isfunction(value):
        parts = [value.__globals__.get(name) for name in value.__code__.co_names]
        for cell in value.__closure__ or ():
            with contextlib.suppress(ValueError):  # the variable has no value yet
                parts.append(cell.cell_contents)
        return [*parts, value.__defaults__, value.__kwdefaults__]
    if inspect.ismethod(value):
        fields = getattr(value.__self__, "__dict__", {})
        names = value.__func__.__code__.co_names if inspect.isfunction(value.__func__) else ()
        return [value.__func__, *map(fields.get, names)]
    if isinstance(value, functools.partial):
        return [value.func, *value.args, *value.keywords.values()]
    if type(value) is dict:
        return list(itertools.islice(value.values(), _SEARCH_WIDTH))
    return list(value[:_SEARCH_WIDTH]) if isinstance(value, list | tuple) else []


def unreplayed(function: Callable[..., object], arguments: list[Argument]) -> list[object]:
    """Return the iterators within a function's reach that a retry does not restart."""
    level: list[object] = [function, *(a.value for a in arguments if not a.replayed)]
    found = list(filter(_one_shot, level))
    for _ in range(_SEARCH_DEPTH):
        level = [part for value in level[:_SEARCH_WIDTH] for part in _parts(value)]
        found += filter(_one_shot, level)
    return found


def check_retry(iterators: list[object], wrote_less: bool) -> None:
    """Refuse a retry that has lost input, and warn if it may have."""
    if not iterators:
        return
    what = f"the transaction ran again, but its {type(iterators[0]).__name__} did not start over"
    # A generator that has not ended may only supply IDs, so the retry may be right to write less.
    if wrote_less and not all(map(unfinished, iterators)):
        raise InvalidError(f"{what}, so nothing was written: use a list")
    warn(f"{what}, so it may have missed items: use a list")
