"""Cluster IDs, which tell whether an address leads to the intended cluster."""

from __future__ import annotations

import re
from collections.abc import Mapping

from ._errors import InvalidError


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
