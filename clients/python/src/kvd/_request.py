"""Encodes requests in a form that proxies leave alone."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from urllib.parse import quote, unquote_to_bytes

from ._types import Data, Json, encode, to_bytes

# Behind a proxy, any request may be the first of a connection, and then has 4 KiB with its headers.
_QUERY_BYTES_MAX = 2 << 10
_SEGMENT_BYTES_MAX = 512
_WORDS = re.compile(rb"[\w:@=,-][\w:@=,.-]*(?:/[\w:@=,-][\w:@=,.-]*)*")
_ESCAPES = [quote(bytes([byte]), safe="") for byte in range(256)]
# The fields of a path by their positions, for the paths that do not start with a keyspace.
_NAMES = {"_locks": {3: "name"}, "_groups": {3: "group", 5: "name"}}


@dataclass(slots=True)
class Request:
    method: str
    path: str
    fields: Json
    idempotency_key: str = ""  # set for a write
    urgent: bool = False  # whether it maintains a lease, and may use what is reserved for that
    headers: dict[str, str] | None = None  # in addition to those of every request


@dataclass(slots=True)
class Prepared:
    method: str
    path: str
    query: str
    body: bytes | None

    def target(self, timeout: float | None = None) -> str:
        if timeout is None:
            return f"{self.path}?{self.query}"
        return f"{self.path}?{self.query}{'&' if self.query else ''}timeout={timeout:.6f}s"


def _escape(data: Data) -> str:
    return to_bytes(data).decode("latin-1").translate(_ESCAPES)


def path(*segments: Data) -> str:
    return "/v1/" + "/".join(map(_escape, segments))


def fits_path(key: bytes) -> bool:
    """Report whether a key stays the same if a proxy decodes and normalizes its path."""
    return len(key) <= _SEGMENT_BYTES_MAX and _WORDS.fullmatch(key) is not None


def _protect(target: str) -> tuple[str, Json]:
    """Replace the keys and names that a proxy could change by "-", and return them as fields."""
    segments = target.split("/")
    fields: Json = {}
    for index, name in _NAMES.get(segments[2], {4: "key"}).items():
        value = unquote_to_bytes(segments[index]) if index < len(segments) else b""
        if value and not (fits_path(value) and (name == "key" or b"/" not in value)):
            try:
                fields[name] = value if name == "key" else value.decode()
            except UnicodeDecodeError:  # the node refuses such a name
                continue
            segments[index] = "-"
    return "/".join(segments), fields


def prepare(request: Request) -> Prepared:
    target, moved = _protect(request.path)
    fields = encode({"idempotency_key": request.idempotency_key or None} | request.fields | moved)
    if request.method not in ("GET", "DELETE"):
        return Prepared(request.method, target, "", json.dumps(fields).encode())
    # A proxy may drop the body of a GET or DELETE, and the rest would be a different, valid call.
    query = "&".join([f"{name}={_escape(str(value))}" for name, value in fields.items()])
    if len(query) > _QUERY_BYTES_MAX:
        return Prepared("POST", target, f"method={request.method}", json.dumps(fields).encode())
    return Prepared(request.method, target, query, None)
