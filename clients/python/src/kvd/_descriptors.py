"""Keeps file descriptors available for lease renewals. All clients of a process share them.

Nothing here takes a lock, because a fork or a signal handler could find it held. A race costs at
most one attempt to connect, which is retried.
"""

from __future__ import annotations

import contextlib
import errno
import os
import sys
import time
from collections.abc import Iterator

EXHAUSTED = (errno.EMFILE, errno.ENFILE)

_SPARES = 12  # for one round of probes for another node, and a few renewals
_HEAD_START = 0.25  # the seconds that a thread gets to use the descriptor that it has freed
_LONG_POLLS_MAX = 1024  # each also takes a descriptor and memory at a node


def _long_polls_max() -> int:
    """Leave three quarters of the descriptors to the program and its other calls."""
    if sys.platform == "win32":
        return _LONG_POLLS_MAX
    import resource

    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return _LONG_POLLS_MAX if limit == resource.RLIM_INFINITY else min(limit // 4, _LONG_POLLS_MAX)


class Descriptors:
    """Holds spare descriptors while there are leases, and counts those that waiters occupy."""

    def __init__(self) -> None:
        self._owners: set[object] = set()
        self._spares: list[int] = []
        self._long_polls: set[object] = set()
        self._freed_until = 0.0

    def reserve(self, owner: object) -> None:
        self._owners.add(owner)
        self.refill()

    def release(self, owner: object) -> None:
        self._owners.discard(owner)
        self._close_unowned()

    def _close_unowned(self) -> None:
        with contextlib.suppress(IndexError):
            while not self._owners:
                os.close(self._spares.pop())

    def refill(self, count: int = _SPARES) -> None:
        """Replace up to count missing spares, as far as descriptors are free."""
        if self._owners:
            with contextlib.suppress(OSError):
                for _ in range(min(count, _SPARES - len(self._spares))):
                    self._spares.append(os.open(os.devnull, os.O_RDONLY))
            self._close_unowned()  # the last owner may have left meanwhile

    def prepare(self, urgent: bool) -> None:
        """Make room for an urgent caller's next descriptor, and keep other callers out of it."""
        if not urgent:
            if time.monotonic() < self._freed_until:
                raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
            self.refill()
            return
        try:
            os.close(os.open(os.devnull, os.O_RDONLY))
        except OSError:
            with contextlib.suppress(IndexError):
                spare = self._spares.pop()
                self._freed_until = time.monotonic() + _HEAD_START
                os.close(spare)

    @contextlib.contextmanager
    def long_poll(self) -> Iterator[bool]:
        """Yield whether a waiter may occupy a connection during the with statement."""
        poll = object()
        if len(self._long_polls) < _long_polls_max():
            self._long_polls.add(poll)
        try:
            yield poll in self._long_polls
        finally:
            self._long_polls.discard(poll)

    def forget_parent(self) -> None:
        """Start over in a forked child, which inherits neither leases nor waiters."""
        self._owners.clear()
        self._long_polls.clear()
        self._close_unowned()


descriptors = Descriptors()
if sys.platform != "win32":
    os.register_at_fork(after_in_child=descriptors.forget_parent)
