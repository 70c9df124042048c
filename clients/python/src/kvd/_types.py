"""The values that calls take and return, and their JSON forms."""

from __future__ import annotations

import sys
import warnings
from binascii import a2b_base64, b2a_base64
from dataclasses import dataclass
from datetime import datetime, timedelta
from types import EllipsisType
from typing import Any, NamedTuple

Json = dict[str, Any]
Data = bytes | bytearray | memoryview | str
DATA_TYPES = "bytes or a str"
Duration = float | timedelta

ABSENT = 0
"""The version of a key that does not exist, as in put(..., if_version=ABSENT)."""


# Programs unpack pairs and events, so later fields are attributes outside of the tuples.
class _Pair(NamedTuple):
    key: bytes
    value: bytes
    version: int


class Pair(_Pair):
    """A key and its value. The version is 0 for a transaction's own write."""

    expires_at: datetime | None = None
    """When the key expires. It is None without a TTL, and unless the read had with_expiry=True."""


class Entry(NamedTuple):
    """A key, or a prefix that stands for all keys below it and has no value or version."""

    key: bytes
    value: bytes
    version: int
    is_prefix: bool


class Version(NamedTuple):
    """One write of a key. The value is None for a deletion."""

    version: int
    value: bytes | None


class _Event(NamedTuple):
    key: bytes
    value: bytes | None
    version: int
    prev: Pair | None


class Event(_Event):
    """A change to one key. The value is None for a deletion, and prev needs watch(prev=True)."""

    expired: bool = False
    """Whether the key was deleted because its TTL or lease had ended."""


class Changes(NamedTuple):
    """The events of one transaction or batch, and the token with which a watch continues."""

    events: list[Event]
    resume_token: str


class Size(NamedTuple):
    """The keys of a range, and their bytes with their values. Unless sampled, keys is exact."""

    keys: int
    bytes: int
    sampled: bool


class Member(NamedTuple):
    """A process in a group. For a leader, the epoch is its fencing token."""

    name: str
    data: bytes
    epoch: int


class Keyspace(NamedTuple):
    """A keyspace's settings. The retention is in seconds, or None if the nodes' setting applies."""

    name: str
    id: int
    scheme: str
    buckets: int
    retention: float | None


@dataclass(frozen=True, init=False)
class Range:
    """The keys from start up to but excluding end. A bound that is left out leaves that side open.

    Reads also accept an empty start, and None for the end. Deletions refuse any bound or prefix
    that is given but None or empty, because an unset variable would otherwise widen them. They
    also refuse a range without any bound, unless it comes from Range.all().
    """

    start: bytes
    end: bytes | None
    _blank = False  # not a field, so it does not affect equality

    def __init__(
        self, start: Data | EllipsisType = ..., end: Data | EllipsisType | None = ...
    ) -> None:
        low = b"" if isinstance(start, EllipsisType) else to_bytes(start, "start")
        high = None if end is None or isinstance(end, EllipsisType) else to_bytes(end, "end")
        object.__setattr__(self, "start", low)
        object.__setattr__(self, "end", high)
        blank = (start is not ... and not low) or (end is not ... and not high)
        object.__setattr__(self, "_blank", blank or (start is ... and end is ...))

    @staticmethod
    def all() -> Range:
        """Return the range of all keys. Unlike Range(), it may be deleted."""
        keys = Range()
        object.__setattr__(keys, "_blank", False)
        return keys

    @staticmethod
    def prefix(prefix: Data) -> Range:
        """Return the range of the keys that begin with a prefix."""
        stem = to_bytes(prefix, "prefix").rstrip(b"\xff")
        return Range(prefix, stem[:-1] + bytes([stem[-1] + 1]) if stem else ...)

    @staticmethod
    def key(key: Data) -> Range:
        """Return the range that contains only one key."""
        return Range(key, to_bytes(key) + b"\0")

    def __contains__(self, key: Data) -> bool:
        key = key if isinstance(key, bytes) else to_bytes(key)
        return self.start <= key and (self.end is None or key < self.end)

    @property
    def empty(self) -> bool:
        return self.end is not None and self.end <= self.start


def warn(message: str) -> None:
    """Issue a warning for the line that called into the package."""
    frame = sys._getframe()
    # The asyncio client runs this code in a greenlet, whose parent has the rest of the stack.
    greenlet = sys.modules.get("greenlet")
    outer = greenlet and getattr(greenlet.getcurrent().parent, "gr_frame", None)
    while frame.f_globals.get("__package__") in (__package__, f"{__package__}.aio"):
        if frame.f_back:
            frame = frame.f_back
        elif outer:
            frame, outer = outer, None
        else:
            break
    names, file = frame.f_globals, frame.f_code.co_filename
    module, seen = names.get("__name__", file), names.setdefault("__warningregistry__", {})
    warnings.warn_explicit(message, RuntimeWarning, file, frame.f_lineno, module, seen)


def to_range(keys: Data | Range) -> Range:
    return keys if isinstance(keys, Range) else Range.prefix(keys)


def range_fields(keys: Range) -> Json:
    """Return the fields for a range, which must not be empty: the API takes "" for no bound."""
    return {"start": keys.start, "end": keys.end}


def wrong_type(name: str, expected: str, value: object) -> str:
    return f"{name} must be {expected}, not {'None' if value is None else type(value).__name__}"


def to_bytes(data: Data, name: str = "key") -> bytes:
    return data.encode() if isinstance(data, str) else copy_buffer(data, name, DATA_TYPES)


def copy_buffer(data: bytes | bytearray | memoryview, name: str, expected: str = "bytes") -> bytes:
    try:
        return bytes(memoryview(data))  # unlike bytes(5), memoryview(5) is an error
    except TypeError:
        raise TypeError(wrong_type(name, expected, data)) from None


def to_seconds(duration: Duration) -> float:
    return duration.total_seconds() if isinstance(duration, timedelta) else float(duration)


def duration_text(duration: Duration | None) -> str | None:
    return None if duration is None else f"{to_seconds(duration):.6f}s"


def seconds_of(text: str | None) -> float | None:
    return None if text is None else float(text.removesuffix("s"))


def time_of(text: str | None) -> datetime | None:
    return None if text is None else datetime.fromisoformat(text.replace("Z", "+00:00"))


def encode(value: Any) -> Any:
    """Convert a request to JSON types. Fields that are None are omitted. No list may hold bytes."""
    if isinstance(value, dict):
        fields: Json = {}
        for name, field in value.items():
            if isinstance(field, bytes):
                fields[f"{name}_base64"] = b2a_base64(field, newline=False).decode()
            elif field is not None:
                fields[name] = encode(field)
        return fields
    if isinstance(value, list):
        return list(map(encode, value))
    return value if isinstance(value, bool) else str(value)


def bytes_of(message: Json, name: str) -> bytes:
    """Return a field of bytes, which is either text or base64. A missing field is empty."""
    text: str | None = message.get(name)
    return a2b_base64(message.get(f"{name}_base64", "")) if text is None else text.encode()


def pair_of(message: Json) -> Pair:
    pair = Pair(bytes_of(message, "key"), bytes_of(message, "value"), int(message["version"]))
    if "expires_at" in message:
        pair.expires_at = time_of(message["expires_at"])
    return pair
