"""Leases, and the locks, memberships and leaderships that last as long as one."""

from __future__ import annotations

import contextlib
import math
import threading
from collections.abc import Iterator

from ._errors import KvdError, LeaseLostError, UnavailableError
from ._transport import Request, Response, Transport, now, path
from ._types import Data, Duration, Json, Member, bytes_of, duration_text, to_bytes, to_seconds
from ._watch import Stream, Watch, watch_state

TTL_DEFAULT = 10.0  # outlasts the election of a new leader in the cluster
_WAIT_MAX = 5.0  # a longer wait is split into requests, so that a frozen node is noticed


class Lease:
    """A lease that a background thread renews until it is revoked or lost.

    A with statement revokes it. It belongs to the process that created it, not to a forked child.
    """

    def __init__(self, transport: Transport, ttl: Duration) -> None:
        response = transport.send(Request("POST", path("_leases"), {"ttl": duration_text(ttl)}))
        granted = response.json()
        self.id = int(granted["id"])
        self.ttl = float(granted["ttl"].removesuffix("s"))
        self._transport = transport
        self._ended = threading.Event()
        self._mutex = threading.Lock()
        self._deadline = response.sent + self.ttl
        threading.Thread(target=self._keep_alive, name="kvd-lease", daemon=True).start()

    def _left(self, renewal: Response | None = None) -> float:
        """Return for how long the lease certainly lasts. Once that is 0, it stays 0."""
        with self._mutex:
            if now() >= self._deadline:
                self._ended.set()
            if renewal is not None:
                self._deadline = renewal.sent + self.ttl
            return 0 if self._ended.is_set() else max(self._deadline - now(), 0)

    def _keep_alive(self) -> None:
        request = Request("POST", path("_leases", str(self.id), "renew"), {})
        try:
            while not self._ended.wait(self._left() - self.ttl * 2 / 3):
                self._left(self._transport.send(request, timeout=self._left()))
        except KvdError:
            pass
        finally:
            self._ended.set()

    @property
    def alive(self) -> bool:
        """Whether the lease still lasts. This turns false before the cluster lets it expire."""
        return self._left() > 0

    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Block until the lease is no longer alive, and return False if the timeout ends first."""
        end = math.inf if timeout is None else now() + to_seconds(timeout)
        while self.alive and now() < end:
            self._ended.wait(min(self._left(), end - now()))
        return not self.alive

    def revoke(self) -> None:
        """End the lease, along with its keys. If no node responds, it expires after its TTL."""
        self._ended.set()
        request = Request("DELETE", path("_leases", str(self.id)), {})
        with contextlib.suppress(UnavailableError):
            if not self._transport.closed:
                self._transport.send(request, timeout=min(self.ttl, self._transport.timeout))

    def __enter__(self) -> Lease:
        return self

    def __exit__(self, *_: object) -> None:
        self.revoke()


@contextlib.contextmanager
def _revoked_on_error(lease: Lease) -> Iterator[Lease]:
    try:
        yield lease
    except BaseException:
        with contextlib.suppress(KvdError):
            lease.revoke()
        raise


def _take_turn(lease: Lease, queue: str, wait: Duration | None) -> int:
    """Wait in the queue of a lock or an election, and return the token, or 0 after the wait."""
    end = math.inf if wait is None else now() + to_seconds(wait)
    while True:
        part = max(min(end - now(), _WAIT_MAX), 0)
        fields = {"lease": lease.id, "wait": duration_text(part), "keep_place": True}
        turn = lease._transport.send(Request("POST", queue, fields), wait=part).json()
        if not lease.alive:
            raise LeaseLostError("the lease could not be renewed during the wait")
        if turn["acquired"] or now() >= end:
            return int(turn["token"])


class Lock:
    """A lock that is held. A with statement releases it, and reports if it was lost before."""

    def __init__(self, name: str, lease: Lease, token: int) -> None:
        self.name = name
        self.lease = lease
        self.token = token
        """A fencing token, larger than that of every earlier holder."""
        self._claim: Json = {"token": token, "lock": name}
        self._released = False

    @property
    def held(self) -> bool:
        """Whether the lock is still held. To protect writes, use Transaction.fence."""
        return self.lease.alive

    def release(self) -> None:
        self._released = True
        self.lease.revoke()

    def __enter__(self) -> Lock:
        return self

    def __exit__(self, error: object, *_: object) -> None:
        lost = not self.held and not self._released
        self.release()
        if lost and error is None:
            raise LeaseLostError(
                f"lock {self.name!r} was lost, so another process may have held it"
            )


def acquire(transport: Transport, name: str, ttl: Duration, wait: Duration | None) -> Lock | None:
    with _revoked_on_error(Lease(transport, ttl)) as lease:
        if token := _take_turn(lease, path("_locks", name), wait):
            return Lock(name, lease, token)
    lease.revoke()
    return None


class Group:
    """A named set of processes, which can elect a leader. It does not have to be created."""

    def __init__(self, transport: Transport, name: str) -> None:
        self.name = name
        self._transport = transport

    def _path(self, *segments: str) -> str:
        return path("_groups", self.name, *segments)

    def join(self, name: str, data: Data = b"", *, ttl: Duration = TTL_DEFAULT) -> Membership:
        """Become a member until you leave or die. A member with the same name is replaced."""
        with _revoked_on_error(Lease(self._transport, ttl)) as lease:
            member = self._transport.call(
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

    def update(self, data: Data) -> None:
        """Replace the data that the other processes see."""
        self._call("PUT", "members", data=to_bytes(data))

    def elect(self, *, wait: Duration | None = None) -> Leadership:
        """Block until this member leads the group. Raise TimeoutError if the wait ends first."""
        try:
            token = _take_turn(self.lease, self.group._path("candidates", self.name), wait)
        except BaseException:
            try:
                self._call("DELETE", "candidates")
            except KvdError:  # the member must not become a leader without knowing it
                self.leave()
            raise
        if not token:
            self._call("DELETE", "candidates")
            raise TimeoutError(f"group {self.group.name!r} still has another leader")
        return Leadership(self, token)

    def leave(self) -> None:
        """End the membership, along with its leadership."""
        self.lease.revoke()

    def _call(self, method: str, collection: str, **fields: object) -> None:
        target = self.group._path(collection, self.name)
        self.group._transport.call(method, target, lease=self.lease.id, **fields)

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
        self._claim: Json = {"token": token, "leader_of": membership.group.name}
        self._resigned = False

    @property
    def held(self) -> bool:
        """Whether the member still leads. To protect writes, use Transaction.fence."""
        return not self._resigned and self._membership.lease.alive

    def resign(self) -> None:
        """Let the next candidate lead. The membership continues."""
        self._resigned = True
        self._membership._call("DELETE", "candidates", token=self.token)


def _member_of(message: Json) -> Member:
    return Member(message["name"], bytes_of(message, "data"), int(message["epoch"]))


def _members_of(message: Json) -> list[Member]:
    return [_member_of(member) for member in message["members"]]


def _leader_of(message: Json) -> Member | None:
    return _member_of(message["leader"]) if "leader" in message else None
