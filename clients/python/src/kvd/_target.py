"""Connection strings, as in docs/build/connecting.md. No error quotes one: it may hold a secret."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import parse_qs, unquote

from ._identity import parse_id
from ._types import wrong_type

_FORMS = "target must be HOST:PORT,... or kvd://HOST:PORT,.../KEYSPACE?OPTION=VALUE&..."
_TOKEN = re.compile(r"kvd_[0-9a-f]{64}")
_ADDRESS = re.compile(r"(\[[^][/?\s]+\]|[^][:/?\s]+):\d+")
_BARE_IPV6 = re.compile(r"^\s*([0-9a-fA-F]*:[0-9a-fA-F]*:[\w:.%-]*)(:\d+)\s*$")
_BAD_ESCAPE = re.compile(r"%(?![0-9a-fA-F]{2})")


@dataclass(frozen=True)
class Target:
    addresses: list[str]
    keyspace: str
    certs: str | None = None
    token_file: str | None = None
    tls: str | None = None  # "system", if it is set
    cluster_id: int | None = None


def target_of(target: str | Sequence[str]) -> Target:
    """Like parse, but also accept a list, and IPv6 addresses without brackets."""
    if isinstance(target, str) and target.startswith("kvd://"):
        return parse(target)
    addresses = target.split(",") if isinstance(target, str) else list(target)
    for address in addresses:
        if not isinstance(address, str):
            raise TypeError(wrong_type("each address of target", "a str", address))
    return parse(",".join(_BARE_IPV6.sub(r"[\1]\2", address) for address in addresses))


def parse(text: str) -> Target:
    slash = keyspace = query = ""
    if text.startswith("kvd://"):
        text, _, query = text.removeprefix("kvd://").partition("?")
        text, slash, keyspace = text.partition("/")
    if _TOKEN.search(f"{text}?{query}"):  # a keyspace may have such a name
        raise ValueError("the target contains a token: put it in a file, and use token_file")
    if re.search("[@=&]", text + keyspace) or "/" in keyspace:
        raise ValueError(f"{_FORMS}, without a user or a password")
    addresses = [address.strip() for address in text.split(",")]
    for number, address in enumerate(addresses, 1):
        if not _ADDRESS.fullmatch(address):
            raise ValueError(f"{_FORMS}, but address {number} is malformed")
    if _BAD_ESCAPE.search(f"{keyspace}?{query}") or ";" in query:
        raise ValueError("the target is not encoded properly: write % as %25, and ; as %3B")
    if slash and not unquote(keyspace).strip():
        raise ValueError("the target's keyspace is empty: name it, or omit the slash")

    options = parse_qs(query, keep_blank_values=True, errors="surrogateescape")
    tls = _once(options, "tls")
    certs, token_file, cluster = (_once(options, n) for n in ("certs", "token_file", "cluster_id"))
    if options:
        raise ValueError(
            "the target has an unknown option: use certs, token_file, cluster_id or tls"
        )
    if tls not in (None, "off", "system") or (tls and certs):
        raise ValueError("the target's option tls must be system or off, and excludes certs")
    return Target(
        addresses,
        unquote(keyspace) or "default",
        certs,
        token_file,
        tls if tls == "system" else None,
        _cluster_id(cluster),
    )


def _once(options: dict[str, list[str]], name: str) -> str | None:
    values = options.pop(name, [])
    if len(values) > 1 or not all(value.strip() for value in values):
        raise ValueError(f"the target's option {name} is empty or repeated: give it one value")
    return values[0] if values else None


def _cluster_id(text: str | None) -> int | None:
    with contextlib.suppress(ValueError):  # its message quotes the text
        return None if text is None else parse_id(text)
    raise ValueError("the target's cluster_id is malformed: use the cluster_id of kvcli status")
