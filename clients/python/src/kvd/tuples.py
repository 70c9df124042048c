"""Composite keys that sort element by element, so that ("user", 9) comes before ("user", 10).

The encoding is that of kvd's Go package client/tuple, and of FoundationDB's tuple layer. Elements
of different types sort in this order: None, bytes, str, tuple, int, Float32, float, bool, UUID and
Versionstamp.
"""

from __future__ import annotations

import re
import struct
from dataclasses import dataclass
from typing import Any, TypeAlias
from uuid import UUID

from ._types import Range, copy_buffer, wrong_type

__all__ = ["Element", "Float32", "Subspace", "Versionstamp", "pack", "unpack"]


class Float32(float):
    """A float that is encoded in 32 bits."""


class Versionstamp(bytes):
    """A FoundationDB versionstamp of 12 bytes, such as the end of an appended key."""


Element: TypeAlias = "bytes | str | tuple[Element, ...] | int | float | bool | UUID | None"

# An integer of n bytes has the code _ZERO + n, or _ZERO - n if it is negative. From _LONG bytes on,
# a length byte follows the code.
_NIL, _BYTES, _STRING, _NESTED, _ZERO, _LONG = 0x00, 0x01, 0x02, 0x05, 0x14, 9
_FLOAT32, _FLOAT64, _FALSE, _TRUE, _UUID, _VERSIONSTAMP = 0x20, 0x21, 0x26, 0x27, 0x30, 0x33
_ESCAPED_ZERO = b"\x00\xff"
_TERMINATOR = re.compile(rb"\x00(?!\xff)")


def pack(elements: tuple[Element, ...]) -> bytes:
    """Encode a tuple as a key."""
    if not isinstance(elements, tuple):
        raise TypeError(wrong_type("elements", "a tuple", elements))
    return b"".join(map(_encode, elements))


def _encode(element: Element) -> bytes:
    match element:
        case None:
            return bytes([_NIL])
        case bool():
            return bytes([_TRUE if element else _FALSE])
        case Versionstamp():
            if len(element) != 12:
                raise ValueError(f"a versionstamp has 12 bytes, not {len(element)}")
            return bytes([_VERSIONSTAMP]) + element
        case bytes():
            return bytes([_BYTES]) + element.replace(b"\0", _ESCAPED_ZERO) + b"\0"
        case str():  # Go's strings need not be UTF-8
            return bytes([_STRING]) + _encode(element.encode(errors="surrogateescape"))[1:]
        case tuple():
            inner = (_ESCAPED_ZERO if e is None else _encode(e) for e in element)
            return bytes([_NESTED]) + b"".join(inner) + b"\0"
        case int():
            return _encode_integer(element)
        case float():
            code, form = (_FLOAT32, ">f") if isinstance(element, Float32) else (_FLOAT64, ">d")
            raw = struct.pack(form, element)
            return bytes([code]) + (_invert(raw) if raw[0] & 0x80 else _flip_sign(raw))
        case UUID():
            return bytes([_UUID]) + element.bytes
    raise TypeError(f"elements: a tuple cannot contain {type(element).__name__}")


def _encode_integer(number: int) -> bytes:
    size = (number.bit_length() + 7) // 8
    if size > 255:
        raise ValueError(f"an integer has {size} bytes, the limit is 255")
    body = (bytes([size]) if size >= _LONG else b"") + abs(number).to_bytes(size, "big")
    if number < 0:
        return bytes([_ZERO - min(size, _LONG)]) + _invert(body)
    return bytes([_ZERO + min(size, _LONG)]) + body


def _invert(data: bytes) -> bytes:
    return bytes(byte ^ 0xFF for byte in data)


def _flip_sign(data: bytes) -> bytes:
    return bytes([data[0] ^ 0x80]) + data[1:]


def unpack(key: bytes) -> tuple[Any, ...]:
    """Decode a key that pack has produced. Raise ValueError for any other key."""
    decoder = _Decoder(copy_buffer(key or b"", "key"))
    levels: list[list[Element]] = [[]]  # the tuples that have not ended yet
    while decoder.rest:
        code = decoder.take(1)[0]
        if code == _NESTED:
            levels.append([])
        elif code == _NIL and len(levels) > 1 and not decoder.skip(b"\xff"):
            ended = levels.pop()
            levels[-1].append(tuple(ended))
        else:
            levels[-1].append(decoder.element(code))
    if len(levels) > 1:
        raise ValueError("the key ends within a nested tuple")
    return tuple(levels[0])


@dataclass
class _Decoder:
    rest: bytes

    def take(self, size: int, inverted: bool = False) -> bytes:
        if size > len(self.rest):
            raise ValueError("the key ends within an element of a tuple")
        data, self.rest = self.rest[:size], self.rest[size:]
        return _invert(data) if inverted else data

    def skip(self, prefix: bytes) -> bool:
        return self.rest.startswith(prefix) and bool(self.take(len(prefix)))

    def element(self, code: int) -> Element:
        if code == _NIL:
            return None
        if code in (_BYTES, _STRING):
            end = _TERMINATOR.search(self.rest)
            data = self.take(end.end() if end else len(self.rest) + 1)[:-1]
            data = data.replace(_ESCAPED_ZERO, b"\0")
            return data if code == _BYTES else data.decode(errors="surrogateescape")
        if code in (_FLOAT32, _FLOAT64):
            raw = self.take(4 if code == _FLOAT32 else 8)
            raw = _flip_sign(raw) if raw[0] & 0x80 else _invert(raw)
            if code == _FLOAT32:
                return Float32(struct.unpack(">f", raw)[0])
            return float(struct.unpack(">d", raw)[0])
        if code in (_FALSE, _TRUE):
            return code == _TRUE
        if code == _UUID:
            return UUID(bytes=self.take(16))
        if code == _VERSIONSTAMP:
            return Versionstamp(self.take(12))
        if (size := abs(code - _ZERO)) > _LONG:
            raise ValueError(f"the key is not a tuple: it has the unknown type {code:#04x}")
        negative = code < _ZERO
        if size == _LONG:
            size = self.take(1, negative)[0]
        magnitude = int.from_bytes(self.take(size, negative), "big")
        return -magnitude if negative else magnitude


class Subspace:
    """The tuples that begin with the same elements, such as the rows of a table.

    raw is a prefix of bytes that precedes the elements, such as the prefix of a user's grant.
    """

    def __init__(self, *elements: Element, raw: bytes = b"") -> None:
        self.prefix = copy_buffer(raw, "raw") + pack(elements)

    def sub(self, *elements: Element) -> Subspace:
        """Return the subspace of the tuples that continue with the given elements."""
        return Subspace(*elements, raw=self.prefix)

    def pack(self, elements: tuple[Element, ...]) -> bytes:
        """Encode a tuple as a key in the subspace."""
        return self.prefix + pack(elements)

    def unpack(self, key: bytes) -> tuple[Any, ...]:
        """Decode a key of the subspace. Raise ValueError for any other key."""
        key = copy_buffer(key, "key")
        if key != self.prefix and key not in self.range():
            raise ValueError(f"the key {key[:64]!r} is not in the subspace {self.prefix[:64]!r}")
        return unpack(key[len(self.prefix) :])

    def range(self) -> Range:
        """Return the range of all tuples in the subspace, except for the empty one."""
        start = self.prefix + b"\x00" if self.prefix else b""  # a deletion refuses an empty start
        return Range(start, self.prefix + b"\xff")
