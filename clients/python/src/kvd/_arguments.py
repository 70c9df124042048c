"""Checks the arguments of public calls. No error quotes a value: it may be a secret.

The checks are wider than the annotations. Requests carry numbers as text, so values such
as "5" and Decimal(5) have always worked there.
"""

from __future__ import annotations

import functools
import inspect
import os
import re
import ssl
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path
from typing import Any, TypeVar, cast

from ._errors import InvalidError
from ._types import DATA_TYPES, Range, wrong_type

F = TypeVar("F", bound=Callable[..., Any])

_INTEGER = re.compile(r"[-+]?\d+(@.+)?")  # kvcli prints a timestamp as NUMBER@TIME


class InvalidTypeError(TypeError, InvalidError):
    """A wrong type that a node would refuse, so that programs may expect InvalidError."""


class ValueTypeError(TypeError, ValueError):
    """A wrong type for which programs may expect ValueError."""


class BlankError(InvalidTypeError, ValueError):
    """An argument that is given but None or empty, as after an unset variable."""


@dataclass(frozen=True)
class Kind:
    """The values that an argument may have, besides its default."""

    description: str
    accepts: Callable[[Any], object]
    error: type[TypeError] = TypeError

    def check(self, name: str, value: object) -> None:
        if not self.accepts(value):
            raise self.error(wrong_type(name, self.description, value))

    def or_none(self) -> Kind:
        return replace(self, accepts=lambda value: value is None or self.accepts(value))


def _is_data(value: Any) -> bool:
    if isinstance(value, str | bytes):
        return True
    try:
        memoryview(value).release()
    except TypeError:
        return False
    return True


def _is_text(value: Any) -> bool:
    """Accept what has a text of its own, such as a UUID."""
    if isinstance(value, bytes | bytearray):
        return False
    return type(value) is int or value.__class__.__str__ is not object.__str__


def _is_integer(value: Any) -> bool:
    return type(value) is int or _INTEGER.fullmatch(str(value)) is not None


def _is_iterable(value: Any) -> bool:
    return isinstance(value, Iterable) or hasattr(value, "__getitem__")


def _is_number(value: Any) -> bool:
    return hasattr(value, "__float__")


def _is_lease(value: Any) -> bool:
    if isinstance(value, int) or not value:
        return _is_integer(value)
    return hasattr(value, "id")


DATA = Kind(DATA_TYPES, _is_data)
DELIMITER = replace(DATA, error=ValueTypeError)
NAME = Kind("a str", _is_data)
TEXT = Kind("a str", _is_text, InvalidTypeError)
NAME_OR_TEXT = Kind("a str", lambda v: _is_data(v) or _is_text(v), ValueTypeError)
KEYS = Kind("a prefix of bytes or str, or a Range", lambda v: isinstance(v, Range) or _is_data(v))
KEYS_TO_DELETE = replace(KEYS, error=ValueTypeError)
KEY_LIST = Kind(
    "several keys, such as a list",
    lambda v: _is_iterable(v) and not isinstance(v, str | bytes | bytearray | memoryview),
)
INTEGER = Kind("an int", _is_integer, InvalidTypeError)
NUMERIC = replace(INTEGER, accepts=lambda v: _is_number(v) and (_is_integer(v) or v == 0))
DURATION = Kind(
    "seconds or a timedelta", lambda v: isinstance(v, timedelta) or _is_number(v), ValueTypeError
)
FLAG = Kind("a bool", lambda v: not v or v == 1, InvalidTypeError)  # "false" would count as true
PATH = Kind("a path", lambda v: isinstance(v, str | os.PathLike))
FUNCTION = Kind("callable", callable)

# An argument has the same kind in all calls, unless one says otherwise. Handles are recognized by
# their attributes, because their modules import this one.
_KINDS = {
    **dict.fromkeys(["key", "value", "prefix", "data", "if_value"], DATA),
    **dict.fromkeys(["name", "keyspace"], NAME),
    **dict.fromkeys(["delta", "if_at_least", "if_at_most", "if_version"], INTEGER),
    **dict.fromkeys(["at", "priority"], NUMERIC),
    **dict.fromkeys(["timeout", "wait", "retention"], DURATION),
    "ttl": replace(DURATION, accepts=lambda v: v is not True and DURATION.accepts(v)),
    **dict.fromkeys(["reverse", "keys_only", "keep_ttl", "initial", "prev"], FLAG),
    **dict.fromkeys(["discover", "exist_ok", "progress", "no_ttl", "with_expiry", "batch"], FLAG),
    **dict.fromkeys(["scheme", "retry_token", "idempotency_key", "commit_token"], TEXT),
    "after": Kind(
        "an int or a Snapshot",
        lambda v: hasattr(v, "_check_id") or _is_integer(v),
        InvalidTypeError,
    ).or_none(),
    "buckets": INTEGER.or_none(),
    "certs": Kind(
        "a path or an SSLContext", lambda v: isinstance(v, str | os.PathLike | ssl.SSLContext)
    ),
    "cluster_id": Kind(  # parse_id checks the value
        "an int or a str", lambda v: _is_text(v) or _is_number(v), ValueTypeError
    ),
    "delimiter": DELIMITER,
    "expect": DATA.or_none(),
    "function": FUNCTION,
    "if_exists": replace(FLAG, accepts=lambda v: isinstance(v, bool)),  # a blank is no "False"
    "keys": KEYS,
    "lease": Kind("a Lease or its ID", _is_lease, InvalidTypeError),
    "limit": Kind("an int", lambda v: hasattr(v, "__index__"), ValueTypeError),
    "owner": Kind(
        "a Lock, a Leadership or a token", lambda v: isinstance(v, int) or hasattr(v, "_claim")
    ),
    "resume": TEXT.or_none(),
    "split_at": KEY_LIST,
    "target": Kind(
        "a str or a list of them", lambda v: _is_iterable(v) and not isinstance(v, bytes)
    ),
    "token": Kind("a str", lambda v: isinstance(v, str | Path)),
    "token_file": PATH,
}
_NEVER_EMPTY = {"name", "keyspace", "scheme", "certs", "token", "token_file"}


def _check_blank(name: str, value: object, default: object, kind: Kind) -> None:
    """Refuse a blank. The default is an ellipsis if leaving the argument out drops a protection."""
    if value is None and default is ... and not kind.accepts(None):
        absent = ", or pass expect=None for a new key" if name in ("if_value", "if_version") else ""
        raise BlankError(f"{name} is None: give it a value, or leave it out{absent}")
    if isinstance(default, bool) and (value is None or value == ""):
        raise BlankError(f"{name} is None or empty: pass True or False, or leave it out")
    if name in _NEVER_EMPTY and isinstance(value, str | bytes) and not value:
        raise BlankError(f"{name} is empty: give it a value")


def checked(**kinds: Kind) -> Callable[[F], F]:
    """Make a method check its arguments. kinds overrides the usual kinds for their names."""

    def decorate(method: F) -> F:
        _, *parameters = inspect.signature(method).parameters.values()
        positional = [p.name for p in parameters if p.kind is p.POSITIONAL_OR_KEYWORD]
        defaults = {
            p.name: p.default for p in parameters if p.kind not in (p.VAR_POSITIONAL, p.VAR_KEYWORD)
        }
        own = {name: kinds.get(name) or _KINDS[name] for name in defaults}

        @functools.wraps(method)
        def call(self: object, /, *args: object, **kwargs: object) -> object:
            for name, value in (*kwargs.items(), *zip(positional, args, strict=False)):
                if name in own and value is not defaults[name]:
                    _check_blank(name, value, defaults[name], own[name])
                    own[name].check(name, value)
            return method(self, *args, **kwargs)

        return cast(F, call)

    return decorate
