"""The entry point of the package."""

from __future__ import annotations

import copy
import inspect
import itertools
import os
import re
import ssl
import time
from collections.abc import Callable, Sequence
from datetime import datetime
from pathlib import Path
from typing import Concatenate, ParamSpec, TypeVar

from ._coordination import TTL_DEFAULT, Group, Lease, Lock, acquire
from ._errors import ConflictError, KvdError
from ._reader import Reader, Snapshot
from ._transaction import Transaction, lifetime
from ._transport import Request, Transport, backoff, now, path
from ._types import (
    Changes,
    Data,
    Duration,
    Json,
    Range,
    range_fields,
    to_bytes,
    to_range,
    to_seconds,
)
from ._watch import Stream, Watch, watch_keys

P = ParamSpec("P")
T = TypeVar("T")

_TIMEOUT_MAX = 1800  # half of the time for which the cluster remembers an idempotency key


class Client(Reader):
    """A client for one keyspace of a cluster. Threads may share it, and it survives a fork.

    Every call tries one node after another until the timeout. Every write is applied exactly once,
    or raises an error that says so: only after AmbiguousError is its outcome unknown.

    Args:
        target: The addresses of one or more nodes, as in "db1:7411,db2:7411".
        keyspace: The keyspace to use.
        certs: A directory with the cluster's ca.crt and, unless there is a token, the user's
            tls.crt and tls.key. Any node of that CA is trusted, whatever its address. An
            SSLContext is used as it is.
        token: The token of a user, which is only ever sent over TLS.
        timeout: How long a call retries while the cluster is unavailable or conflicts recur.
        discover: Whether to fail over to nodes that are not in target. Turn this off if the
            addresses that the nodes advertise cannot be reached.
    """

    def __init__(
        self,
        target: str | Sequence[str] = "127.0.0.1:7411",
        keyspace: str = "default",
        *,
        certs: str | os.PathLike[str] | ssl.SSLContext | None = None,
        token: str | None = None,
        timeout: Duration = 30.0,
        discover: bool = True,
    ) -> None:
        seeds = [s.strip() for s in (target.split(",") if isinstance(target, str) else target)]
        if not seeds or not all(re.fullmatch(r"[^/\s]+:\d+", seed) for seed in seeds):
            raise ValueError(f"target must be HOST:PORT,HOST:PORT,..., got {target!r}")
        if token is not None and certs is None:
            raise ValueError("a token needs TLS: pass certs, a directory with the cluster's ca.crt")
        if not 0 < (timeout := to_seconds(timeout)) <= _TIMEOUT_MAX:
            raise ValueError(f"timeout must be positive and at most {_TIMEOUT_MAX} seconds")
        tls = certs if certs is None or isinstance(certs, ssl.SSLContext) else Path(certs)
        super().__init__(
            Transport(seeds, tls, token and token.strip(), timeout, discover), keyspace
        )

    def keyspace(self, name: str) -> Client:
        """Return a client for another keyspace. The two share connections and close together."""
        other = copy.copy(self)
        other._keyspace = name
        return other

    def close(self) -> None:
        """Close the connections. Leases are no longer renewed, and watches raise an error."""
        self._transport.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def put(
        self,
        key: Data,
        value: Data,
        *,
        if_version: int | None = None,
        if_value: Data | None = None,
        ttl: Duration | None = None,
        lease: Lease | None = None,
        keep_ttl: bool = False,
    ) -> int:
        """Set a key, and return its new version.

        Args:
            if_version: Raise ExpectationError unless the key has this version, or is ABSENT.
            if_value: Raise ExpectationError unless the key has this value.
            ttl: Delete the key after this time. Otherwise a write makes the key permanent.
            lease: Delete the key when this lease ends.
            keep_ttl: Keep the time at which the key expires. Then ttl applies only if it has none.
        """
        write = {"value": to_bytes(value)} | lifetime(ttl, lease, keep_ttl)
        return self._write_one(key, write, if_version, if_value)

    def delete(
        self, key: Data, *, if_version: int | None = None, if_value: Data | None = None
    ) -> int:
        """Delete a key if it exists, and return the commit timestamp. The options are as in put."""
        return self._write_one(key, {"delete": True}, if_version, if_value)

    def _write_one(self, key: Data, write: Json, version: int | None, value: Data | None) -> int:
        write["key"] = to_bytes(key)
        if version is not None or value is not None:
            write["expect"] = {
                "version": version,
                "value": None if value is None else to_bytes(value),
            }
        response = self._transport.write(path(self._keyspace, "commit"), {"writes": [write]})
        return int(response["timestamp"])

    def delete_range(self, keys: Data | Range) -> None:
        """Atomically delete a prefix or a range of at most 100,000 keys."""
        self.transact(Transaction.delete_range, keys)

    def add(
        self, key: Data, delta: int = 1, *, ttl: Duration | None = None, keep_ttl: bool = False
    ) -> int:
        """Add to the decimal integer in a key, and return the sum. A missing key counts as 0.

        With ttl and keep_ttl, the counter starts over ttl after its first addition.
        """
        fields = {"delta": delta} | lifetime(ttl, None, keep_ttl)
        response = self._transport.write(path(self._keyspace, "counters", to_bytes(key)), fields)
        return int(response["sum"])

    def expires_at(self, key: Data) -> datetime | None:
        """Return when a key expires, or None if it has no TTL. Raise KeyError if it is missing."""
        try:
            response = self._transport.call("GET", path(self._keyspace, "ttl", to_bytes(key)))
        except KvdError as error:
            if error.kind == "key_not_found":
                raise KeyError(key) from None
            raise
        text: str | None = response.get("expires_at")
        return None if text is None else datetime.fromisoformat(text.replace("Z", "+00:00"))

    def renew(self, key: Data, ttl: Duration) -> None:
        """Give a key a new TTL, and keep its value. Raise KeyError if it is missing."""

        def rewrite(tx: Transaction) -> None:  # unlike PUT /ttl, a commit is applied only once
            if (value := tx.get(key)) is None:
                raise KeyError(key)
            tx.put(key, value, ttl=ttl)

        self.transact(rewrite)

    def transact(
        self, function: Callable[Concatenate[Transaction, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Call function(tx, *args, **kwargs), commit the transaction, and return the result.

        After a conflict, the function is called again with a new transaction, so it must have no
        other effects. If it raises an exception, nothing is written.
        """
        deadline, conflicts = now() + self._transport.timeout, itertools.count()
        while True:
            tx = self.begin()
            result = function(tx, *args, **kwargs)
            if inspect.isawaitable(result) or inspect.isgenerator(result):
                raise TypeError(
                    "the function must do its work before it returns: it cannot be lazy"
                )
            try:
                tx.commit()
            except ConflictError:
                if now() > deadline:
                    raise
                time.sleep(backoff(next(conflicts)))
            else:
                return result

    def begin(self) -> Transaction:
        """Start a transaction that you commit and retry yourself. To abandon it, just drop it."""
        return Transaction(self._transport, self._keyspace)

    def outcome(self, idempotency_key: str) -> int | None:
        """Return the commit timestamp of the write behind an AmbiguousError.

        None means that it was not applied and never will be. Ask within an hour of the write.
        """
        response = self._transport.call("POST", path("_outcome"), idempotency_key=idempotency_key)
        return int(response["timestamp"]) if response["committed"] else None

    def snapshot(self, at: int | None = None) -> Snapshot:
        """Return the state at a version or timestamp, or else the current state."""
        if at is None:
            at = int(self._transport.call("POST", path(self._keyspace, "read"))["read_timestamp"])
        if at <= 0:
            raise ValueError(f"{at} is not a timestamp")
        return Snapshot(self._transport, self._keyspace, at)

    def watch(
        self,
        keys: Data | Range = b"",
        *,
        resume: str | None = None,
        after: int | None = None,
        initial: bool = False,
        prev: bool = False,
    ) -> Watch[Changes]:
        """Yield every change to a prefix or a range once, as whole transactions in commit order.

        The watch starts now, unless one of resume, after and initial is given.

        Args:
            resume: Continue after the Changes that had this resume_token.
            after: Start with the commits after this version or timestamp.
            initial: First yield all existing keys, as one Changes.
            prev: Include the previous value in each event.
        """
        if (keys := to_range(keys)).empty:
            raise ValueError("the range to watch contains no keys")
        if after == 0 or resume == "":  # the API would start now
            raise ValueError("nothing to continue from: pass initial=True to get the existing keys")
        fields = range_fields(keys) | {"prev": prev}
        fields |= {"resume_token": resume, "after": after, "initial": initial or None}
        request = Request("POST", path(self._keyspace, "watch"), fields)
        return watch_keys(Stream(self._transport, request))

    def lease(self, ttl: Duration = TTL_DEFAULT) -> Lease:
        """Create a lease, which ends ttl after this process last reached the cluster."""
        return Lease(self._transport, ttl)

    def lock(self, name: str, *, ttl: Duration = TTL_DEFAULT, wait: Duration | None = None) -> Lock:
        """Block until the lock is acquired. Raise TimeoutError if the wait ends first.

        Waiters are served in order. Locks are not reentrant, and all keyspaces share their names.
        """
        if lock := acquire(self._transport, name, ttl, wait):
            return lock
        raise TimeoutError(f"lock {name!r} is still held by another process")

    def try_lock(self, name: str, *, ttl: Duration = TTL_DEFAULT) -> Lock | None:
        """Acquire the lock if it is free, and otherwise return None."""
        return acquire(self._transport, name, ttl, 0)

    def group(self, name: str) -> Group:
        """Return the group with a name. All keyspaces share the names of groups."""
        return Group(self._transport, name)
