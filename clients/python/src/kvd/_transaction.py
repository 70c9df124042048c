"""Transactions. Nodes keep no state for them: a commit sends the reads along with the writes."""

from __future__ import annotations

import copy
import heapq
import itertools
import re
import struct
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from types import EllipsisType

from ._arguments import KEY_LIST, KEYS_TO_DELETE, NAME_OR_TEXT, BlankError, checked
from ._coordination import AnyLease, Leadership, Lock
from ._errors import ConflictError, InvalidError
from ._ranges import deletion_fields, range_to_delete
from ._reader import Reader, key_list, pin
from ._request import path
from ._rows import Rows
from ._sorted import KeySet, RangeSet
from ._transport import Transport
from ._types import (
    ABSENT,
    Data,
    Duration,
    Json,
    Pair,
    Range,
    duration_text,
    pair_of,
    range_fields,
    to_bytes,
    to_range,
)

# Until the commit, an append stands at this place after its prefix, as in kv/append.go.
_PLACEHOLDER = b"\x33\x1f\xffkvd append\x00\xff\x00"


@dataclass
class _Footprint:
    """What a transaction has read and written in one keyspace."""

    keys: set[bytes] = field(default_factory=set)
    ranges: list[Range] = field(default_factory=list)
    checks: list[Json] = field(default_factory=list)  # conditions, apart from their writes
    bounded: list[Json] = field(default_factory=list)  # sent first, even if they are overwritten
    cleared: RangeSet = field(default_factory=RangeSet)  # deleted before any other writes
    clears: int = 0  # how many ranges were added to cleared
    writes: dict[bytes, tuple[Json, ...]] = field(default_factory=dict)
    written: KeySet = field(default_factory=KeySet)  # the keys of writes

    def is_cleared(self, key: bytes) -> bool:
        return key in self.cleared

    def clear(self, keys: Range) -> None:
        """Delete a range, which must not be empty, and forget the writes that it covers."""
        self.cleared.add(keys)
        self.clears += 1
        kept = []
        for key in self.written.within(keys):
            # A deletion by name stays, because the range would spare a fence.
            if "delete" in self.writes[key][-1]:
                kept.append(key)
            else:
                del self.writes[key]
        self.written.replace(keys, kept)

    def hides(self, key: bytes) -> bool:
        """Report whether the stored value of a key no longer matters."""
        return self.is_cleared(key) or any("add" not in w for w in self.writes.get(key, ()))


def _apply(writes: Iterable[Json], value: bytes | None) -> bytes | None:
    for write in writes:
        if "append" in write:
            raise InvalidError(
                "the scan has reached the transaction's own append, whose key is unknown until "
                "the commit; scan before the append"
            )
        if "add" not in write:
            value = write.get("value")
        elif value is None or re.fullmatch(rb"[-+]?\d+", value):
            value = b"%d" % (int(value or 0) + write["add"])
        else:
            raise InvalidError(f"cannot add to key {write['key']!r}: its value is not an integer")
    return value


@dataclass
class _State:
    """The state that all views of one transaction share."""

    timestamp: int | None = None  # chosen by the first read
    keyspaces: defaultdict[str, _Footprint] = field(default_factory=lambda: defaultdict(_Footprint))
    ids: dict[str, int] = field(default_factory=dict)  # of the keyspaces that were read
    fences: list[Json] = field(default_factory=list)
    appends: int = 0
    # The appends, and the range deletions that remove any of them, in the order of the calls.
    ordered: list[Json] = field(default_factory=list)
    retry_token: str | None = None
    priority: int | None = None
    ended: bool = False
    committed: int = 0  # the commit timestamp

    def writes(self) -> int:
        """Return the number of buffered writes."""
        spaces = self.keyspaces.values()
        return sum(own.clears + sum(map(len, own.writes.values())) for own in spaces)

    def note(self, response: Json) -> Json:
        """Record the state that a response was read from, and return the response."""
        self.timestamp = int(response["read_timestamp"])
        pin(self.ids, response)
        return response


class Appended:
    """The result of Transaction.append, whose key is known after the commit."""

    def __init__(self, state: _State, prefix: bytes) -> None:
        self._state, self._prefix, self._position = state, prefix, state.appends

    @property
    def key(self) -> bytes:
        """The key that the commit has created."""
        if not self._state.committed:
            raise InvalidError("an append has no key until its transaction is known to commit")
        return self.key_at(self._state.committed)

    def key_at(self, timestamp: int) -> bytes:
        """Return the key, given the timestamp from Client.outcome after an AmbiguousError."""
        return self._prefix + struct.pack(">BQI", 0x33, timestamp, self._position)


class _Scanner(Reader):
    """Reads the pages of a scan in a transaction."""

    def __init__(self, transport: Transport, keyspace: str, state: _State) -> None:
        super().__init__(transport, keyspace, state.timestamp)
        self._state = state

    def _page(self, method: str, path: str, fields: Json) -> Json:
        return self._state.note(super()._page(method, path, fields))


class Transaction:
    """A strictly serializable transaction, for use by one thread at a time.

    Reads see one snapshot, and the transaction's own writes. Writes are buffered until the commit.
    """

    def __init__(self, transport: Transport, keyspace: str) -> None:
        self._transport = transport
        self._keyspace = keyspace
        self._state = _State()
        self._conflicts = True

    @checked(name=NAME_OR_TEXT)
    def keyspace(self, name: str) -> Transaction:
        """Return the same transaction for another keyspace."""
        if not name:  # the API would use the keyspace of the commit
            raise BlankError("the name of the keyspace is empty")
        view = copy.copy(self)
        view._keyspace = name
        return view

    @property
    def peek(self) -> Transaction:
        """The same transaction, but reads through it cause no conflict if their keys change."""
        view = copy.copy(self)
        view._conflicts = False
        return view

    def _check_open(self) -> None:
        if self._state.ended:
            raise InvalidError("the transaction has ended: do not use it, or its scans, afterwards")

    @property
    def _own(self) -> _Footprint:
        self._check_open()
        return self._state.keyspaces[self._keyspace]

    def _read(self, keys: list[bytes], **claim: object) -> dict[bytes, bytes]:
        response = self._transport.call(
            "POST",
            path(self._keyspace, "read"),
            keys=[{"key": key} for key in keys],
            at=self._state.timestamp,
            **claim,
        )
        self._state.retry_token = response.get("retry_token", self._state.retry_token)
        self._state.note(response)
        return {pair.key: pair.value for pair in map(pair_of, response["pairs"]) if pair.version}

    @checked()
    def get(self, key: Data) -> bytes | None:
        """Return the value of a key, or None if it does not exist."""
        return self._get([key])[0]

    @checked()
    def get_for_update(self, key: Data) -> bytes | None:
        """Like get, but younger writers of the key then wait for the commit, for at most 0.2 s.

        Use it for the first read of a transaction on a contended key. It needs a write grant.
        """
        state = self._state
        claim = {"for_update": True, "retry_token": state.retry_token, "priority": state.priority}
        return self._get([key], **claim)[0]

    @checked(keys=KEY_LIST)
    def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        """Return the values of several keys, with one request."""
        return self._get(keys)

    def _get(self, keys: Iterable[Data], **claim: object) -> list[bytes | None]:
        own, wanted = self._own, key_list(keys)
        needed = [key for key in wanted if not own.hides(key)]
        # Another task may write during the read.
        writes = [own.writes.get(key, ()) for key in wanted]
        stored = self._read(needed, **claim) if needed else {}
        if self._conflicts:
            own.keys.update(needed)
        return list(map(_apply, writes, map(stored.get, wanted)))

    @checked()
    def scan(
        self,
        keys: Data | Range = b"",
        *,
        limit: int | None = None,
        reverse: bool = False,
        keys_only: bool = False,
    ) -> Iterator[Pair]:
        """Iterate over a prefix or a range in key order.

        It sees the writes that were made before this call, and no later ones. Only the part up to
        the last pair that was taken can conflict.
        """
        own, keys = self._own, to_range(keys)
        before = _Footprint(cleared=own.cleared.overlapping(keys))
        before.writes = {key: own.writes[key] for key in own.written.within(keys)}
        return Rows(self._scan(keys, before, limit, bool(reverse), keys_only), limit)

    def _scan(
        self, keys: Range, before: _Footprint, page: int | None, reverse: bool, keys_only: bool
    ) -> Iterator[Pair]:
        own = self._own
        scanner = _Scanner(self._transport, self._keyspace, self._state)
        rows = scanner._scan(keys, page, reverse, keys_only)
        merged = heapq.merge(  # for equal keys, the stored pair comes first
            (pair for pair in rows if not before.hides(pair.key)),
            (Pair(key, b"", 0) for key in sorted(before.writes, reverse=reverse)),
            key=lambda pair: pair.key,
            reverse=reverse,
        )
        covered = own.ranges if self._conflicts else []
        index = len(covered)
        covered.append(Range(b"", b""))
        for key, same in itertools.groupby(merged, lambda pair: pair.key):
            pair = next(same)
            if writes := before.writes.get(key):
                stored = pair.value if pair.version and not keys_only else None
                if (value := _apply(writes, stored)) is None:
                    continue
                pair = Pair(key, b"" if keys_only else value, 0)
            covered[index] = Range(key, keys.end) if reverse else Range(keys.start, key + b"\0")
            yield pair
            self._check_open()  # a scan that outlives the commit would go unvalidated
        covered[index] = keys

    @checked()
    def count(self, keys: Data | Range = b"") -> int:
        """Return the number of keys in a prefix or a range."""
        return sum(1 for _ in self.scan(keys, keys_only=True))

    @checked()
    def check(
        self,
        key: Data,
        *,
        if_exists: bool | EllipsisType = ...,
        if_version: int | EllipsisType = ...,
        if_value: Data | EllipsisType = ...,
        expect: Data | EllipsisType | None = ...,
        if_at_least: int | EllipsisType = ...,
        if_at_most: int | EllipsisType = ...,
    ) -> None:
        """Make the commit raise ExpectationError unless a key meets a condition of put or add.

        The check takes no request of its own. It refers to the key before the transaction, so it
        must precede the transaction's writes of that key. If the transaction reads anything, a
        condition other than bounds also counts as a read.
        """
        want = condition(if_exists, if_version, if_value, expect)
        between = bounds(if_at_least, if_at_most)
        if not want and not between:
            raise BlankError("check needs a condition, such as if_exists=True")
        self._check(key, want)
        self._check(key, {"between": between} if between else None)

    def _check(self, key: Data, want: Json | None) -> None:
        if want:
            self._own.checks.append({"key": self._unwritten(key), "expect": want})

    def _unwritten(self, key: Data) -> bytes:
        """Return a key that may still get a condition."""
        own, key = self._own, to_bytes(key)
        if key in own.writes or own.is_cleared(key):
            raise InvalidError(
                f"key {key!r} is already written, so a condition or bounds cannot apply: read it"
            )
        return key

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
    ) -> None:
        """Set a key. The options are those of Client.put, and a condition works as in check."""
        write = {"value": to_bytes(value)} | lifetime(ttl, lease, keep_ttl)
        self._check(key, condition(if_exists, if_version, if_value, expect))
        self._write(key, write)

    @checked()
    def add(
        self,
        key: Data,
        delta: int = 1,
        *,
        if_exists: bool | EllipsisType = ...,
        if_version: int | EllipsisType = ...,
        if_value: Data | EllipsisType = ...,
        expect: Data | EllipsisType | None = ...,
        ttl: Duration | EllipsisType = ...,
        lease: AnyLease | int | EllipsisType = ...,
        keep_ttl: bool = False,
        no_ttl: bool = False,
        if_at_least: int | EllipsisType = ...,
        if_at_most: int | EllipsisType = ...,
    ) -> None:
        """Add to the decimal integer in a key without reading it, and so without a conflict.

        The options are those of Client.add and Client.put, and a condition works as in check.
        """
        write = {"add": delta} | lifetime(ttl, lease, keep_ttl) | {"no_ttl": no_ttl or None}
        self._check(key, condition(if_exists, if_version, if_value, expect))
        if between := bounds(if_at_least, if_at_most):
            write |= {"key": self._unwritten(key), "expect": {"between": between}}
            self._own.bounded.append(write)
        self._write(key, write)

    @checked()
    def delete(
        self,
        key: Data,
        *,
        if_exists: bool | EllipsisType = ...,
        if_version: int | EllipsisType = ...,
        if_value: Data | EllipsisType = ...,
        expect: Data | EllipsisType | None = ...,
    ) -> None:
        """Delete a key, if it exists. A condition works as in check."""
        self._check(key, condition(if_exists, if_version, if_value, expect))
        self._write(key, {"delete": True})

    @checked()
    def append(
        self,
        prefix: Data,
        value: Data,
        *,
        ttl: Duration | EllipsisType = ...,
        lease: AnyLease | int | EllipsisType = ...,
    ) -> Appended:
        """Create a key that sorts after all keys that earlier commits have appended to the prefix.

        The key is the prefix followed by a tuples.Versionstamp. A reader that continues after the
        last key that it saw never misses an append, if nothing else creates keys under the prefix.
        Appends do not conflict with each other, and need a range keyspace. A scan raises
        InvalidError if it reaches an append of its own transaction.
        """
        state, prefix = self._state, to_bytes(prefix)
        if not prefix:
            raise BlankError("the prefix of an append must have at least one byte")
        write: Json = {"append": {"prefix": prefix, "value": to_bytes(value)}}
        write |= lifetime(ttl, lease, False)
        self._write(prefix + _PLACEHOLDER + state.appends.to_bytes(4, "big"), write)
        result = Appended(state, prefix)
        state.ordered.append(write | {"keyspace": self._keyspace})
        state.appends += 1
        return result

    def _write(self, key: Data, write: Json) -> None:
        own, key = self._own, to_bytes(key)
        if key not in own.writes:
            own.written.add(key)
        earlier = own.writes.get(key, ()) if "add" in write or write.get("keep_ttl") else ()
        own.writes[key] = (*earlier, write | {"key": key})

    @checked(keys=KEYS_TO_DELETE)
    def delete_range(self, keys: Data | Range) -> None:
        """Delete all keys in a prefix or a range. To delete every key, pass Range.all()."""
        own, keys = self._own, range_to_delete(keys)
        if keys.empty:
            return
        if any("append" in own.writes[key][-1] for key in own.written.within(keys)):
            place = {"keyspace": self._keyspace}
            self._state.ordered.append({"delete_range": place | deletion_fields(keys)})
        own.clear(keys)

    @checked()
    def fence(self, key: Data, owner: Lock | Leadership | int) -> None:
        """Commit only if no later owner has passed the fence at a key, else raise FencedError.

        Given a Lock or Leadership rather than just a token, the commit also raises LeaseLostError
        if that is no longer held. The node writes the key, so use it for nothing else. A range
        that the transaction deletes spares it.
        """
        self._check_open()
        claim = {"token": owner} if isinstance(owner, int) else owner._claim
        self._state.fences.append(claim | {"keyspace": self._keyspace, "key": to_bytes(key)})

    def commit(self) -> int:
        """Apply the writes exactly once, and return the commit timestamp.

        Client.transact calls this, and retries after a ConflictError. A transaction without writes
        or checks sends nothing, and returns the timestamp of its reads or 0.
        """
        self._check_open()
        state = self._state
        state.ended = True
        reads: list[Json] = []
        ranges: list[Json] = []
        writes: list[Json] = []
        last: list[Json] = []  # no range deletion may follow them
        for name, own in state.keyspaces.items():
            place: Json = {"keyspace": name}
            reads += (place | {"key": key} for key in own.keys)
            ranges += (place | range_fields(keys) for keys in own.ranges if not keys.empty)
            writes += (place | write for write in own.checks + own.bounded)
            writes += ({"delete_range": place | deletion_fields(keys)} for keys in own.cleared)
            last += (place | w for same in own.writes.values() for w in same if "expect" not in w)
        writes += state.ordered + [w for w in last if "append" not in w]
        if not writes and not state.fences:
            return state.timestamp or 0
        fields: Json = {"reads": reads, "ranges": ranges, "writes": writes, "fences": state.fences}
        fields["read_timestamp"] = state.timestamp
        fields["keyspaces"] = [{"name": name, "id": id_} for name, id_ in state.ids.items()]
        fields |= {"retry_token": state.retry_token, "priority": state.priority}
        try:
            response = self._transport.write(path(self._keyspace, "commit"), fields)
        except ConflictError as error:
            # The kind "aborted" has no token.
            error.retry_token = error.retry_token or state.retry_token
            raise
        state.committed = int(response["timestamp"])
        return state.committed


def condition(
    exists: bool | EllipsisType,
    version: int | EllipsisType,
    value: Data | EllipsisType,
    expect: Data | EllipsisType | None,
) -> Json | None:
    """Return the field "expect" of a write. An ellipsis is an argument that was not passed."""
    given: Json = {"exists": exists, "version": version}
    given["value"] = value if isinstance(value, EllipsisType) else to_bytes(value)
    given = {name: wanted for name, wanted in given.items() if wanted is not ...}
    if isinstance(expect, EllipsisType):
        return given or None
    if given:
        raise ValueError("pass only one of expect, if_exists, if_version and if_value")
    return {"version": ABSENT} if expect is None else {"value": to_bytes(expect)}


def bounds(at_least: int | EllipsisType, at_most: int | EllipsisType) -> Json:
    """Return the fields for the bounds that were passed."""
    return {name: n for name, n in (("at_least", at_least), ("at_most", at_most)) if n is not ...}


def lifetime(
    ttl: Duration | EllipsisType, lease: AnyLease | int | EllipsisType, keep_ttl: bool
) -> Json:
    """Return the fields of a write that say when its key expires."""
    fields: Json = {"keep_ttl": keep_ttl or None}
    if not isinstance(ttl, EllipsisType):
        fields["ttl"] = duration_text(ttl)
    if not isinstance(lease, EllipsisType):
        fields["lease"] = lease if isinstance(lease, int) else lease.id
        if not fields["lease"]:
            raise BlankError("lease is 0: give a lease or its ID, or leave it out")
    return fields
