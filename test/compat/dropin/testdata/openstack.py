"""Uses etcd3gw and tooz as OpenStack's services do. The arguments are three members' addresses."""

import faulthandler
import os
import sys

import etcd3gw
from etcd3gw.client import Etcd3Client
from tooz import coordination

faulthandler.dump_traceback_later(120, exit=True)

a, b, _ = (Etcd3Client(*address.split(":"), api_path="/v3/") for address in sys.argv[1:])
assert len(a.members()) == 3
assert a.status()["version"].startswith("3.")

events, cancel = b.watch_prefix("/app/", start_revision=1)
assert a.create("/app/x", "1") and not b.create("/app/x", "2")
assert b.replace("/app/x", "1", "3") and not a.replace("/app/x", "1", "4")
lease = a.lease(60)
assert a.put("/app/y", "5", lease=lease)
assert [value for value, _ in b.get_prefix("/app/")] == [b"3", b"5"]
assert lease.keys() == [b"/app/y"] and lease.refresh() == 60 and lease.revoke()
seen = [next(events) for _ in range(4)]
assert [(e.get("type"), e["kv"].get("value")) for e in seen] == [
    (None, b"1"),
    (None, b"3"),
    (None, b"5"),
    ("DELETE", None),
], seen
cancel()

with a.lock("job"):
    assert not b.lock("job").acquire()
assert b.lock("job").acquire()

# Debian 12's tooz passes api_path to a factory function of etcd3gw 2.0 that lacks the parameter.
etcd3gw.client = Etcd3Client
first, second = (
    coordination.get_coordinator(f"etcd3+http://{address}?api_version=v3", name)
    for address, name in zip(sys.argv[1:], [b"first", b"second"])
)
first.start()
second.start()
first.create_group(b"workers").get()
first.join_group(b"workers", {"cores": 2}).get()
second.join_group(b"workers").get()
assert second.get_members(b"workers").get() == {b"first", b"second"}
assert second.get_member_capabilities(b"workers", b"first").get() == {"cores": 2}
lock = first.get_lock(b"volume")
assert lock.acquire() and not second.get_lock(b"volume").acquire(blocking=False)
first.heartbeat()
assert lock.release() and second.get_lock(b"volume").acquire(blocking=False)
first.leave_group(b"workers").get()
assert second.get_members(b"workers").get() == {b"second"}

os._exit(0)  # the watch's thread may still be reading
