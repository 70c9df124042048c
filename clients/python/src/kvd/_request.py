"""Encodes requests in a form that proxies leave alone."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, replace
from urllib.parse import quote, unquote_to_bytes, urlencode

from ._types import Data, Json, encode, to_bytes

# Behind a proxy, any request may be the first of a connection, and then has 4 KiB with its headers.
_QUERY_BYTES_MAX = 2 << 10
_SEGMENT_BYTES_MAX = 512
_WORD = re.compile(rb"[\w:@=,-][\w:@=,.-]*")
# The fields of a path by their positions, for the paths that do not start with a keyspace.
_NAMES = {"_locks": {3: "name"}, "_groups": {3: "group", 5: "name"}}

# How a node of protocol 9 refuses what it lacks. The request has the same effect without it.
_NO_FENCE_LEASE = '"lease" is not a field of Fence'
_NO_HINT = re.compile(r'"(retry_token|priority|for_update)" is not a field of (Commit|Read)Request')
_NO_PLACEHOLDERS = re.compile(r"(key|name|group) is given twice")
_NO_METHOD = re.compile(r'this path takes |"\w+" is not a field of ')


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    fields: Json
    idempotency_key: str = ""  # set for a write
    placeholders: bool = True  # whether keys and names may move from the path to the fields
    as_post: bool = True  # whether a long GET or DELETE may be sent as a POST
    urgent: bool = False  # whether it maintains a lease, and may use what is reserved for that


@dataclass(frozen=True)
class Prepared:
    method: str
    path: str
    query: Json
    body: bytes | None

    def target(self, **more: str) -> str:
        return f"{self.path}?{urlencode(self.query | more)}"


def path(*segments: Data) -> str:
    return "/v1/" + "/".join(quote(to_bytes(segment), safe="") for segment in segments)


def fits_path(key: bytes) -> bool:
    """Report whether a key stays the same if a proxy decodes and normalizes its path."""
    return len(key) <= _SEGMENT_BYTES_MAX and all(map(_WORD.fullmatch, key.split(b"/")))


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
    target, moved = _protect(request.path) if request.placeholders else (request.path, {})
    fields = encode({"idempotency_key": request.idempotency_key or None} | request.fields | moved)
    if request.method not in ("GET", "DELETE"):
        return Prepared(request.method, target, {}, json.dumps(fields).encode())
    # A proxy may drop the body of a GET or DELETE, and the rest would be a different, valid call.
    if request.as_post and len(urlencode(fields)) > _QUERY_BYTES_MAX:
        return Prepared("POST", target, {"method": request.method}, json.dumps(fields).encode())
    return Prepared(request.method, target, fields, None)


def for_older_node(request: Request, refusal: str) -> Request | None:
    """Return a request without the feature that a node has refused, or None for other errors."""
    fields = request.fields
    if refusal.startswith(_NO_FENCE_LEASE):
        fences = [fence | {"lease": None} for fence in fields["fences"]]
        return replace(request, fields=fields | {"fences": fences})
    if hint := _NO_HINT.match(refusal):
        return replace(request, fields=fields | {hint[1]: None})
    if _NO_METHOD.match(refusal) and prepare(request).method != request.method:
        return replace(request, as_post=False)
    if request.placeholders and _NO_PLACEHOLDERS.match(refusal):
        return replace(request, placeholders=False)
    return None
