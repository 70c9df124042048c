"""The asyncio client, which needs the extra kvd[aio].

Each class has the calls of its namesake in the package kvd, which documents them and has the errors
and value types. Calls that wait are awaited, and iterators and with statements are asynchronous.

Any call may be cancelled. That leaves no lock, lease, candidacy or connection behind, and a release
that has begun is completed. A cancelled write may still be applied: see kvd.record_writes.
"""

from ._client import Client, Snapshot, Transaction
from ._handles import Group, Leadership, Lease, Lock, Membership, Watch

__all__ = [
    "Client",
    "Group",
    "Leadership",
    "Lease",
    "Lock",
    "Membership",
    "Snapshot",
    "Transaction",
    "Watch",
]
