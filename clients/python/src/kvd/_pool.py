"""Idle connections."""

from __future__ import annotations

import contextlib
import os
from collections import deque
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._connection import Connection

IDLE_CONNECTIONS_MAX = 32


class Pool:
    """The node to which one class of requests goes, and the idle connections for them."""

    def __init__(self, current: str) -> None:
        self.current = current
        self.idle: deque[Connection] = deque()
        self._pid = os.getpid()

    def _drop_inherited(self) -> None:
        if self._pid != os.getpid():  # the parent process still uses these sockets
            self.drop()
            self._pid = os.getpid()

    def take(self, address: str) -> Connection | None:
        self._drop_inherited()
        with contextlib.suppress(IndexError):
            while (connection := self.idle.pop()).address != address or not connection.reusable():
                connection.close()
            return connection
        return None

    def put(self, connection: Connection) -> None:
        self._drop_inherited()
        if len(self.idle) < IDLE_CONNECTIONS_MAX:
            self.idle.append(connection)
        else:
            connection.close()

    def drop(self) -> None:
        with contextlib.suppress(IndexError):
            while True:
                self.idle.pop().close()
