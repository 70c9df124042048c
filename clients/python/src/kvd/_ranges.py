"""Measures and deletes ranges without transferring their keys."""

from __future__ import annotations

from ._arguments import BlankError
from ._request import path
from ._transport import Transport
from ._types import Data, Json, Range, Size, bytes_of, range_fields, to_range


def estimate_size(transport: Transport, keyspace: str, keys: Data | Range) -> Size:
    if (keys := to_range(keys)).empty:
        return Size(0, 0, False)
    size = transport.call("GET", path(keyspace, "size"), **range_fields(keys))
    return Size(int(size["keys"]), int(size["bytes"]), size["sampled"])


def delete_in_batches(transport: Transport, keyspace: str, keys: Data | Range) -> int:
    keys = range_to_delete(keys)
    if keys.empty:
        return 0
    deleted, fields = 0, deletion_fields(keys)
    while True:
        batch = transport.write(path(keyspace, "delete-batch"), fields)
        deleted += int(batch["deleted"])
        if "next_start" not in batch and "next_start_base64" not in batch:
            return deleted
        start = bytes_of(batch, "next_start")
        fields = {"start": start, "end": keys.end, "keyspace_id": batch["keyspace_id"]}


def range_to_delete(keys: Data | Range) -> Range:
    """Return the range of an argument, unless an unset variable may have widened it."""
    keys = to_range(keys)
    if keys._blank:
        raise BlankError(
            "the range to delete has no bounds, or its prefix or a bound is empty or None: "
            "leave out the bound of an open side, or pass kvd.Range.all() for every key"
        )
    return keys


def deletion_fields(keys: Range) -> Json:
    """Return the fields for a range to delete, in which the API refuses an empty bound."""
    if not keys.start and keys.end is None:
        return {"all": True}
    return {"start": keys.start or None, "end": keys.end}
