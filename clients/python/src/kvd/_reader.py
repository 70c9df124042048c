"""Reads outside of transactions."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator

from ._arguments import KEY_LIST, checked
from ._errors import KvdError, NotFoundError
from ._request import Request, fits_path, path
from ._rows import Rows
from ._transport import Transport
from ._types import (
    Data,
    Entry,
    Json,
    Pair,
    Range,
    Version,
    bytes_of,
    pair_of,
    range_fields,
    to_bytes,
    to_range,
)

_FIRST_PAGE_ROWS = 100  # without a limit, the caller may stop after a few rows
_PAGE_ROWS_MAX = 1000


class Reader:
    """The reads of one keyspace, at a timestamp or else of the newest state."""

    def __init__(self, transport: Transport, keyspace: str, at: int | None = None) -> None:
        self._origin = transport
        self._keyspace = keyspace
        self._at = at

    @property
    def _transport(self) -> Transport:
        return self._origin

    @checked()
    def get(self, key: Data) -> bytes | None:
        """Return the value of a key, or None if it does not exist."""
        pair = self.get_pair(key)
        return None if pair is None else pair.value

    @checked()
    def get_pair(self, key: Data, *, with_expiry: bool = False) -> Pair | None:
        """Return a key with its value and version, or None if it does not exist.

        with_expiry sets Pair.expires_at.
        """
        key = to_bytes(key)
        if with_expiry or not fits_path(key):  # unlike a placeholder, this works with any node
            return self._read([key], with_expiry)[0]
        request = Request("GET", path(self._keyspace, "keys", key), {"at": self._at})
        try:
            response = self._transport.send(request)
        except KvdError as error:
            if error.kind == "key_not_found":
                return None
            raise
        if not response.etag:  # a proxy has removed it
            return self._read([key])[0]
        return Pair(key, response.body, int(response.etag.strip('W/"')))

    def _read(self, keys: list[bytes], with_expiry: bool = False) -> list[Pair | None]:
        fields: Json = {"keys": [{"key": key} for key in keys], "at": self._at}
        fields["with_expiry"] = with_expiry or None
        pairs = self._page("POST", path(self._keyspace, "read"), fields)["pairs"]
        return [pair if pair.version else None for pair in map(pair_of, pairs)]

    @checked(keys=KEY_LIST)
    def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        """Return the values of several keys, which are read at one timestamp."""
        return [None if pair is None else pair.value for pair in self._read(key_list(keys))]

    @checked(keys=KEY_LIST)
    def get_pairs(self, keys: Iterable[Data], *, with_expiry: bool = False) -> list[Pair | None]:
        """Like get_pair, for several keys that are read at one timestamp."""
        return self._read(key_list(keys), with_expiry)

    @checked()
    def scan(
        self,
        keys: Data | Range = b"",
        *,
        limit: int | None = None,
        reverse: bool = False,
        keys_only: bool = False,
        with_expiry: bool = False,
    ) -> Iterator[Pair]:
        """Iterate over a prefix or a range in key order. All pages are read at one timestamp."""
        rows = self._scan(to_range(keys), limit, reverse, keys_only, with_expiry)
        return Rows(rows, limit)

    def _scan(
        self, keys: Range, page: int | None, reverse: bool, keys_only: bool, expiry: bool = False
    ) -> Iterator[Pair]:
        if keys.empty:
            return iter(())
        fields = range_fields(keys) | {"reverse": reverse, "keys_only": keys_only}
        fields["with_expiry"] = expiry or None
        return map(pair_of, self._rows("POST", ["scan"], fields, "pairs", page))

    @checked()
    def count(self, keys: Data | Range = b"") -> int:
        """Return the number of keys in a prefix or a range."""
        if (keys := to_range(keys)).empty:
            return 0
        fields = range_fields(keys) | {"at": self._at}
        return int(self._page("GET", path(self._keyspace, "count"), fields)["count"])

    @checked()
    def children(
        self,
        prefix: Data = b"",
        delimiter: Data = b"/",
        *,
        limit: int | None = None,
        reverse: bool = False,
        keys_only: bool = False,
    ) -> Iterator[Entry]:
        """Iterate over one level of a hierarchy of keys, without reading what lies below it."""
        if not delimiter:
            raise ValueError("the delimiter must not be empty: use scan to list all keys")
        fields: Json = {"prefix": to_bytes(prefix), "delimiter": to_bytes(delimiter)}
        fields |= {"reverse": reverse, "keys_only": keys_only}
        rows = self._rows("GET", ["list"], fields, "entries", limit)
        return Rows((Entry(*pair_of(row), row["is_prefix"]) for row in rows), limit)

    @checked()
    def history(self, key: Data, *, limit: int | None = None) -> Iterator[Version]:
        """Iterate over the retained writes of a key, newest first."""
        rows = self._rows("GET", ["history", to_bytes(key)], {}, "versions", limit)
        versions = (
            Version(int(row["version"]), None if row["deleted"] else bytes_of(row, "value"))
            for row in rows
        )
        return Rows(versions, limit)

    def _rows(
        self, method: str, segments: list[Data], fields: Json, name: str, first: int | None
    ) -> Iterator[Json]:
        """Yield the rows of all pages. first is the number of rows that are probably needed."""
        fields = fields | {"at": self._at, "limit": min(first or _FIRST_PAGE_ROWS, _PAGE_ROWS_MAX)}
        while True:
            page = self._page(method, path(self._keyspace, *segments), fields)
            yield from page[name]
            if "next_page_token" not in page:
                return
            fields |= {"page_token": page["next_page_token"], "limit": _PAGE_ROWS_MAX}

    def _page(self, method: str, path: str, fields: Json) -> Json:
        return self._transport.call(method, path, **fields)


class Snapshot(Reader):
    """The state of the whole cluster at one timestamp. It is readable for the retention period.

    Once its keyspace is dropped, reads raise NotFoundError, even if the name is used again.
    """

    def __init__(self, transport: Transport, keyspace: str, timestamp: int) -> None:
        super().__init__(transport, keyspace, timestamp)
        self.timestamp = timestamp
        self._ids: dict[str, int] = {}  # shared with the snapshots that keyspace returns

    @checked()
    def keyspace(self, name: str) -> Snapshot:
        """Return the same snapshot for another keyspace."""
        other = Snapshot(self._transport, name, self.timestamp)
        other._ids = self._ids
        if name not in self._ids:
            with contextlib.suppress(KvdError):  # the first read reports it
                other._check_id()
        return other

    @checked()
    def get_pair(self, key: Data, *, with_expiry: bool = False) -> Pair | None:
        """Return a key with its value and version, or None if it does not exist."""
        return self._read([to_bytes(key)], with_expiry)[0]

    def _check_id(self) -> None:
        pin(self._ids, self._transport.call("POST", path(self._keyspace, "read")))

    def _page(self, method: str, path: str, fields: Json) -> Json:
        page = super()._page(method, path, fields)
        if "keyspaces" in page:
            pin(self._ids, page)
        else:  # a history does not say which keyspace it is from
            self._check_id()
        return page


def pin(ids: dict[str, int], response: Json) -> None:
    """Record the IDs of the keyspaces that a response was read from. They must not change."""
    for keyspace in response["keyspaces"]:
        name = keyspace["name"]
        if ids.setdefault(name, keyspace["id"]) != keyspace["id"]:
            raise NotFoundError(f"keyspace {name!r} was dropped after it was first read")


def key_list(keys: Iterable[Data], name: str = "keys") -> list[bytes]:
    return [to_bytes(key, f"each of {name}") for key in keys]
