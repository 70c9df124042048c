"""Sends requests over HTTP, and fails over between nodes."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import random
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, replace

from ._budget import RetryBudget
from ._connection import PROGRAM, Connection, ExhaustedError, MismatchError, complete, proxied
from ._credentials import Token
from ._descriptors import descriptors
from ._dialer import Dialer
from ._errors import (
    AmbiguousError,
    ClusterChangedError,
    ConflictError,
    InvalidError,
    KvdError,
    UnavailableError,
    cause_of,
    with_advice,
)
from ._identity import majority
from ._pool import Pool
from ._request import Prepared, Request, path, prepare
from ._runtime import COORDINATION, WAITERS, Runtime, Slot, Tls
from ._types import Json

_DISCOVERY_INTERVAL = 60.0
_SEED_WAIT = 1.0  # how long a frozen seed may delay the first request
_GONE_AFTER = 3.0  # how long a probe waits for an advertised address
_PROBE_WAIT = 0.25  # how long advertised addresses that drop packets may delay a retry
_PROBES_MAX = 8  # the advertised addresses that are probed at once
_BYTES_PER_SECOND_MIN = 2 << 20  # a large request gets more time for each attempt
_BUDGET_POLL_MAX = 0.5  # bounds the growing pauses of a call that finds the retry budget empty
_OVERLOADED_STAY = 1.0  # the least time between two moves away from an overloaded node
_HINTS_TO_FOLLOW = 32  # the consecutive responses that must name the same leader
_FOLLOW_INTERVAL = 30.0  # how long leaders are ignored after any move, or an attempt to follow one

# A node returns these errors only after it has made sure that no attempt of the write can commit.
_SEALED = {"aborted", "conflict", "expectation_failed", "fenced", "no_lease", "too_old"}


_recorders: ContextVar[tuple[list[str], ...]] = ContextVar("kvd.record_writes", default=())


@contextlib.contextmanager
def record_writes() -> Iterator[list[str]]:
    """Collect the idempotency keys of the writes in a with statement, before each is sent.

    If a call is cancelled or interrupted, pass its last key to Client.outcome. Its earlier keys
    belong to attempts that failed, and without a key it has written nothing. Tasks that are
    created in the statement add their keys too, so give each call a statement of its own.
    Changes to keyspaces, leases, locks and groups have no keys.
    """
    keys: list[str] = []
    previous = _recorders.set((*_recorders.get(), keys))
    try:
        yield keys
    finally:
        _recorders.reset(previous)


def now() -> float:
    """Return a monotonic time that, where possible, advances while the machine is suspended."""
    name = "CLOCK_MONOTONIC_RAW" if sys.platform == "darwin" else "CLOCK_BOOTTIME"
    clock = getattr(time, name, None)
    return time.monotonic() if clock is None else time.clock_gettime(clock)


def backoff(failures: int) -> float:
    """Return a random pause that grows with the number of consecutive failures."""
    return random.uniform(0, min(0.005 * 2 ** min(failures, 7), 0.5))


@dataclass(slots=True)
class Response:
    body: bytes
    etag: str
    sent: float  # when the successful attempt began
    repeated: bool = False  # whether an earlier attempt may have been executed

    def json(self) -> Json:
        message: Json = json.loads(self.body)
        return message


def _lane(request: Request) -> str:
    """Return the class of requests behind which a request may queue in the client."""
    if request.urgent:
        return "urgent"
    if request.path.startswith(("/v1/_leases", "/v1/_locks", "/v1/_groups", "/v1/_outcome")):
        return WAITERS if request.path.endswith("/renew") else COORDINATION
    # Requests that wait for a claim must not hold up the reads and the commit of its owner.
    lane = "write" if request.idempotency_key else "read"
    if request.fields.get("retry_token"):
        lane += " of a claim's owner"
    return "claiming " + lane if request.fields.get("for_update") else lane


def _budgeted(request: Request) -> bool:
    """Report whether a request's retries need the budget. Leases and outcomes must not wait."""
    return not request.urgent and not request.path.startswith(("/v1/_leases/", "/v1/_outcome"))


class Failures:
    """The consecutive failures of one request or stream."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._mismatches = 0
        self._advice: float | None = None
        self.count = 0
        self.foreign: KvdError | None = None  # the latest refusal of another cluster

    def add(self, error: KvdError) -> bool:
        """Record a failure, and report whether another attempt may succeed."""
        self.count += 1
        self._advice = error.retry_after
        if isinstance(error, MismatchError):
            self._mismatches += 1
            return self._mismatches < len(self._transport._addresses)
        self._mismatches = 0
        if isinstance(error, ClusterChangedError):
            self.foreign = error
        return isinstance(error, UnavailableError | AmbiguousError)

    def pause(self) -> float:
        return self._advice * random.uniform(1, 2) if self._advice else backoff(self.count - 1)


class Transport:
    """The connections of a client to one cluster. It is safe for threads, and after a fork."""

    def __init__(
        self,
        runtime: Runtime,
        seeds: Sequence[str],
        tls: Tls | None,
        token: Token | None,
        timeout: float,
        discover: bool,
        stated: int | None = None,
    ) -> None:
        self.runtime = runtime
        self.cluster = stated  # None until a seed has responded; 0 if none could name its cluster
        self._stated = stated is not None
        self._untried = set(seeds)  # the seeds that may belong to the stated cluster
        self._members: set[str] = set()  # the addresses known to have belonged to the cluster
        self._reached = set(seeds)  # and the advertised addresses that have passed a probe
        self._probe_at = 0.0
        self._budget = RetryBudget(now())
        self._stay_until = 0.0  # until then, overload is no reason to leave a node
        self._advertised: set[str] = set()  # the nodes' own addresses, as last discovered
        self._hint, self._hints = b"", 0  # the leader that the latest responses have named
        self._follow_at = 0.0
        self._once: dict[str, int] = {}  # setdefault is atomic, and unlike a lock survives a fork
        self.timeout = timeout
        self.closed = False
        self._tls = tls
        self._token = token
        self.seeds = self._addresses = list(seeds)
        self._discover_at = 0.0 if discover else float("inf")
        self.dialer = Dialer(runtime, tls)
        self._pool = Pool(random.choice(seeds))
        self._idle = self._pool.idle  # the tests count these
        # Other calls can neither occupy these connections, nor move renewals to a frozen node.
        self._reserved = Pool(self.current)
        self._reservations: dict[object, Callable[[], None]] = {}

    @property
    def current(self) -> str:
        """The address for the next request that is not urgent."""
        return self._pool.current

    @current.setter
    def current(self, address: str) -> None:
        self._pool.current = address

    def reserve(self, on_close: Callable[[], None] = lambda: None) -> contextlib.ExitStack:
        """Keep a connection and descriptors for urgent requests, until the result is closed."""
        first, owner = not self._reservations, object()
        self._reservations[owner] = on_close
        descriptors.reserve(owner)
        if first:
            self._reserved.current = self.current
            if connection := self._pool.take(self.current):
                self._keep(connection, urgent=True)
        reservation = contextlib.ExitStack()
        reservation.callback(self._release, owner)
        return reservation

    def _release(self, owner: object) -> None:
        self._reservations.pop(owner, None)
        descriptors.release(owner)
        while not self._reservations and (connection := self._reserved.take(self.current)):
            self._keep(connection)

    def headers(self) -> dict[str, str]:
        headers = PROGRAM | {"Content-Type": "application/json"}
        if self._token is not None:
            headers["Authorization"] = f"Bearer {self._token.current()}"
        if self.cluster:
            headers["Kvd-Cluster-Id"] = str(self.cluster)
        return headers

    def _survey(
        self, addresses: Sequence[str], wait: float, urgent: bool = False
    ) -> Iterator[tuple[str, int]]:
        """Ask addresses in parallel, and yield those that respond, with their clusters."""
        results: deque[tuple[str, int | None]] = deque()
        arrived = self.runtime.event()

        def ask(address: str) -> None:
            cluster = None
            try:
                connection = Connection(address, self, urgent)
                connection.timeout = wait
                with contextlib.closing(connection), contextlib.suppress(KvdError):
                    cluster = connection.identify()
            finally:
                results.append((address, cluster))
                arrived.set()

        for address in (distinct := set(addresses)):
            try:
                self.runtime.start("kvd-ask", functools.partial(ask, address))
            except RuntimeError:  # the interpreter is shutting down
                ask(address)
        for _ in distinct:
            while not results:
                if self.closed:  # closing may have cancelled the jobs
                    return
                arrived.wait(wait)
                arrived.clear()
            address, cluster = results.popleft()
            if cluster is not None:
                yield address, cluster

    def choose(self, left: float) -> None:
        """Pin the cluster of most seeds, unless there is one. left is the caller's time."""
        if self.cluster is not None:
            return
        reports: dict[str, int] = {}
        for seed, cluster in self._survey(self.seeds, min(_SEED_WAIT, left / 2)):
            reports[seed] = cluster
            if 2 * list(reports.values()).count(cluster) > len(self.seeds):
                break
        if reports:
            self._pin(majority(reports))
            self._members.update(seed for seed in reports if reports[seed] == self.cluster)

    def _await_cluster(self, address: str, wait: float, last: bool) -> None:
        """Pin the cluster at an address before a write, or raise an error that allows a retry.

        A forwarded port accepts connections while its node is down, so the write itself would end
        in doubt. It is still sent if the address refuses the question, or ignores the last one.
        """
        with contextlib.closing(Connection(address, self)) as connection:
            connection.timeout = wait
            try:
                self._pin(connection.identify())
            except KvdError as error:
                if error.kind == "too_new":
                    raise
                ignored = last and isinstance(error.__cause__, TimeoutError)
                if isinstance(error, UnavailableError | AmbiguousError) and not ignored:
                    raise UnavailableError(str(error)) from error

    def responded(self, address: str, wait: float) -> None:
        """Pin the cluster of a seed that was too late for choose, unless there is one."""
        if self.cluster is None:
            for _, cluster in self._survey([address], wait):
                self._pin(cluster)

    def _pin(self, cluster: int) -> None:
        if cluster:
            self._once.setdefault("cluster", cluster)
        self.cluster = self._once.get("cluster", 0)

    def verify(self, address: str, cluster: int) -> None:
        """Raise an error unless requests may go to an address that has reported a cluster."""
        trusted = address in self.seeds and not self._stated
        if trusted and not self.cluster:
            self._pin(cluster)
        if cluster == self.cluster if cluster else trusted:
            self._members.add(address)
            return
        self._untried.discard(address)
        hopeless = self._stated and not self._members and not self._untried
        raise (InvalidError if hopeless else ClusterChangedError)(
            f"{address} belongs to cluster {cluster or 'unknown'}, not to cluster "
            f"{self.cluster or 'unknown'}: check the address and the node's data directory; "
            "a running client must be restarted to use another cluster"
        )

    def after(self, address: str) -> str:
        """Return the address to try when another one has failed."""
        self._probe()
        addresses = [known for known in self._addresses if known in self._reached]
        index = addresses.index(address) + 1 if address in addresses else 0
        return addresses[index % len(addresses)]

    def _probe(self) -> None:
        """Look for advertised addresses that lead to the cluster. Behind one port, none does."""
        unknown = [address for address in self._addresses if address not in self._reached]
        if not unknown or now() < self._probe_at:
            return
        self._probe_at = now() + _GONE_AFTER
        sample, done = random.sample(unknown, min(len(unknown), _PROBES_MAX)), self.runtime.event()

        def probe() -> None:
            for address, cluster in self._survey(sample, _GONE_AFTER, urgent=True):
                if cluster == self.cluster:
                    self._reached.add(address)
                    done.set()
            done.set()

        try:
            self.runtime.start("kvd-probe", probe)
        except RuntimeError:  # the interpreter is shutting down
            self._reached.update(sample)
        else:
            done.wait(_PROBE_WAIT)

    def _follow(self, address: str, hint: bytes) -> None:
        """Move to the leader to which the node at an address keeps forwarding requests.

        The leader must be a known node, and first prove in the background that its address leads to
        the cluster. A client that uses a proxy or a forwarded port does not bypass it.
        """
        self._hints = self._hints + 1 if hint == self._hint else 1
        self._hint = hint
        if not hint or self._hints < _HINTS_TO_FOLLOW or now() < self._follow_at:
            return
        leader = hint.decode("latin-1")
        if not {address, leader} <= self._advertised:
            return
        self._follow_at = now() + _FOLLOW_INTERVAL

        def move() -> None:
            for _, cluster in self._survey([leader], _GONE_AFTER):
                if cluster == self.cluster and self.current == address:
                    self._reached.add(leader)
                    self.current = leader

        with contextlib.suppress(RuntimeError):  # the interpreter is shutting down
            self.runtime.start("kvd-follow", move)

    def close(self) -> None:
        self.closed = True
        for owner, on_close in self._reservations.copy().items():
            on_close()
            self._release(owner)
        self._drop_idle()

    def check_open(self) -> None:
        if self.closed:
            raise KvdError("the client is closed")

    def _drop_idle(self) -> None:
        self._pool.drop()
        self._reserved.drop()

    def _connection(self, address: str, urgent: bool = False) -> Connection:
        connection = self._reserved.take(address) if urgent else None
        if connection is None and address == self.current:
            connection = self._pool.take(address)
        connection = connection or Connection(address, self)
        connection.urgent = urgent
        return connection

    def _keep(self, connection: Connection, urgent: bool = False) -> None:
        (self._reserved if urgent and self._reservations else self._pool).put(connection)
        if self.closed:
            self._drop_idle()

    def _attempt(
        self, address: str, request: Request, prepared: Prepared, limit: float
    ) -> Response:
        # The node gives up first, so that its error can say that nothing was written.
        target = prepared.target(timeout=limit * 0.9)
        connection, sent = self._connection(address, request.urgent), now()
        response, content = connection.call(
            target, prepared.method, prepared.body, limit, request.headers
        )
        self._keep(connection, request.urgent)
        if not request.urgent:
            self._follow(address, response.headers.get(b"kvd-leader", b""))
        if response.status == 200 and complete(response, content):
            etag = response.headers.get(b"etag", b"").decode("latin-1")
            return Response(content, etag, sent, proxied(response))
        error = connection.failure_of(response, content)
        if response.status >= 500 and isinstance(error, UnavailableError) and proxied(response):
            # Another node may have applied it.
            raise with_advice(AmbiguousError(cause_of(error)), error) from error
        raise error

    def send(self, request: Request, *, timeout: float | None = None, wait: float = 0) -> Response:
        """Send a request that is safe to repeat, until a node gives a final response.

        wait is how long the node is expected to hold the request, as given in its field "wait".
        """
        timeout = self.timeout if timeout is None else timeout
        deadline = now() + wait + timeout
        with Slot() as slot:
            if not wait:
                self.runtime.occupy(slot, _lane(request), timeout)
            return self._send(request, timeout, wait, deadline, slot)

    def _send(
        self, request: Request, timeout: float, wait: float, deadline: float, slot: Slot
    ) -> Response:
        key = request.idempotency_key
        prepared = prepare(request)
        pool = self._reserved if request.urgent else self._pool
        # A frozen node must not use up the timeout, but a slow request must get enough time.
        limit = wait + max(timeout / 10, 0.5) + len(prepared.body or b"") / _BYTES_PER_SECOND_MIN
        in_doubt, blind, failures = False, False, Failures(self)
        has_token = False  # whether the next attempt has a token of the retry budget
        error: KvdError = UnavailableError("no time was left to send the request")
        while not self.closed and (left := deadline - now()) > 0.01:
            address, began, blind = pool.current, now(), False
            try:
                if self.cluster is None:
                    self.choose(left)
                    left = max(deadline - now(), 0.01)
                if key and self.cluster is None:
                    self._await_cluster(address, min(limit, left / 2), last=left / 2 <= limit)
                    left = max(deadline - now(), 0.01)
                # A write to an unknown cluster is sent only once, as the next may be another one.
                blind = bool(key) and self.cluster is None
                allowed = left if blind else min(limit, left)
                response = self._attempt(address, request, prepared, allowed)
            except KvdError as failure:
                error = failure
            else:
                self._budget.settle(has_token, served=True)
                self.responded(address, limit)
                self._discover(address, request.urgent, deadline)
                response.repeated |= failures.count > 0
                return response
            in_doubt = in_doubt or isinstance(error, AmbiguousError) or error.kind == "internal"
            transient = failures.add(error)
            if not error.retry_after:
                self._budget.settle(has_token, served=not transient)
            if not transient or (blind and in_doubt):
                break
            if now() - began > limit * 0.8:
                limit += limit - wait
            if wait:  # it may exceed a proxy's timeout, and the caller asks again anyway
                request = replace(request, fields=request.fields | {"wait": "0s"})
                prepared, limit, wait = prepare(request), limit - wait, 0
            if self._leaves(error, failures):
                following = self.after(address)
                self._follow_at = now() + _FOLLOW_INTERVAL  # the node may be an overloaded leader
                if pool.current == address:  # unless another thread has moved on already
                    pool.current = following
                    pool.drop()
            has_token = False
            if not error.retry_after:
                self.runtime.sleep(failures.pause())
                continue
            slot.release()  # other calls may be for partitions that are not overloaded
            has_token = _budgeted(request)
            if not self._await_retry(error.retry_after, deadline, has_token):
                break
            self.runtime.occupy(slot, _lane(request), deadline - now())
        if key and in_doubt and (blind or not self._refused(key, error, deadline)):
            cause = cause_of(error)
            doubt = AmbiguousError(f"the outcome of write {key} is unknown: {cause}")
            doubt.idempotency_key = key
            raise with_advice(doubt, error) from error
        self.check_open()
        if isinstance(error, UnavailableError | AmbiguousError):
            if foreign := failures.foreign:
                raise ClusterChangedError(f"no node could serve the request: {foreign}") from error
            late = UnavailableError(f"no node could serve the request in time: {error}")
            raise with_advice(late, error) from error
        raise error

    def _leaves(self, error: KvdError, failures: Failures) -> bool:
        """Decide whether to move to another node after a failure.

        An overload is usually that of a partition's leader, and new connections would add to it.
        """
        if not error.retry_after:
            return not isinstance(error, ExhaustedError)
        if failures.count < 2 or now() < self._stay_until:
            return False
        self._stay_until = now() + _OVERLOADED_STAY
        return True

    def _await_retry(self, advice: float, deadline: float, budgeted: bool) -> bool:
        """Wait as an overloaded node has advised, and then for a token if the retry is budgeted.

        Return False as soon as the retry would have less time left than the advice, which reflects
        the node's queueing delay.
        """
        pause = advice
        while not self.closed and (spare := deadline - now() - advice) >= advice:
            self.runtime.sleep(random.uniform(min(pause, spare), min(2 * pause, spare)))
            if not budgeted or self._budget.take(now()):
                return True
            pause = min(2 * pause, _BUDGET_POLL_MAX)
        return False

    def _refused(self, key: str, error: KvdError, deadline: float) -> bool:
        """Report whether the error of a write's last attempt is also its outcome."""
        if error.kind in _SEALED:
            return True
        if isinstance(error, AmbiguousError | UnavailableError):
            return False
        request = Request("POST", path("_outcome"), {"idempotency_key": key})
        try:
            return not self.send(request, timeout=deadline - now()).json()["committed"]
        except KvdError:
            return False

    def call(self, method: str, path: str, **fields: object) -> Json:
        return self.send(Request(method, path, fields)).json()

    def write(self, path: str, fields: Json, method: str = "POST") -> Json:
        """Send a write that is applied at most once, however often it has to be resent."""
        deadline = now() + self.timeout
        while True:
            request = Request(method, path, fields, os.urandom(16).hex())
            for keys in _recorders.get():
                keys.append(request.idempotency_key)
            try:
                return self.send(request, timeout=deadline - now()).json()
            except ConflictError:
                # A write that depends on no reads can lose only to its own earlier attempt.
                if fields.get("read_timestamp") or now() > deadline:
                    raise

    def _discover(self, address: str, urgent: bool, deadline: float) -> None:
        """Occasionally ask a node that has just responded for the addresses of the others."""
        if now() < self._discover_at or not self.cluster:
            return
        self._discover_at = now() + _DISCOVERY_INTERVAL
        request = Request("GET", path("_nodes"), {}, urgent=urgent)
        # A renewal counts only if it returns before its deadline.
        limit = max(min((deadline - now()) / 4, 1.0), 0.01) if urgent else 1.0
        try:
            nodes = self._attempt(address, request, prepare(request), limit).json()["nodes"]
        except KvdError:
            self._discover_at = now() + 1.0
        else:
            self._addresses = list(dict.fromkeys(self.seeds + [n["address"] for n in nodes]))
            self._advertised = {n["address"] for n in nodes}
            self._members.update(self._advertised)
            for known in self._addresses:  # the name server may be down when they are needed
                self.dialer.prepare(known.rpartition(":")[0].strip("[]"))
