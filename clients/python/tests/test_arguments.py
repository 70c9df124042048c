"""A wrong type gets an error that names the argument, and types that have worked still do."""

import array
import inspect
import uuid
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any

import pytest
from both import CLIENTS, run
from cluster import PATIENCE, Cluster

import kvd
from kvd import tuples

# Valid values for the arguments that have no default.
REQUIRED = {"ttl": 60, "priority": 1, "owner": 1, "function": print, "elements": ()}
TRUTH_VALUES = {"discover", "exist_ok", "progress"}
WRONG = {
    "key value prefix delimiter data start end if_value expect keys split_at keyspace": [5],
    "target certs token token_file raw function elements": [5],
    "key value prefix delimiter data keys name delta owner target priority": [None],
    "ttl wait timeout retention limit at priority owner lease split_at raw": ["5"],
    "delta if_version if_at_least if_at_most buckets after at priority lease": [1.5, "x", True],
    "reverse keys_only keep_ttl initial prev": ["no"],
    "resume retry_token idempotency_key commit_token scheme token target": [b"secret"],
}


def mistakes(call: Callable[..., Any]) -> Iterator[tuple[str, list[Any], dict[str, Any]]]:
    """Yield arguments for a call with the name of the one that is wrong."""
    signature = inspect.signature(call)
    named = [p for p in signature.parameters.values() if not str(p).startswith("*")]
    valid = {p.name: REQUIRED.get(p.name, "k") for p in named if p.default is p.empty}
    for name in {p.name for p in named} - TRUTH_VALUES:
        wrong: list[Any] = [values for names, values in WRONG.items() if name in names.split()]
        for value in (object(), [1.5], *(value for values in wrong for value in values)):
            bound = signature.bind(**valid | {name: value})
            yield name, list(bound.args), bound.kwargs


def calls_of(*objects: object) -> list[Any]:
    members = (getattr(x, name) for x in objects for name in dir(x) if name[0] != "_")
    return list(filter(callable, members))


@pytest.mark.parametrize("client", CLIENTS)
def test_every_call(cluster: Cluster, client: str) -> None:
    async def program(db: Any) -> None:
        async def complete(outcome: Any) -> None:
            if inspect.isawaitable(outcome):
                await outcome

        async with db.group("arguments").join("a", ttl=3600) as member:
            handles = [await db.snapshot(), await db.begin(), member, member.group, member.lease]
            values = [kvd.Range, tuples.Subspace, tuples.pack]
            for call in (type(db), *values, *calls_of(db, *handles, kvd.Range, tuples.Subspace())):
                for name, args, kwargs in mistakes(call):
                    with pytest.raises(TypeError, match=rf"\b{name} must be") as caught:
                        await complete(call(*args, **kwargs))
                    assert "secret" not in str(caught.value)

    run(client, program, cluster.target, timeout=PATIENCE)


def test_released_behavior(db: Any) -> None:
    version = db.put(array.array("b", b"n"), "1", ttl=Decimal(600), keep_ttl=0)
    db.put("n", "2", if_version=str(version))
    assert db.add("n", "3", if_at_least=Decimal(2)) == 5
    assert [p.value for p in db.scan(limit=2, reverse=None, keys_only="true")] == [b""]
    assert db.keyspace(db._keyspace.encode()).get_many({"n": 0}) == [b"5"]
    assert db.outcome(uuid.uuid4()) is None
    assert db.lock(b"bytes", ttl=600).release()
    assert db.transact(lambda _, key, ttl: (key, ttl), 1, ttl="own") == (1, "own")
    with db.watch(after=str(version), progress="yes"), pytest.raises(kvd.InvalidError):
        db.add("n", 1.5)
    with pytest.raises(ValueError, match="keys"):
        db.delete_range(None)
