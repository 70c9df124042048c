"""Cluster IDs, which tell whether an address leads to the intended cluster."""

from __future__ import annotations

import re
import socket
import struct
from collections.abc import Mapping

from ._errors import InvalidError

_DATA, _HEADERS, _RESET, _SETTINGS, _GO_AWAY = 0, 1, 3, 4, 7  # HTTP/2 frame types (RFC 9113)
_END_STREAM, _END_HEADERS = 1, 4
_FRAME_BYTES_MAX = 1 << 14
_FRAMES_MAX = 16  # a node sends about five before its response


def parse_id(value: int | str) -> int:
    """Return an ID that is decimal, as in kvcli status, or hexadecimal, as in the console."""
    text, number = str(value), 0
    if re.fullmatch(r"[1-9][0-9]*", text):
        number = int(text)
    elif re.fullmatch(r"0x[0-9a-fA-F]+|[0-9a-fA-F]{16}", text):
        number = int(text, 16)
    if not 0 < number < 1 << 64:
        raise ValueError(f"{value!r} is not a cluster ID: use the cluster_id of kvcli status")
    return number


def majority(reports: Mapping[str, int]) -> int:
    """Return the cluster of most addresses, or 0 if none of them has named one."""
    ids = [cluster for cluster in reports.values() if cluster]
    best = max(ids, key=ids.count, default=0)
    if ids and 2 * ids.count(best) <= len(ids):
        raise InvalidError(
            f"the addresses belong to different clusters ({reports}): "
            "remove the wrong ones, or pass cluster_id"
        )
    return best


def ask_over_grpc(sock: socket.socket, authorization: str | None, keyspace: bytes) -> int:
    """Return the cluster ID of a node of protocol 9, whose HTTP API lacks it, or else 0.

    The ID is the first field of the response to Admin.Topology, which every user may call.
    """
    fields = {":method": "POST", ":scheme": "http", ":path": "/kvd.v1.Admin/Topology"}
    fields |= {":authority": "kvd", "content-type": "application/grpc"}
    if authorization:
        fields["authorization"] = authorization
    headers = b"".join(b"\0" + _literal(name) + _literal(text) for name, text in fields.items())
    message = bytes([0x0A, len(keyspace), *keyspace, 0x10, 1])  # the fields keyspace and local
    sock.sendall(
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
        + _frame(_SETTINGS, 0, 0, b"")
        + _frame(_HEADERS, _END_HEADERS, 1, headers)
        + _frame(_DATA, _END_STREAM, 1, struct.pack(">BI", 0, len(message)) + message)
    )
    with sock.makefile("rb") as stream:
        for _ in range(_FRAMES_MAX):
            head = stream.read(9)
            if len(head) < 9 or (size := int.from_bytes(head[:3], "big")) > _FRAME_BYTES_MAX:
                break
            kind, flags, body = head[3], head[4], stream.read(size)
            if kind == _DATA:
                field = re.match(rb"\0.{4}\x08([\x80-\xff]{0,9}[\0-\x7f])", body, re.DOTALL)
                return sum((b & 127) << 7 * i for i, b in enumerate(field[1])) if field else 0
            if kind in (_RESET, _GO_AWAY) or (kind == _HEADERS and flags & _END_STREAM):
                break
    return 0


def _frame(kind: int, flags: int, stream: int, body: bytes) -> bytes:
    return struct.pack(">IBI", len(body) << 8 | kind, flags, stream) + body


def _literal(text: str) -> bytes:
    """Encode a string for HPACK (RFC 7541, section 5.2)."""
    data = text.encode()
    length, rest = [min(len(data), 127)], len(data) - 127
    while rest >= 128:
        length, rest = [*length, rest & 127 | 128], rest >> 7
    return bytes(length if rest < 0 else [*length, rest]) + data
