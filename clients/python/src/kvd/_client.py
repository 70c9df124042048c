"""The entry point of the package."""

from __future__ import annotations

import copy
import inspect
import itertools
import logging
import os
import ssl
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime
from pathlib import Path
from types import EllipsisType
from typing import Concatenate, ParamSpec, TypeVar

from ._arguments import KEYS_TO_DELETE, TEXT, BlankError, checked
from ._coordination import TTL_DEFAULT, AnyLease, Group, Lease, Lock, acquire, grant
from ._credentials import Certificates, Token, system_roots
from ._errors import ConflictError, KvdError
from ._identity import parse_id
from ._ranges import delete_in_batches, estimate_size
from ._reader import Reader, Snapshot, key_list, pin
from ._replay import Argument, check_retry, unreplayed
from ._request import Request, path
from ._runtime import Runtime
from ._target import target_of
from ._transaction import Transaction, bounds, condition, lifetime
from ._transport import Transport, backoff, now
from ._types import (
    Changes,
    Data,
    Duration,
    Json,
    Keyspace,
    Range,
    Size,
    duration_text,
    range_fields,
    seconds_of,
    time_of,
    to_bytes,
    to_range,
    to_seconds,
)
from ._watch import Stream, Watch, watch_keys

P = ParamSpec("P")
T = TypeVar("T")

_TIMEOUT_MAX = 1800  # half of the time for which the cluster remembers an idempotency key
_CONFLICTS_WARNED = 16  # a transaction logs a warning when it has lost this often

_log = logging.getLogger("kvd")


class Client(Reader):
    """A client for one keyspace of a cluster. Threads may share it, and it survives a fork.

    Every call tries one node after another until the timeout. Every write is applied exactly once,
    or raises an error that says so: only after AmbiguousError is its outcome unknown.

    If the cluster is overloaded, a call waits as long as the node advises, and all calls share a
    budget of retries. A call that has no time left for that raises UnavailableError at once.

    Args:
        target: The addresses of one or more nodes, as in "db1:7411,db2:7411", or that of a
            forwarded port or a load balancer. It may also be a connection string, such as
            "kvd://db1:7411/shop?certs=DIR&token_file=FILE", which the other arguments override.
        keyspace: The keyspace to use, instead of the one in target or "default".
        certs: A directory with the cluster's ca.crt and, unless there is a token, the user's
            tls.crt and tls.key. Any node of that CA is trusted, whatever its address. An
            SSLContext is used as it is.
        token: The token of a user, which is only ever sent over TLS.
        token_file: A file with the token. Like certs, it may be replaced at any time.
        timeout: How long a call retries while the cluster is unavailable or conflicts recur.
        discover: Whether to fail over to nodes that are not in target, and to move to the node that
            leads the keys in use. Nodes that cannot be reached at their advertised addresses are
            skipped.
        cluster_id: The ID of the only cluster to use, as in kvcli status. Without it, the client
            stays with the first cluster that it finds at target. While another one is there
            instead, calls raise ClusterChangedError.
    """

    _runtime_type = Runtime
    _argument_type = Argument
    _priority: int | None = None

    @checked()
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
        named = target_of(target)
        if certs is None:
            certs = system_roots() if named.tls else named.certs
        if token is None and token_file is None:
            token_file = named.token_file
        if token is not None and token_file is not None:
            raise ValueError("pass either token or token_file")
        secret = token if token_file is None else Path(token_file)
        if secret is not None and certs is None:
            raise ValueError("a token needs TLS: pass certs, a directory with the cluster's ca.crt")
        if not 0 < (timeout := to_seconds(timeout)) <= _TIMEOUT_MAX:
            raise ValueError(f"timeout must be positive and at most {_TIMEOUT_MAX} seconds")
        tls = (
            certs
            if certs is None or isinstance(certs, ssl.SSLContext)
            else Certificates(Path(certs))
        )
        stated = named.cluster_id if cluster_id is None else parse_id(cluster_id)
        if named.cluster_id not in (None, stated):
            raise ValueError("target and cluster_id name different clusters: remove one of them")
        login = None if secret is None else Token(secret)
        transport = Transport(
            self._runtime_type(), named.addresses, tls, login, timeout, discover, stated
        )
        super().__init__(transport, named.keyspace if keyspace is None else keyspace)

    def _rows(
        self, method: str, segments: list[Data], fields: Json, name: str, first: int | None
    ) -> Iterator[Json]:
        return Reader(self._transport, self._keyspace)._rows(method, segments, fields, name, first)

    @checked()
    def keyspace(self, name: str) -> Client:
        """Return a client for another keyspace. The two share connections and close together."""
        other = copy.copy(self)
        other._keyspace = name
        return other

    @checked()
    def with_priority(self, priority: int) -> Client:
        """Return a client whose transactions count as this many hours older, from -128 to 127.

        The older of two competing transactions goes first. The clients share their connections.
        """
        if not -128 <= priority <= 127:
            raise ValueError(f"the priority must be from -128 to 127, got {priority}")
        other = copy.copy(self)
        other._priority = priority or None
        return other

    def keyspaces(self) -> list[Keyspace]:
        """Return the cluster's keyspaces, sorted by name."""
        return [
            Keyspace(k["name"], k["id"], k["scheme"], k["buckets"], seconds_of(k.get("retention")))
            for k in self._transport.call("GET", path("_keyspaces"))["keyspaces"]
        ]

    @checked(name=TEXT)
    def create_keyspace(
        self,
        name: str,
        *,
        scheme: str = "range",
        buckets: int = 0,
        split_at: Iterable[Data] = (),
        retention: Duration | None = None,
        exist_ok: bool = False,
    ) -> Client:
        """Create a keyspace, which only an admin may do, and return a client for it.

        The call may take effect although it raises UnavailableError, or finds the name taken after
        a lost response.

        Args:
            scheme: "range" with optional split_at, "hash" with buckets, or "revisioned".
            retention: How long overwritten versions stay readable, at least 10 minutes.
            exist_ok: Accept a keyspace of that name, whatever its settings. Otherwise raise a
                KvdError of the kind "exists".
        """
        try:
            self._transport.call(
                "POST",
                path("_keyspaces"),
                name=name,
                scheme=scheme,
                buckets=buckets,
                split_at=[{"key": key} for key in key_list(split_at, "split_at")],
                retention=duration_text(retention),
            )
        except KvdError as error:
            if not (exist_ok and error.kind == "exists"):
                raise
        return self.keyspace(name if isinstance(name, str) else str(name))

    def close(self) -> None:
        """Close the connections. Leases are no longer renewed, and watches raise an error."""
        self._transport.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @checked()
    def put(
        self,
        key: Data,
        value: Data,
        *,
        if_exists: bool | EllipsisType = ...,
        if_version: int | EllipsisType = ...,
        if_value: Data | EllipsisType = ...,
        expect: Data | EllipsisType | None = ...,
        ttl: Duration | EllipsisType = ...,
        lease: AnyLease | int | EllipsisType = ...,
        keep_ttl: bool = False,
    ) -> int:
        """Set a key, and return its new version.

        Except for expect, an option that is None is refused. To leave one out, you may pass `...`.

        Args:
            if_exists: Raise ExpectationError unless the key exists, or for False, is missing.
            if_version: Raise ExpectationError unless the key has this version, or is ABSENT.
            if_value: Raise ExpectationError unless the key has this value.
            expect: Raise ExpectationError unless get would return this, so None means absent.
            ttl: Delete the key after this time. Otherwise a put makes the key permanent.
            lease: Delete the key when this lease, or the lease with this ID, ends.
            keep_ttl: Keep the time at which the key expires. Then ttl applies only if it has none.
        """
        transport = self._transport  # before the lease is checked
        write = {"value": to_bytes(value)} | lifetime(ttl, lease, keep_ttl)
        want = condition(if_exists, if_version, if_value, expect)
        return self._write_one(transport, key, write, want)

    @checked()
    def delete(
        self,
        key: Data,
        *,
        if_exists: bool | EllipsisType = ...,
        if_version: int | EllipsisType = ...,
        if_value: Data | EllipsisType = ...,
        expect: Data | EllipsisType | None = ...,
    ) -> int:
        """Delete a key if it exists, and return the commit timestamp. The options are as in put."""
        want = condition(if_exists, if_version, if_value, expect)
        return self._write_one(self._transport, key, {"delete": True}, want)

    def _write_one(self, via: Transport, key: Data, write: Json, want: Json | None) -> int:
        write |= {"key": to_bytes(key), "expect": want}
        response = via.write(path(self._keyspace, "commit"), {"writes": [write]})
        return int(response["timestamp"])

    @checked(keys=KEYS_TO_DELETE)
    def delete_range(self, keys: Data | Range) -> None:
        """Atomically delete a prefix or a range of at most 100,000 keys."""
        self.transact(Transaction.delete_range, keys)

    @checked(keys=KEYS_TO_DELETE)
    def delete_in_batches(self, keys: Data | Range) -> int:
        """Delete a prefix or a range of any size, and return the number of keys deleted.

        This is not atomic: the nodes commit many transactions in key order, each within the
        client's timeout, and a key that is written meanwhile may or may not be deleted. After an
        error, call it again.
        """
        return delete_in_batches(self._transport, self._keyspace, keys)

    @checked()
    def estimate_size(self, keys: Data | Range = b"") -> Size:
        """Return about how many keys a prefix or a range has, and their size with their values."""
        return estimate_size(self._transport, self._keyspace, keys)

    @checked()
    def add(
        self,
        key: Data,
        delta: int = 1,
        *,
        ttl: Duration | EllipsisType = ...,
        keep_ttl: bool = False,
        no_ttl: bool = False,
        if_at_least: int | EllipsisType = ...,
        if_at_most: int | EllipsisType = ...,
    ) -> int:
        """Add to the decimal integer in a key, and return the sum. A missing key counts as 0.

        The key keeps its TTL and lease, unless ttl replaces them or no_ttl removes them. With ttl
        and keep_ttl, the counter starts over ttl after its first addition. Unless the key is within
        if_at_least and if_at_most before the addition, raise ExpectationError.
        """
        fields = {"delta": delta} | lifetime(ttl, ..., keep_ttl) | {"no_ttl": no_ttl or None}
        between = bounds(if_at_least, if_at_most)
        target = path(self._keyspace, "add-if" if between else "counters", to_bytes(key))
        return int(self._transport.write(target, fields | between)["sum"])

    @checked()
    def expires_at(self, key: Data) -> datetime | None:
        """Return when a key expires, or None if it has no TTL. Raise KeyError if it is missing."""
        return self._expiry(key)[0]

    @checked()
    def ttl(self, key: Data) -> float | None:
        """Return the seconds until expires_at, by the cluster's clock and at least 0."""
        return self._expiry(key)[1]

    def _expiry(self, key: Data) -> tuple[datetime | None, float | None]:
        try:
            response = self._transport.call("GET", path(self._keyspace, "ttl", to_bytes(key)))
        except KvdError as error:
            if error.kind == "key_not_found":
                raise KeyError(key) from None
            raise
        return time_of(response.get("expires_at")), seconds_of(response.get("left"))

    @checked()
    def renew(self, key: Data, ttl: Duration) -> None:
        """Give a key a new TTL, and keep its value and lease. Raise KeyError if it is missing."""
        target = path(self._keyspace, "ttl", to_bytes(key))
        try:
            self._transport.write(target, {"ttl": duration_text(ttl)}, "PUT")
        except KvdError as error:
            if error.kind == "key_not_found":
                raise KeyError(key) from None
            raise

    @checked()
    def transact(
        self, function: Callable[Concatenate[Transaction, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Call function(tx, *args, **kwargs), commit the transaction, and return the result.

        After a conflict, the function is called again with a new transaction, so it must have no
        other effects. If it raises an exception, nothing is written. Many conflicts in a row cause
        a warning from the logger "kvd", which names the key.

        An argument that is a generator, a built-in iterator or a seekable file starts over for each
        call. If the function refers to another iterator, a retry causes a warning, or InvalidError
        if it makes fewer writes.
        """
        return self._transact(function, function, args, kwargs)

    def _transact(
        self,
        function: Callable[..., object],
        call: Callable[..., T],
        args: Sequence[object],
        kwargs: Json,
    ) -> T:
        """Run the attempts of transact. call is the user's function, or an adapter for it."""
        transport = self._transport
        deadline, conflicts = now() + transport.timeout, itertools.count()
        positional = [self._argument_type(a) for a in args]
        named = {k: self._argument_type(a) for k, a in kwargs.items()}
        spent: list[object] = []
        writes = lost = 0
        contended: bytes | None = None
        retry_token: str | None = None
        while True:
            tx = self.begin()
            tx._state.retry_token = retry_token
            result = call(
                tx, *(a.fresh() for a in positional), **{k: a.fresh() for k, a in named.items()}
            )
            if (
                inspect.isawaitable(result)
                or inspect.isgenerator(result)
                or inspect.isasyncgen(result)
            ):
                raise TypeError(
                    "the function must do its work before it returns: it cannot be lazy"
                )
            check_retry(spent, tx._state.writes() < writes)
            for argument in (*positional, *named.values()):
                argument.warn_of_lost_items()
            try:
                tx.commit()
            except ConflictError as conflict:
                if now() > deadline:
                    raise
                lost, contended = lost + 1, conflict.key or contended
                if lost == _CONFLICTS_WARNED:
                    _log.warning(
                        "a transaction has conflicted %d times, last on %s, and keeps retrying: "
                        "read hot keys with get_for_update, and write only through the transaction",
                        lost,
                        "an unknown key" if contended is None else f"key {contended!r}",
                    )
                spent = unreplayed(function, [*positional, *named.values()])
                writes = tx._state.writes()
                retry_token = conflict.retry_token
                if not conflict.claimed:
                    transport.runtime.sleep(backoff(next(conflicts)))
            else:
                return result

    @checked()
    def begin(self, *, retry_token: str | None = None) -> Transaction:
        """Start a transaction that you commit and retry yourself. To abandon it, just drop it.

        For a retry, pass the retry_token of the ConflictError.
        """
        tx = Transaction(self._transport, self._keyspace)
        tx._state.retry_token, tx._state.priority = retry_token, self._priority
        return tx

    @checked()
    def outcome(
        self, idempotency_key: str | None = None, *, commit_token: str | None = None
    ) -> int | None:
        """Return the commit timestamp of the write behind an AmbiguousError.

        None means that it was not applied and never will be. Ask within an hour of the write.
        For a write of the Go client or kvcli, pass the commit_token of its error instead.
        """
        response = self._transport.call(
            "POST", path("_outcome"), idempotency_key=idempotency_key, commit_token=commit_token
        )
        return int(response["timestamp"]) if response["committed"] else None

    @checked()
    def snapshot(self, at: int | EllipsisType = ...) -> Snapshot:
        """Return the state at a version or timestamp, or else the current state."""
        if isinstance(at, EllipsisType):
            transport = self._transport
            response = transport.call("POST", path(self._keyspace, "read"))
            snapshot = Snapshot(transport, self._keyspace, int(response["read_timestamp"]))
            pin(snapshot._ids, response)
            return snapshot
        if at <= 0:
            raise ValueError(f"{at} is not a timestamp")
        return Snapshot(self._transport, self._keyspace, at).keyspace(self._keyspace)

    @checked()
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
    ) -> Watch[Changes]:
        """Yield every change to a prefix or a range once, as whole transactions in commit order.

        The watch starts now, unless one of resume, after and initial is given. None is refused
        unless another of them gives the start.

        Args:
            resume: Continue after the Changes that had this resume_token, for the same keys.
            after: Start with the commits after this version, timestamp or snapshot. Only a
                snapshot notices that the keyspace was dropped and created again meanwhile.
            initial: First yield all existing keys, as one Changes.
            prev: Include the previous value in each event.
            progress: Also yield Changes without events, at the start and about once a second.
                Save their tokens, because that of the last change becomes too old.
            batch: Yield all whole transactions that are ready as one Changes, up to about 256 KiB.
                A consumer that commits once for each Changes then keeps up with many writers.
        """
        if isinstance(after, Snapshot):
            watch = self.watch(
                keys,
                resume=resume,
                after=after.timestamp,
                initial=initial,
                prev=prev,
                progress=progress,
                batch=batch,
            )
            try:
                after.keyspace(self._keyspace)._check_id()
            except BaseException:
                watch.close()
                raise
            return watch
        if (keys := to_range(keys)).empty:
            raise ValueError("the range to watch contains no keys")
        given = {"resume_token": resume, "after": after}
        given = {name: start for name, start in given.items() if start is not ...}
        if after == 0 or resume == "" or (given and not initial and not any(given.values())):
            raise BlankError(
                "nothing to continue from: omit it, or pass initial=True for the existing keys"
            )
        fields = range_fields(keys) | given | {"prev": prev, "initial": initial or None}
        fields["batch"] = batch or None
        request = Request("POST", path(self._keyspace, "watch"), fields)
        return watch_keys(Stream(self._transport, request), progress)

    @checked()
    def lease(self, ttl: Duration = TTL_DEFAULT) -> Lease:
        """Create a lease, which ends ttl after this process last reached the cluster."""
        return grant(self._transport, ttl)

    @checked()
    def lock(self, name: str, *, ttl: Duration = TTL_DEFAULT, wait: Duration | None = None) -> Lock:
        """Block until the lock is acquired. Raise TimeoutError if the wait ends first.

        Waiters are served in order. Locks are not reentrant, and all keyspaces share their names.
        """
        if lock := acquire(self._transport, name, ttl, wait):
            return lock
        raise TimeoutError(f"lock {name!r} is still held by another process")

    @checked()
    def try_lock(self, name: str, *, ttl: Duration = TTL_DEFAULT) -> Lock | None:
        """Acquire the lock if it is free, and otherwise return None."""
        return acquire(self._transport, name, ttl, 0)

    @checked()
    def group(self, name: str) -> Group:
        """Return the group with a name. All keyspaces share the names of groups."""
        return Group(self._transport, name)
