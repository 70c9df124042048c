"""Leases, and the locks, memberships and leaderships that last as long as one."""

from __future__ import annotations

import contextlib
import functools
import math
import os
import threading
from collections.abc import Callable, Iterator
from typing import Protocol

from ._arguments import checked
from ._descriptors import descriptors
from ._errors import DeniedError, KvdError, LeaseDeniedError, LeaseLostError, UnavailableError
from ._process import process_header
from ._request import Request, path
from ._runtime import Event
from ._transport import Response, Transport, now
from ._types import Data, Duration, Json, Member, bytes_of, duration_text, to_bytes, to_seconds
from ._waiters import line_of
from ._watch import Stream, Watch, watch_state

TTL_DEFAULT = 10.0  # outlasts the election of a new leader in the cluster
_WAIT_MAX = 5.0  # a longer wait is split into requests, so that a frozen node is noticed
_RECHECK = 0.1  # spaces the requests of a call that waits for another one
_POLL_INTERVAL = 1.0  # spaces the requests of a waiter that may not occupy a connection
_QUEUED_MAX = 128  # a client's waiters for one lock that have a lease, and a place in the cluster
_LISTENING_MAX = 16  # those that wait at a node: several, as the client only estimates their order


class AnyLease(Protocol):
    """A lease of the synchronous or the asyncio client."""

    id: int


class Lease:
    """A lease that a background thread renews until it is revoked or lost.

    A with statement revokes it. It belongs to the process that created it: in a forked child,
    it is not alive, and revoking it does nothing.
    """

    def __init__(self, transport: Transport, ttl: Duration, urgent: bool = True) -> None:
        response = transport.send(Request("POST", path("_leases"), {"ttl": duration_text(ttl)}))
        granted = response.json()
        self.id = int(granted["id"])
        self.ttl = float(granted["ttl"].removesuffix("s"))
        self._transport = transport
        self._urgent = urgent  # false while the lease only keeps a place far back in a queue
        self._abandoned = False  # whether it was alive when the client was closed
        self._pid = os.getpid()
        self._cause: KvdError | None = None  # the error that ended the renewals
        self._verify: Callable[[], None] | None = None  # runs after each renewal
        self._ended = transport.runtime.event()
        self._mutex = threading.Lock()
        self._deadline = response.sent + self.ttl
        self._reservation = transport.reserve(on_close=self._abandon)
        try:
            transport.runtime.start("kvd-lease", self._keep_alive)
        except RuntimeError:
            self._reservation.close()
            raise

    def _abandon(self) -> None:
        if not self._inherited:
            self._abandoned = not self._ended.is_set()
            self._ended.set()

    def _request(self, method: str, target: str, **fields: object) -> Request:
        return Request(method, target, fields, urgent=self._urgent)

    @property
    def _inherited(self) -> bool:
        return self._pid != os.getpid()

    def _send(self, method: str, target: str, **fields: object) -> Response:
        """Send a request that is pointless once the lease has expired."""
        timeout = min(self.ttl, self._transport.timeout)
        return self._transport.send(self._request(method, target, **fields), timeout=timeout)

    def _left(self, renewal: Response | None = None) -> float:
        """Return for how long the lease certainly lasts. Once that is 0, it stays 0."""
        if self._inherited:  # the mutex may have been locked at the time of the fork
            return 0
        with self._mutex:
            if now() >= self._deadline:
                self._ended.set()
            if renewal is not None:
                self._deadline = renewal.sent + self.ttl
            return 0 if self._ended.is_set() else max(self._deadline - now(), 0)

    def _keep_alive(self) -> None:
        try:
            while not self._ended.wait(self._left() - self.ttl * 2 / 3):
                request = self._request("POST", path("_leases", str(self.id), "renew"))
                self._left(self._transport.send(request, timeout=self._left()))
                if verify := self._verify:
                    verify()
        except KvdError as error:
            self._cause = error
        finally:
            self._ended.set()
            self._reservation.close()

    @property
    def alive(self) -> bool:
        """Whether the lease still lasts. This turns false before the cluster lets it expire."""
        return self._left() > 0

    @checked()
    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Block until the lease is no longer alive, and return False if the timeout ends first."""
        end = _deadline(timeout)
        self._transport.runtime.pace()  # the caller may poll with a timeout of 0
        while self.alive and now() < end:
            self._ended.wait(min(self._left(), end - now()))
        return not self.alive

    def revoke(self) -> None:
        """End the lease, along with its keys. If no node responds, it expires after its TTL."""
        if self._inherited:
            return
        # The lease's own reservation ends with its renewals.
        with self._transport.reserve(), contextlib.suppress(UnavailableError):
            self._ended.set()
            if not self._transport.closed:
                self._send("DELETE", path("_leases", str(self.id)))

    def __enter__(self) -> Lease:
        return self

    def __exit__(self, *_: object) -> None:
        self.revoke()


def grant(transport: Transport, ttl: Duration, urgent: bool = True) -> Lease:
    def undo(lease: Lease | None) -> None:
        if lease is not None:
            lease.revoke()

    return transport.runtime.shield(lambda: Lease(transport, ttl, urgent), undo)


@contextlib.contextmanager
def _revoked_on_error(lease: Lease) -> Iterator[Lease]:
    try:
        yield lease
    except BaseException:
        with contextlib.suppress(KvdError):
            lease._transport.runtime.clean_up(lease.revoke)
        raise


def _deadline(wait: Duration | None) -> float:
    return math.inf if wait is None else now() + to_seconds(wait)


def _take_turn(
    lease: Lease, queue: str, end: float, withdraw: Callable[[], None] | None = None
) -> int:
    """Wait in the queue of a lock or an election, and return the token, or 0 after the time end.

    If the lease outlives a cancellation, pass withdraw. The request in flight may still join the
    queue, so withdraw is called once that has ended.
    """
    transport = lease._transport

    def ask(wait: float) -> int | None:
        """Return the result, or None if the wait goes on."""
        part = max(min(end - now(), wait), 0)
        lease._urgent |= part > 0  # the request may occupy the last ordinary connection
        fields = {"lease": lease.id, "wait": duration_text(part), "keep_place": True}
        request = Request("POST", queue, fields, headers=process_header())
        send = functools.partial(transport.send, request, wait=part)
        if withdraw is None:
            turn = send().json()
        else:
            turn = transport.runtime.shield(send, lambda _: withdraw(), lease).json()
        if not lease.alive:
            if transport.closed:
                transport.check_open()
            raise _loss("the lease could not be renewed during the wait", lease._cause)
        return int(turn["token"]) if turn["acquired"] or now() >= end else None

    line = line_of(transport.runtime, queue, _LISTENING_MAX)
    # Joining the cluster's queue first gives the line nearly the same order.
    token = ask(0) if line.crowded else None
    with line.join() as at_front:
        while token is None:
            due = min(now() + _WAIT_MAX, end)
            while not at_front.is_set() and lease.alive and now() < due:
                at_front.wait(min(due - now(), _POLL_INTERVAL))
            if not at_front.is_set():
                token = ask(0)
                continue
            with descriptors.long_poll() as allowed:
                token = ask(_WAIT_MAX if allowed else 0)
            if token is None and not allowed:
                lease._ended.wait(min(end - now(), _POLL_INTERVAL))
    return token


def _loss(what: str, cause: KvdError | None) -> LeaseLostError:
    cls = LeaseDeniedError if isinstance(cause, DeniedError) else LeaseLostError
    return cls(what if cause is None else f"{what}: {cause}")


def _poll(lease: Lease, target: str) -> Json | None:
    """Read an owner between two renewals. Return None rather than delay the next one."""
    try:
        return lease._transport.send(lease._request("GET", target), timeout=lease.ttl / 3).json()
    except UnavailableError:
        return None


def _was_held(lease: Lease, released: Response) -> bool:
    """Report whether a lock or a leadership lasted until the request that released it."""
    held: bool | None = released.json().get("held")
    if held or (held is not None and not released.repeated):
        return held
    # The response that told may have been lost. The lease outlives the release, and only
    # a call that names it can take the lock away without ending it.
    try:
        lease._send("GET", path("_leases", str(lease.id)))
    except LeaseLostError:
        return False
    return True


class Lock:
    """A lock that is held. A with statement releases it, and reports if it was lost before."""

    def __init__(self, name: str, lease: Lease, token: int) -> None:
        self.name = name
        self.lease = lease
        self.token = token
        """A fencing token, larger than that of every earlier holder."""
        self._claim: Json = {"token": token, "lock": name, "lease": lease.id}
        self._releasing = False
        self._lasted: bool | None = None  # set by the release
        lease._verify, lease._urgent = self._verify, True

    def _verify(self) -> None:
        holder = _poll(self.lease, path("_locks", self.name))
        if holder is not None and int(holder["token"]) != self.token:
            raise LeaseLostError("it was released by another process")

    @property
    def held(self) -> bool:
        """Whether the lock is still held. To protect writes, use Transaction.fence.

        If the lock is revoked or no longer permitted, this turns false at the next renewal.
        """
        return not self._releasing and self.lease.alive

    def release(self) -> bool:
        """Release the lock, and return whether the cluster confirms that it was held until now.

        In a forked child, this does nothing and returns False.
        """
        lease = self.lease
        self._releasing = True  # the next holder may learn of the release before this process
        try:
            if self._lasted is None and lease._transport.closed:
                self._lasted = lease._abandoned and now() < lease._deadline
            elif self._lasted is None:
                self._lasted = lease.alive and self._unlock()
        finally:
            lease.revoke()
        return self._lasted

    def _unlock(self) -> bool:
        lease, target = self.lease, path("_locks", self.name)
        lease._verify = None
        try:
            return _was_held(lease, lease._send("DELETE", target, lease=lease.id, token=self.token))
        except KvdError as error:
            lease._cause = error
            return False

    def __enter__(self) -> Lock:
        return self

    def __exit__(self, error: object, *_: object) -> None:
        report = error is None and self._lasted is None and not self.lease._inherited
        with contextlib.suppress(KvdError):  # a lease that cannot be revoked expires
            self.release()
        if report and not self._lasted:
            cause = self.lease._cause
            verb = "may have been" if isinstance(cause, UnavailableError) else "was"
            what = f"lock {self.name!r} {verb} lost, so another process may have held it"
            raise _loss(what, cause) from cause


def acquire(transport: Transport, name: str, ttl: Duration, wait: Duration | None) -> Lock | None:
    queue, end = path("_locks", name), _deadline(wait)
    with line_of(transport.runtime, queue, _QUEUED_MAX).join() as admitted:
        while not admitted.is_set() and now() < end:
            admitted.wait(min(end - now(), threading.TIMEOUT_MAX))
        with _revoked_on_error(grant(transport, ttl, urgent=False)) as lease:
            if token := _take_turn(lease, queue, end):
                return Lock(name, lease, token)
    transport.runtime.shield(lease.revoke)
    return None


class Group:
    """A named set of processes, which can elect a leader. It does not have to be created."""

    def __init__(self, transport: Transport, name: str) -> None:
        self.name = name
        self._transport = transport

    def _path(self, *segments: str) -> str:
        return path("_groups", self.name, *segments)

    @checked()
    def join(self, name: str, data: Data = b"", *, ttl: Duration = TTL_DEFAULT) -> Membership:
        """Become a member until you leave or die. A member with the same name is replaced."""
        with _revoked_on_error(grant(self._transport, ttl)) as lease:
            member = lease._transport.call(
                "POST", self._path("members", name), lease=lease.id, data=to_bytes(data)
            )
            return Membership(self, name, lease, int(member["epoch"]))

    def members(self) -> list[Member]:
        """Return the members, sorted by name."""
        return _members_of(self._transport.call("GET", self._path("members")))

    def leader(self) -> Member | None:
        """Return the leader, or None if there is none."""
        return _leader_of(self._transport.call("GET", self._path("leader")))

    def watch_members(self) -> Watch[list[Member]]:
        """Yield the members now, and again after each change."""
        request = Request("GET", self._path("watch", "members"), {})
        return watch_state(Stream(self._transport, request), _members_of)

    def watch_leader(self) -> Watch[Member | None]:
        """Yield the leader now, and again whenever the leader or its data changes."""
        request = Request("GET", self._path("watch", "leader"), {})
        return watch_state(Stream(self._transport, request), _leader_of)


class Membership:
    """This process's membership in a group. A with statement leaves the group."""

    def __init__(self, group: Group, name: str, lease: Lease, epoch: int) -> None:
        self.group = group
        self.name = name
        self.lease = lease
        """Keys that are written with this lease are deleted when the membership ends."""
        self.epoch = epoch
        """A number that increases each time the name joins."""
        self._leadership: Leadership | None = None
        self._mutex = threading.Lock()
        self._busy: Event | None = None  # set when the latest call of _exclusive has ended

    @checked()
    def update(self, data: Data) -> None:
        """Replace the data that the other processes see."""
        self._call("PUT", "members", data=to_bytes(data))

    @checked()
    def elect(self, *, wait: Duration | None = None) -> Leadership:
        """Block until this member leads the group. Raise TimeoutError if the wait ends first."""
        if self.lease._inherited:
            raise LeaseLostError("the membership belongs to the parent process: join again")
        end = _deadline(wait)
        with self._exclusive(end, settle=True):
            return self._elect(end)

    @contextlib.contextmanager
    def _exclusive(self, end: float, settle: bool = False) -> Iterator[None]:
        """Run one election or resignation at a time, because they share one candidacy.

        Raise TimeoutError if, after end, an earlier election still waits for another leader.
        """
        runtime = self.lease._transport.runtime
        done = runtime.event()
        while True:
            # A late withdrawal would end the new leadership. Wait for it before taking the turn,
            # which a resignation among that work needs.
            if settle:
                runtime.settle(self.lease)
            with self._mutex:
                earlier = self._busy
                if earlier is None or earlier.is_set():
                    self._busy = done
                    break
            if not earlier.wait(max(min(end - now(), _WAIT_MAX), _RECHECK)) and now() >= end:
                leader = self.group.leader()
                stuck = now() >= end + self.lease._transport.timeout  # say, under a signal handler
                if stuck or (leader is not None and leader.name != self.name):
                    raise self._timeout()
        try:
            yield
        finally:
            done.set()

    def _timeout(self) -> TimeoutError:
        return TimeoutError(f"group {self.group.name!r} still has another leader")

    def _elect(self, end: float) -> Leadership:
        runtime, queue = self.lease._transport.runtime, self.group._path("candidates", self.name)
        try:
            token = _take_turn(self.lease, queue, end, self._withdraw)
        except BaseException:
            runtime.clean_up(self._withdraw, self.lease)
            raise
        if not token:
            runtime.shield(lambda: self._call("DELETE", "candidates"), owner=self.lease)
            raise self._timeout()
        if self._leadership is None or self._leadership.token != token:
            if self._leadership is not None:
                self._leadership._over = True
            self._leadership = Leadership(self, token)
        self._leadership._over = False  # an attempt to resign may have failed
        return self._leadership

    def _withdraw(self) -> None:
        if self._leadership is not None:
            self._leadership._over = True
        try:
            self._call("DELETE", "candidates")
        except KvdError:  # the member must not become a leader without knowing it
            self.leave()

    def leave(self) -> None:
        """End the membership, along with its leadership."""
        self.lease.revoke()

    def _call(self, method: str, collection: str, **fields: object) -> None:
        target = self.group._path(collection, self.name)
        self.lease._transport.call(method, target, lease=self.lease.id, **fields)

    def __enter__(self) -> Membership:
        return self

    def __exit__(self, *_: object) -> None:
        self.leave()


class Leadership:
    """A member's role as the leader of its group."""

    def __init__(self, membership: Membership, token: int) -> None:
        self.token = token
        """A fencing token, larger than that of every earlier leader."""
        self._membership = membership
        self._claim: Json = {
            "token": token,
            "leader_of": membership.group.name,
            "lease": membership.lease.id,
        }
        self._over = False
        membership.lease._verify = self._verify

    def _verify(self) -> None:
        """Notice a loss. A refusal ends the lease, because the member could not even resign."""
        member = self._membership
        if (
            not self._over
            and (state := _poll(member.lease, member.group._path("leader"))) is not None
        ):
            leader = _leader_of(state)
            if leader is None or leader.epoch != self.token:
                self._over = True

    @property
    def held(self) -> bool:
        """Whether the member still leads, as for Lock.held."""
        return not self._over and self._membership.lease.alive

    def resign(self) -> bool:
        """Let the next candidate lead, and return whether this member led until now.

        The membership continues. In a forked child, this does nothing and returns False.
        """
        member, lease = self._membership, self._membership.lease
        if lease._inherited:
            return False
        held, self._over = self.held, True
        target = member.group._path("candidates", member.name)
        request = lease._request("DELETE", target, lease=lease.id, token=self.token)
        with contextlib.ExitStack() as turn:
            try:
                turn.enter_context(member._exclusive(now()))
            except TimeoutError:  # another member leads
                return False
            self._over = True  # an election may have confirmed this leadership meanwhile
            response = lease._transport.send(request)
        return held and _was_held(lease, response)


def _member_of(message: Json) -> Member:
    return Member(message["name"], bytes_of(message, "data"), int(message["epoch"]))


def _members_of(message: Json) -> list[Member]:
    return [_member_of(member) for member in message["members"]]


def _leader_of(message: Json) -> Member | None:
    return _member_of(message["leader"]) if "leader" in message else None
