"""Clients, snapshots and transactions."""

from __future__ import annotations

import copy
import functools
import inspect
import os
import ssl
from collections.abc import AsyncIterable, Awaitable, Callable, Iterable, Iterator, Sequence
from types import EllipsisType
from typing import Any, Concatenate, ParamSpec, TypeVar, cast

from .. import _client, _reader, _transaction
from .._arguments import FUNCTION, KEYS
from .._coordination import TTL_DEFAULT
from .._types import Changes, Data, Duration, Json, Pair, Range, to_range
from ._adapters import Facade, Opening, awaited, collected, immediate, iterated, unwrapped
from ._bridge import run, suspend
from ._handles import Group, Leadership, Lease, Lock, Watch
from ._replay import AsyncArgument
from ._runtime import Tasks
from ._turns import Turns

P = ParamSpec("P")
R = TypeVar("R", bound=_reader.Reader)
T = TypeVar("T")


class _Reader(Facade[R]):
    get = awaited(_reader.Reader.get)
    count = awaited(_reader.Reader.count)
    scan = iterated(_reader.Reader.scan)
    children = iterated(_reader.Reader.children)
    history = iterated(_reader.Reader.history)

    async def get_many(self, keys: Iterable[Data] | AsyncIterable[Data]) -> list[bytes | None]:
        return await run(self._inner.get_many, await collected(keys))

    async def get_pairs(
        self, keys: Iterable[Data] | AsyncIterable[Data], *, with_expiry: bool = False
    ) -> list[Pair | None]:
        return await run(self._inner.get_pairs, await collected(keys), with_expiry=with_expiry)


class Snapshot(_Reader[_reader.Snapshot]):
    """An asynchronous kvd.Snapshot."""

    def __init__(self, inner: _reader.Snapshot) -> None:
        super().__init__(inner)
        self.timestamp = inner.timestamp

    get_pair = awaited(_reader.Snapshot.get_pair)

    async def keyspace(self, name: str) -> Snapshot:
        return Snapshot(await run(self._inner.keyspace, name))


class Transaction(Facade[_transaction.Transaction]):
    """An asynchronous kvd.Transaction. Its writes are buffered, so they are not awaited.

    Reads run concurrently once the first has returned. get_many needs fewer requests.
    """

    _turn: Turns

    def __init__(self, inner: _transaction.Transaction, of: Transaction | None = None) -> None:
        super().__init__(inner)
        self._turn = Turns(inner._state) if of is None else of._turn

    def keyspace(self, name: str) -> Transaction:
        return Transaction(self._inner.keyspace(name), self)

    @property
    def peek(self) -> Transaction:
        return Transaction(self._inner.peek, self)

    get = awaited(_transaction.Transaction.get)
    count = awaited(_transaction.Transaction.count)
    scan = iterated(_transaction.Transaction.scan)
    check = immediate(_transaction.Transaction.check)
    put = immediate(_transaction.Transaction.put)
    add = immediate(_transaction.Transaction.add)
    append = immediate(_transaction.Transaction.append)
    delete = immediate(_transaction.Transaction.delete)
    delete_range = immediate(_transaction.Transaction.delete_range)

    async def get_for_update(self, key: Data) -> bytes | None:
        async with self._turn.alone():  # all claims need the retry token of the first
            return await run(self._inner.get_for_update, key)

    async def commit(self) -> int:
        async with self._turn.alone():
            return await run(self._inner.commit)

    async def get_many(self, keys: Iterable[Data] | AsyncIterable[Data]) -> list[bytes | None]:
        wanted = await collected(keys)  # before the turn, which a scan of this transaction needs
        async with self._turn:
            return await run(self._inner.get_many, wanted)

    def fence(self, key: Data, owner: Lock | Leadership | int) -> None:
        self._inner.fence(key, unwrapped(owner))


class _Logic(_client.Client):
    _runtime_type = Tasks
    _argument_type = AsyncArgument

    def _rows(self, *args: Any, **kwargs: Any) -> Iterator[Json]:
        """Choose the cluster at the first row, because that may wait, and scan is not awaited."""
        yield from super()._rows(*args, **kwargs)


class Client(_Reader[_client.Client]):
    """An asynchronous kvd.Client, which the tasks of one event loop may share."""

    def __init__(
        self,
        target: str | Sequence[str] = "127.0.0.1:7411",
        keyspace: str | None = None,
        *,
        certs: str | os.PathLike[str] | ssl.SSLContext | None = None,
        token: str | None = None,
        token_file: str | os.PathLike[str] | None = None,
        timeout: Duration = 30.0,
        discover: bool = True,
        cluster_id: int | str | None = None,
    ) -> None:
        self._inner = _Logic(
            target,
            keyspace,
            certs=certs,
            token=token,
            token_file=token_file,
            timeout=timeout,
            discover=discover,
            cluster_id=cluster_id,
        )

    def _view(self, inner: _client.Client) -> Client:
        other = copy.copy(self)
        other._inner = inner
        return other

    def keyspace(self, name: str) -> Client:
        return self._view(self._inner.keyspace(name))

    def with_priority(self, priority: int) -> Client:
        return self._view(self._inner.with_priority(priority))

    async def close(self) -> None:
        """Wait up to 10 seconds for the cleanup of cancelled calls, and then close the client."""
        await cast(Tasks, self._inner._origin.runtime).close(self._inner.close)

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    get_pair = awaited(_client.Client.get_pair)
    put = awaited(_client.Client.put)
    delete = awaited(_client.Client.delete)
    delete_range = awaited(_client.Client.delete_range)
    delete_in_batches = awaited(_client.Client.delete_in_batches)
    estimate_size = awaited(_client.Client.estimate_size)
    add = awaited(_client.Client.add)
    expires_at = awaited(_client.Client.expires_at)
    ttl = awaited(_client.Client.ttl)
    renew = awaited(_client.Client.renew)
    outcome = awaited(_client.Client.outcome)
    keyspaces = awaited(_client.Client.keyspaces)

    async def create_keyspace(
        self,
        name: str,
        *,
        scheme: str = "range",
        buckets: int = 0,
        split_at: Iterable[Data] | AsyncIterable[Data] = (),
        retention: Duration | None = None,
        exist_ok: bool = False,
    ) -> Client:
        created = await run(
            self._inner.create_keyspace,
            name,
            scheme=scheme,
            buckets=buckets,
            split_at=await collected(split_at),
            retention=retention,
            exist_ok=exist_ok,
        )
        return self._view(created)

    async def transact(
        self,
        function: Callable[Concatenate[Transaction, P], Awaitable[T]],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Like kvd.Client.transact. The function is awaited in the caller's task."""
        FUNCTION.check("function", function)

        def attempt(tx: _transaction.Transaction, /, *args: Any, **kwargs: Any) -> T:
            result = function(Transaction(tx), *args, **kwargs)
            return suspend(result) if inspect.isawaitable(result) else result

        return await run(lambda: self._inner._transact(function, attempt, args, kwargs))

    async def begin(self, *, retry_token: str | None = None) -> Transaction:
        return Transaction(await run(self._inner.begin, retry_token=retry_token))

    async def snapshot(self, at: int | EllipsisType = ...) -> Snapshot:
        return Snapshot(await run(self._inner.snapshot, at))

    def watch(
        self,
        keys: Data | Range = b"",
        *,
        resume: str | EllipsisType | None = ...,
        after: int | Snapshot | EllipsisType | None = ...,
        initial: bool = False,
        prev: bool = False,
        progress: bool = False,
        batch: bool = False,
    ) -> Opening[Watch[Changes]]:
        KEYS.check("keys", keys)
        start = functools.partial(
            self._inner.watch, to_range(keys), resume=resume, after=unwrapped(after)
        )
        return Opening(
            lambda: Watch(start(initial=initial, prev=prev, progress=progress, batch=batch))
        )

    def lease(self, ttl: Duration = TTL_DEFAULT) -> Opening[Lease]:
        return Opening(lambda: Lease(self._inner.lease(ttl)))

    def lock(
        self, name: str, *, ttl: Duration = TTL_DEFAULT, wait: Duration | None = None
    ) -> Opening[Lock]:
        return Opening(lambda: Lock(self._inner.lock(name, ttl=ttl, wait=wait)))

    async def try_lock(self, name: str, *, ttl: Duration = TTL_DEFAULT) -> Lock | None:
        lock = await run(self._inner.try_lock, name, ttl=ttl)
        return None if lock is None else Lock(lock)

    def group(self, name: str) -> Group:
        return Group(self._inner.group(name))
