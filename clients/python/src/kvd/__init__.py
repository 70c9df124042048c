"""Client for kvd, a distributed transactional key-value database.

Start with Client. Keys and values are bytes, and a str stands for its UTF-8 encoding. Durations
are seconds or timedeltas. Versions and timestamps are integers. kvd.aio has the asyncio client.
"""

from . import tuples
from ._client import Client
from ._coordination import Group, Leadership, Lease, Lock, Membership
from ._errors import (
    AmbiguousError,
    ClusterChangedError,
    ConflictError,
    DeniedError,
    ExpectationError,
    FencedError,
    InvalidError,
    KvdError,
    LeaseLostError,
    NotFoundError,
    TooOldError,
    UnavailableError,
)
from ._reader import Snapshot
from ._transaction import Appended, Transaction
from ._transport import record_writes
from ._types import ABSENT, Changes, Entry, Event, Keyspace, Member, Pair, Range, Size, Version
from ._watch import Watch

__all__ = [
    "ABSENT",
    "AmbiguousError",
    "Appended",
    "Changes",
    "Client",
    "ClusterChangedError",
    "ConflictError",
    "DeniedError",
    "Entry",
    "Event",
    "ExpectationError",
    "FencedError",
    "Group",
    "InvalidError",
    "Keyspace",
    "KvdError",
    "Leadership",
    "Lease",
    "LeaseLostError",
    "Lock",
    "Member",
    "Membership",
    "NotFoundError",
    "Pair",
    "Range",
    "Size",
    "Snapshot",
    "TooOldError",
    "Transaction",
    "UnavailableError",
    "Version",
    "Watch",
    "record_writes",
    "tuples",
]
