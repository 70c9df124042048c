import json
from enum import Enum, IntEnum, IntFlag
from typing import Any, NamedTuple
from uuid import UUID

import pytest
from cluster import ROOT

from kvd.tuples import Element, Float32, Subspace, Versionstamp, pack, unpack

# The tests of Go's package check the same file. Its tuples are in ascending order.
LINES = (ROOT / "client/tuple/testdata/vectors.jsonl").read_text(encoding="utf-8").splitlines()


def element_of(value: Any) -> Element:
    match value:
        case list():
            return tuple(map(element_of, value))
        case {"bytes": text}:
            return bytes.fromhex(text)
        case {"int": text}:
            return int(text)
        case {"float32": text}:
            return Float32(text)
        case {"float64": text}:
            return float(text)
        case {"uuid": text}:
            return UUID(text)
        case {"versionstamp": text}:
            return Versionstamp.fromhex(text)
    assert value is None or isinstance(value, bool | str)
    return value


def test_shared_vectors() -> None:
    keys = []
    for vector in map(json.loads, LINES):
        elements, key = tuple(map(element_of, vector["tuple"])), bytes.fromhex(vector["key"])
        assert pack(elements) == key
        assert unpack(key) == elements
        assert pack(unpack(key)) == key
        keys.append(key)
    assert len(keys) > 40
    assert keys == sorted(set(keys))


@pytest.mark.parametrize("key", [b"\x02a", b"\x05\x14", b"\x16\x01", b"\x1d", b"\x21\0", b"\xfe"])
def test_damaged_keys(key: bytes) -> None:
    with pytest.raises(ValueError, match="the key"):
        unpack(key)


def test_subclasses_are_packed_as_their_bases() -> None:
    class Level(IntEnum):
        LOW = -300

    class Right(IntFlag):
        READ = 1
        WRITE = 4

    class Color(str, Enum):
        RED = "red"

    class Digest(bytes):
        pass

    class UserID(UUID):
        pass

    class Point(NamedTuple):
        x: float
        y: None

    named = (Level.LOW, Right.READ | Right.WRITE, Color.RED, Digest(b"\0"), UserID(int=7))
    assert pack(named) == pack((-300, 5, "red", b"\0", UUID(int=7)))
    assert pack((Point(0.5, None),)) == pack(((0.5, None),))


def test_subspace() -> None:
    users = Subspace("a", raw=b"app/")
    key = users.sub(7).pack(("x",))
    assert key in users.range()
    assert users.unpack(key) == (7, "x")
    with pytest.raises(ValueError, match="not in the subspace"):
        users.unpack(b"app/" + pack(("a\0",)))
