"""The iterator that scans, listings and histories return."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import TypeVar

from ._errors import KvdError

T = TypeVar("T")


class Rows(Iterator[T]):
    """Up to limit rows. Unlike a generator, it does not seem to have ended after an error."""

    def __init__(self, rows: Iterator[T], limit: int | None) -> None:
        if limit is not None and int(limit) < 0:
            raise ValueError(f"limit must not be negative, got {limit}")
        self._rows: Iterator[T] = itertools.islice(rows, limit)
        self._broken = False
        self._open = True  # false after close

    def __next__(self) -> T:
        if self._broken:
            raise KvdError("an earlier step of the iteration did not finish: start it again")
        self._broken = True
        row = next(self._rows, None)
        self._broken = False
        if row is None:
            raise StopIteration
        return row

    def close(self) -> None:
        """End the iteration."""
        self._rows, self._broken = iter(()), False
        self._open = False
