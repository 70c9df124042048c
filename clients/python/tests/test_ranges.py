from typing import Any

import pytest
from both import CLIENTS, run
from cluster import PATIENCE, Cluster, put_all

import kvd


@pytest.mark.parametrize("kind", CLIENTS)
def test_tenant(kind: Any, cluster: Cluster, db: kvd.Client) -> None:
    db.transact(put_all, [b"a/\xff%04d" % i for i in range(9000)] + [b"a", b"a0"], "v")

    async def program(db: Any) -> None:
        assert await db.estimate_size("a/") == kvd.Size(9000, 9000 * 8, False)
        assert await db.estimate_size(kvd.Range("b", "a")) == kvd.Size(0, 0, False)
        for blank in ("", kvd.Range(), kvd.Range("a", "")):
            with pytest.raises(ValueError, match="Range"):
                await db.delete_in_batches(blank)
        assert await db.delete_in_batches("a/") == 9000
        assert await db.delete_in_batches("a/") == 0
        assert await db.delete_in_batches(kvd.Range.all()) == 2

    run(kind, program, target=cluster.target, keyspace=db._keyspace, timeout=PATIENCE)
