"""Sorted sets of keys and ranges, so that a transaction's calls cost no more as it grows."""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterator
from operator import attrgetter

from ._types import Range

_START = attrgetter("start")
# Up to this many new keys are inserted one by one, which is cheaper than sorting all keys again.
_INSERTED_KEYS_MAX = 64


class KeySet:
    """Keys that can be looked up by range. They are sorted only when that happens."""

    def __init__(self) -> None:
        self._sorted: list[bytes] = []
        self._new: list[bytes] = []

    def add(self, key: bytes) -> None:
        """Add a key that is not in the set."""
        self._new.append(key)

    def within(self, keys: Range) -> list[bytes]:
        """Return the keys in a range, in order."""
        return self._sorted[self._slice(keys)]

    def replace(self, keys: Range, kept: list[bytes]) -> None:
        """Replace the keys in a range with some of them, which must be in order."""
        self._sorted[self._slice(keys)] = kept

    def _slice(self, keys: Range) -> slice:
        if len(self._new) > _INSERTED_KEYS_MAX:
            self._sorted += self._new
            self._sorted.sort()
        else:
            for key in self._new:
                insort(self._sorted, key)
        self._new.clear()
        end = None if keys.end is None else bisect_left(self._sorted, keys.end)
        return slice(bisect_left(self._sorted, keys.start), end)


class RangeSet:
    """Keys that are stored as sorted ranges, which do not overlap."""

    def __init__(self) -> None:
        self._ranges: list[Range] = []

    def __iter__(self) -> Iterator[Range]:
        return iter(self._ranges)

    def __contains__(self, key: bytes) -> bool:
        after = bisect_right(self._ranges, key, key=_START)
        return after > 0 and key in self._ranges[after - 1]

    def add(self, keys: Range) -> None:
        """Add a range, which must not be empty."""
        place = self._slice(keys)
        merged = [keys, *self._ranges[place]]
        ends = [r.end for r in merged if r.end is not None]
        end = max(ends) if len(ends) == len(merged) else None
        self._ranges[place] = [Range(min(r.start for r in merged), end)]

    def overlapping(self, keys: Range) -> RangeSet:
        """Return a copy with only the ranges that overlap keys."""
        part = RangeSet()
        part._ranges = self._ranges[self._slice(keys)]
        return part

    def _slice(self, keys: Range) -> slice:
        first = bisect_left(self._ranges, keys.start, key=_START)
        if first > 0 and keys.start in self._ranges[first - 1]:
            first -= 1
        end = None if keys.end is None else bisect_left(self._ranges, keys.end, key=_START)
        return slice(first, end)
