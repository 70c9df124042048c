"""Streams that move to another node when theirs fails."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import threading
from collections.abc import Callable, Generator, Iterator
from typing import Generic, TypeVar

from ._connection import Connection
from ._errors import AmbiguousError, KvdError, UnavailableError, with_advice
from ._request import Request, prepare
from ._transport import Failures, Transport, now
from ._types import Changes, Event, Json, bytes_of, pair_of

T = TypeVar("T")

# A running node sends at least a space every 5 seconds, and ends its streams if it is cut off from
# the others. After this many seconds of silence, it is frozen or unreachable.
_SILENCE_MAX = 10.0


class Stream:
    """The messages of a streaming request, over as many connections as it takes."""

    def __init__(self, transport: Transport, request: Request) -> None:
        self.request = request  # for the next connection
        self._transport = transport
        self._closed = transport.runtime.event()
        self._socket: socket.socket | None = None
        self._pid = os.getpid()  # of the process that opened the socket

    def _inherited(self) -> bool:
        """Report whether the socket is shared with a parent process, which still reads it."""
        return self._pid != os.getpid()

    def close(self) -> None:
        self._closed.set()
        if (sock := self._socket) and not self._inherited():
            with contextlib.suppress(OSError):  # it may be closed already
                self._transport.runtime.interrupt(sock)

    def messages(self) -> Generator[Json | None, None, None]:
        """Yield each message, and None after each lost connection.

        Until the first message, the client's timeout applies. After it, the stream retries forever,
        unless an error is permanent or no node accepts the certificates.
        """
        transport = self._transport
        address, failures, patience = transport.current, Failures(transport), _SILENCE_MAX
        deadline = now() + transport.timeout
        while not self._closed.is_set():
            transport.check_open()
            began = now()
            try:
                limit = max(min(patience, (deadline - began) / 2), 0.5)
                transport.choose(limit)
                with contextlib.closing(self._read(address, limit)) as messages:
                    for message in messages:
                        transport.responded(address, limit)
                        deadline, patience = float("inf"), _SILENCE_MAX
                        failures = Failures(transport)
                        yield message
            except KvdError as error:
                if self._closed.is_set():
                    return
                if not failures.add(error):
                    raise
                if now() > deadline:
                    late = UnavailableError(f"no node accepted the watch: {error}")
                    raise with_advice(late, error) from error
            if failures.count > 1 and now() - began >= patience:  # the first message may be slow
                patience = min(2 * patience, 8 * _SILENCE_MAX)
            address = transport.after(address)
            yield None
            self._closed.wait(failures.pause())

    def _read(self, address: str, wait: float) -> Generator[Json, None, None]:
        prepared = prepare(self.request)
        connection = Connection(address, self._transport)
        try:
            response = connection.begin(prepared.target(), prepared.method, prepared.body, wait)
            if response.status != 200 or not response.streamed:
                raise connection.failure_of(response, response.read())
            self._socket, self._pid = connection.sock, os.getpid()
            if (sock := self._socket) is not None:
                sock.settimeout(_SILENCE_MAX)
            line = bytearray()
            while not self._closed.is_set() and (chunk := response.read_some()):
                self._transport.check_open()
                *ends, rest = chunk.split(b"\n")
                for end in ends:
                    message, line = json.loads(line + end), bytearray()
                    if "error" in message:
                        raise connection.error_of(message["error"])
                    yield message
                line += rest
                if self._inherited():
                    break
        except OSError as cause:
            raise connection.failure(cause, AmbiguousError) from cause
        finally:
            connection.close()
        raise AmbiguousError(f"{address}: the stream has ended")


class Watch(Generic[T]):
    """An iterator that blocks until there is a change, and survives the failure of nodes.

    It has started by the time it is returned, so it misses no later change. Close it when you are
    done, or use it in a with statement. Another thread may close it to end the iteration.
    """

    def __init__(self, stream: Stream, items: Generator[list[T], None, None]) -> None:
        self._stream = stream
        self._items = items
        self._reading = threading.Lock()
        self._failure: KvdError | None = None
        self._ready = next(items)

    def __iter__(self) -> Iterator[T]:
        return self

    def __next__(self) -> T:
        with self._reading:
            if self._failure is not None:  # the end of the iteration would look like close
                raise self._failure
            try:
                while not self._ready:
                    self._ready = next(self._items)
            except StopIteration:
                raise
            except BaseException as error:
                interrupted = KvdError("the watch was interrupted: resume it from its last token")
                self._failure = error if isinstance(error, KvdError) else interrupted
                raise
            return self._ready.pop()

    def close(self) -> None:
        self._stream.close()
        if self._reading.acquire(blocking=False):  # otherwise the reading thread cleans up
            self._items.close()
            self._ready, self._failure = [], None
            self._reading.release()

    def __enter__(self) -> Watch[T]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def watch_keys(stream: Stream, progress: bool) -> Watch[Changes]:
    """Combine the messages of a watch of keys into whole transactions."""

    def transactions() -> Generator[list[Changes], None, None]:
        events: list[Event] = []
        fields = stream.request.fields
        for message in stream.messages():
            if message is None:  # the next node resends everything after the last token
                events = []
                continue
            events += map(_event_of, message["events"])
            if token := message.get("resume_token"):
                initial = fields["initial"]
                fields.update(resume_token=token, after=None, initial=None)
                yield [Changes(events, token)] if events or initial or progress else []
                events = []

    return Watch(stream, transactions())


def watch_state(stream: Stream, decode: Callable[[Json], T]) -> Watch[T]:
    """Yield the states that a stream reports, without the repetition after a reconnect."""

    def states() -> Generator[list[T], None, None]:
        last = None
        for message in stream.messages():
            if message is not None and message != last:
                last = message
                yield [decode(message)]

    return Watch(stream, states())


def _event_of(message: Json) -> Event:
    value = None if message["deleted"] else bytes_of(message, "value")
    prev = pair_of(message["prev"]) if "prev" in message else None
    event = Event(bytes_of(message, "key"), value, int(message["version"]), prev)
    if message.get("expired"):
        event.expired = True
    return event
