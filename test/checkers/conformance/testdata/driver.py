"""Makes the calls of the conformance suite with a Python client. See ../call_test.go."""

import asyncio
import inspect
import itertools
import json
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from queue import SimpleQueue
from types import SimpleNamespace as Call
from typing import Any, cast

import kvd
from kvd import _client
from kvd._connection import Connection

Json = dict[str, Any]


class Network:
    """Loses the responses to writes, after the node has sent them.

    The responses to GET requests arrive. A client that cannot identify its cluster sends no write.
    """

    def __init__(self) -> None:
        self.losses = 0
        exchange = Connection._exchange

        def lossy(connection: Connection, method: str, *rest: Any) -> Any:
            response = exchange(connection, method, *rest)
            if self.losses > 0 and method != "GET":
                self.losses -= 1
                raise ConnectionResetError("the response was lost")
            return response

        Connection._exchange = lossy  # type: ignore[method-assign, assignment]


class Managed:
    """Runs Client.transact in a thread, with a function that returns at the commit."""

    def __init__(self, db: kvd.Client) -> None:
        self._attempts: SimpleQueue[kvd.Transaction | Exception | None] = SimpleQueue()
        self.commits: SimpleQueue[bool] = SimpleQueue()
        threading.Thread(target=self._run, args=(db,), daemon=True).start()

    def _run(self, db: kvd.Client) -> None:
        try:
            db.transact(self._attempt, iter("abc"))
            self._attempts.put(None)
        except Exception as error:
            # The client's timeout also counts the time for which the program did other things.
            late = isinstance(error, kvd.ConflictError)
            self._attempts.put(kvd.UnavailableError("no time for a retry") if late else error)

    def _attempt(self, tx: kvd.Transaction, work: Iterator[str]) -> None:
        if list(work) != list("abc"):
            raise AssertionError("the retry has less work than the first attempt")
        self._attempts.put(tx)
        if not self.commits.get():
            raise InterruptedError("rolled back")

    def attempt(self) -> kvd.Transaction | None:
        """Return the next attempt, or None if the transaction has committed."""
        if isinstance(attempt := self._attempts.get(), Exception):
            raise attempt
        return attempt


class Blocking:
    """Gives an object of kvd.aio the synchronous interface, by running it in a loop's thread."""

    loop: asyncio.AbstractEventLoop

    def __init__(self, target: Any) -> None:
        self.target = target

    @staticmethod
    def wrap(value: Any) -> Any:
        ours = callable(value) or type(value).__module__.startswith("kvd.aio")
        return Blocking(value) if ours else value

    def __getattr__(self, name: str) -> Any:
        return self.wrap(getattr(self.target, name))

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        def plain(value: Any) -> Any:
            return value.target if isinstance(value, Blocking) else value

        async def call() -> Any:
            result = self.target(*map(plain, args), **{k: plain(v) for k, v in kwargs.items()})
            return await result if inspect.isawaitable(result) else result

        return self.wrap(asyncio.run_coroutine_threadsafe(call(), self.loop).result())

    def __iter__(self) -> Iterator[Any]:
        return iter(lambda: Blocking(anext)(self, None), None)

    def __enter__(self) -> Any:
        return self.__aenter__()

    def __exit__(self, *error: object) -> None:
        self.__aexit__(*error)

    def transact(self, function: Callable[..., object], *args: object) -> Any:
        async def attempt(*args: object) -> object:
            return await asyncio.to_thread(function, *map(self.wrap, args))

        return Blocking(self.target.transact)(attempt, *args)


def shrink_limits() -> None:
    """Applies the values that test/checkers/limits has chosen."""
    for word in os.environ.get("SHRUNK_LIMITS", "").split():
        name, _, value = word.partition("=")
        module, _, constant = name.rpartition(".")
        if name == "/retention":
            _client._TIMEOUT_MAX //= int(value)
        elif module.startswith("kvd."):
            assert hasattr(sys.modules[module], constant), f"limits.txt has an unknown name: {name}"
            setattr(sys.modules[module], constant, int(value))


shrink_limits()


def connect(timeout: float) -> kvd.Client:
    timeout = min(timeout, _client._TIMEOUT_MAX)
    env = os.environ
    certs, token = env.get("KVD_CERTS"), env.get("KVD_TOKEN")
    if sys.argv[1] == "asyncio":
        from kvd import aio

        client = aio.Client(env["KVD_TARGET"], certs=certs, token=token, timeout=timeout)
        return cast(kvd.Client, Blocking(client))
    return kvd.Client(env["KVD_TARGET"], certs=certs, token=token, timeout=timeout)


def row(key: bytes, value: bytes | None, version: int = 0, is_prefix: bool = False) -> Json:
    fields = {"Key": key.hex(), "Value": (value or b"").hex(), "Version": version}
    return fields | {"Deleted": value is None, "IsPrefix": is_prefix}


def pair_row(pair: kvd.Pair) -> Json:
    at = pair.expires_at
    return row(*pair) | {"Expires": round(at.timestamp() * 1000) if at else 0}


def range_of(c: Call) -> Any:
    if not (c.Prefix or c.Start or c.End):
        return kvd.Range.all()
    return c.Prefix or kvd.Range(c.Start or ..., c.End or ...)


def scan_options(c: Call) -> Json:
    return {"limit": c.Limit or None, "reverse": c.Reverse, "keys_only": c.KeysOnly}


class Driver:
    """Has a method for each call. It overwrites the buffers of a call when that has returned."""

    def __init__(self) -> None:
        self.network = Network()
        self.patient, self.impatient = connect(120), connect(0.2)
        self.handles: dict[int, Any] = {}  # sessions, iterators, locks and leaderships
        self.managed: dict[int, Managed] = {}
        self.leases: dict[int, kvd.Lease] = {}
        self.appended: dict[int, list[kvd.Appended]] = {}  # by session
        self.lent: list[bytearray] = []

    def run(self, c: Call) -> Json:
        for name in ("Key", "Value", "Prefix", "Start", "End", "IfValue"):
            setattr(c, name, self.lend(getattr(c, name)))
        c.Keys = [self.lend(key) for key in c.Keys or ()]
        self.network.losses = sys.maxsize if c.GiveUp else int(c.Resend)
        method: Callable[[Call], Json | None] = getattr(self, "do_" + c.Op)
        try:
            began = time.perf_counter_ns()
            return (method(c) or {}) | {"Elapsed": time.perf_counter_ns() - began}
        except kvd.KvdError as error:
            key = getattr(error, "idempotency_key", "")
            return {"Err": error.kind, "Message": str(error), "Idempotency": key}
        except KeyError:
            return {"Err": "key_not_found"}
        finally:
            self.network.losses = 0
            self.reuse()

    def lend(self, text: str) -> bytearray:
        self.lent.append(bytearray.fromhex(text))
        return self.lent[-1]

    def reuse(self) -> None:
        while self.lent:
            buffer = self.lent.pop()
            buffer[:] = b"q" * len(buffer)

    def db(self, c: Call) -> kvd.Client:
        return (self.impatient if c.GiveUp else self.patient).keyspace(c.Keyspace or "default")

    def target(self, c: Call) -> Any:
        """Return the client, snapshot or transaction on which a call is made."""
        if c.Session:
            session = self.handles[c.Session].keyspace(c.Keyspace)
            return session.peek if c.Peek else session
        return self.db(c).snapshot(c.At) if c.At else self.db(c)

    def do_get(self, c: Call) -> Json:
        if len(c.Keys) == 1 and not c.Session:
            pair = self.target(c).get_pair(c.Keys[0], with_expiry=c.Expiry)
            return {"Rows": [pair_row(pair)] if pair else []}
        if c.Expiry:
            pairs = self.target(c).get_pairs(c.Keys, with_expiry=True)
            return {"Rows": [pair_row(pair) for pair in pairs if pair]}
        reader = self.target(c)
        get = reader.get_for_update if c.ForUpdate else reader.get
        values = reader.get_many(c.Keys) if len(c.Keys) > 1 else [get(c.Keys[0])]
        return {"Rows": [row(k, v) for k, v in zip(c.Keys, values, strict=True) if v is not None]}

    def open(self, c: Call, rows: Iterator[Json]) -> Json:
        self.handles[c.Handle] = rows
        self.reuse()
        return self.do_next(c)

    def do_next(self, c: Call) -> Json:
        return {"Rows": list(itertools.islice(self.handles[c.Handle], c.Take or None))}

    def do_abandon(self, c: Call) -> None:
        self.handles.pop(c.Handle).close()

    def do_scan(self, c: Call) -> Json:
        options = scan_options(c) | ({"with_expiry": True} if c.Expiry else {})
        return self.open(c, (pair_row(p) for p in self.target(c).scan(range_of(c), **options)))

    def do_list(self, c: Call) -> Json:
        return self.open(c, (row(*e) for e in self.target(c).children(c.Prefix, **scan_options(c))))

    def do_history(self, c: Call) -> Json:
        return self.open(c, (row(b"", v.value, v.version) for v in self.target(c).history(c.Key)))

    def do_count(self, c: Call) -> Json:
        return {"Number": self.target(c).count(range_of(c))}

    def do_ttl(self, c: Call) -> Json:
        at, left = self.db(c).expires_at(c.Key), self.db(c).ttl(c.Key) or 0
        return {"Number": round(at.timestamp() * 1000) if at else 0, "Left": round(left * 1000)}

    def do_create_keyspace(self, c: Call) -> None:
        if c.Buckets:
            self.db(c).create_keyspace(c.Name, scheme="hash", buckets=c.Buckets)
        else:
            self.db(c).create_keyspace(c.Name, split_at=[c.Key])

    def do_keyspaces(self, c: Call) -> Json:
        found = self.db(c).keyspaces()
        return {"Rows": [row(k.name.encode(), k.scheme.encode(), k.id) for k in found]}

    def do_watch(self, c: Call) -> Json:
        watch = self.db(c).watch(
            c.Prefix,
            resume=c.Token or ...,
            after=c.At or ...,
            initial=c.Initial,
            prev=True,
            progress=True,
            batch=c.Batch,
        )

        def rows() -> Iterator[Json]:
            with watch:
                for changes in watch:
                    for e in changes.events:
                        prev = {"HasPrev": True, "Prev": e.prev.value.hex()} if e.prev else {}
                        yield row(e.key, e.value, e.version) | prev | {"Expired": e.expired}
                    yield {"Token": changes.resume_token}

        return self.open(c, rows())

    def options(self, c: Call) -> Json:
        given = {
            "ttl": c.TTL / 1000,
            "keep_ttl": c.Keep,
            "no_ttl": c.NoTTL,
            "lease": self.leases.get(c.Lease, c.Lease),
        }
        options = {name: value for name, value in given.items() if value}
        if c.If == "between":
            bounds = {"if_at_least": c.Min, "if_at_most": c.Max}
            options |= {name: n for name, n in bounds.items() if abs(n) < 2**63 - 1}
        elif c.If == "exists" or (c.If == "absent" and c.Spelling & 1):
            options["if_exists"] = c.If == "exists"
        elif c.If:
            options |= {"if_value": c.IfValue} if c.If == "value" else {"if_version": c.IfVersion}
        return options

    def do_check(self, c: Call) -> None:
        self.target(c).check(c.Key, **self.options(c))

    def do_put(self, c: Call) -> Json:
        return {"Stamp": self.target(c).put(c.Key, c.Value, **self.options(c))}

    def do_append(self, c: Call) -> None:
        appended = self.target(c).append(c.Key, c.Value, **self.options(c))
        self.appended.setdefault(c.Session, []).append(appended)

    def do_delete(self, c: Call) -> Json:
        return {"Stamp": self.target(c).delete(c.Key, **self.options(c))}

    def do_add(self, c: Call) -> Json:
        return {"Number": self.target(c).add(c.Key, c.Delta, **self.options(c))}

    def do_delete_range(self, c: Call) -> None:
        self.target(c).delete_range(range_of(c))

    def do_delete_in_batches(self, c: Call) -> Json:
        return {"Number": self.db(c).delete_in_batches(range_of(c))}

    def do_estimate_size(self, c: Call) -> Json:
        size = self.db(c).estimate_size(range_of(c))
        return {"Number": size.keys, "Bytes": size.bytes}

    def do_renew(self, c: Call) -> None:
        self.db(c).renew(c.Key, c.TTL / 1000)

    def do_begin(self, c: Call) -> None:
        if c.Managed:
            self.managed[c.Session] = Managed(self.db(c).with_priority(c.Priority))
            self.handles[c.Session] = self.managed[c.Session].attempt()
        else:
            self.handles[c.Session] = self.db(c).with_priority(c.Priority).begin()

    def do_snapshot(self, c: Call) -> None:
        self.handles[c.Session] = self.db(c).snapshot()

    def do_commit(self, c: Call) -> Json:
        if managed := self.managed.get(c.Session):
            managed.commits.put(True)
            self.handles[c.Session] = retry = managed.attempt()
            return {"Err": "conflict"} if retry else {}
        stamp = self.handles[c.Session].commit()
        return {"Stamp": stamp, "Appended": [a.key.hex() for a in self.appended.pop(c.Session, [])]}

    def do_end(self, c: Call) -> None:
        del self.handles[c.Session]
        if managed := self.managed.pop(c.Session, None):
            managed.commits.put(False)

    def do_outcome(self, c: Call) -> Json:
        stamp = self.db(c).outcome(c.Idempotency or None, commit_token=c.Token or None)
        return {"Committed": stamp is not None, "Stamp": stamp}

    def do_grant(self, c: Call) -> Json:
        lease = self.db(c).lease(c.TTL / 1000)
        self.leases[lease.id] = lease
        return {"Lease": lease.id}

    def do_revoke(self, c: Call) -> None:
        self.leases[c.Lease].revoke()

    def do_acquire(self, c: Call) -> Json:
        if c.Election:
            member = self.db(c).group(c.Name).join(str(c.Handle), ttl=c.TTL / 1000)
            self.handles[c.Handle] = leadership = member.elect(wait=0)
            return {"Number": leadership.token, "Lease": member.lease.id}
        if lock := self.db(c).try_lock(c.Name, ttl=c.TTL / 1000):
            self.handles[c.Handle] = lock.__enter__()
            return {"Number": lock.token, "Lease": lock.lease.id}
        return {"Err": "locked"}

    def do_release(self, c: Call) -> Json:
        if c.Election:
            return {} if self.handles[c.Handle].resign() else {"Err": "no_lease"}
        self.handles[c.Handle].__exit__(None, None, None)
        return {}

    def do_fence(self, c: Call) -> None:
        owner = self.handles[c.Handle] if c.Handle else c.Fence
        self.db(c).transact(lambda tx: tx.fence(c.Key, owner))


if __name__ == "__main__":
    Blocking.loop = asyncio.new_event_loop()
    threading.Thread(target=Blocking.loop.run_forever, daemon=True).start()
    driver = Driver()
    for line in sys.stdin:
        print(json.dumps(driver.run(Call(**json.loads(line)))), flush=True)
