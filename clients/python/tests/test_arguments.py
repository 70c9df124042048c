"""Wrong types and blanks are refused, and types that have worked still do."""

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
WRONG = {
    "key value prefix delimiter data start end if_value expect keys split_at keyspace": [5],
    "target certs token token_file raw function elements": [5],
    "key value prefix delimiter data keys name delta owner target priority": [None],
    "ttl wait timeout retention limit at priority owner lease split_at raw": ["5"],
    "delta if_version if_at_least if_at_most buckets after at priority lease": [1.5, "x", True],
    "reverse keys_only keep_ttl initial prev discover exist_ok progress": ["no", "false"],
    "ttl": [True],
    "no_ttl with_expiry batch if_exists": ["no", "false"],
    "resume retry_token idempotency_key commit_token scheme token target": [b"secret"],
}


def mistakes(call: Callable[..., Any]) -> Iterator[tuple[str, list[Any], dict[str, Any]]]:
    """Yield arguments for a call with the name of the one that is wrong."""
    signature = inspect.signature(call)
    named = [p for p in signature.parameters.values() if not str(p).startswith("*")]
    valid = {p.name: REQUIRED.get(p.name, "k") for p in named if p.default is p.empty}
    if call.__name__ == "get_pairs":
        valid["keys"] = ["k"]
    for name in {p.name for p in named}:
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


# The arguments that accept None or "", by the reason. A name may be qualified by its call.
ORDINARY_NONE = {
    "it requires that the key is absent": "expect",
    "the target's setting applies": "keyspace certs token token_file cluster_id",
    "there is no limit": "limit wait wait_lost.timeout",
    "a Keyspace reports its settings that way": "retention buckets",
    "the first attempt has none": "retry_token",
}
ORDINARY_EMPTY = {
    "stored data may be empty": "value if_value expect data",
    "a wider read changes nothing": "scan.keys count.keys estimate_size.keys watch.keys "
    "children.prefix",
    "it is an empty list": "split_at",
    "the first attempt has none": "retry_token",
}


def blanks(call: Callable[..., Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield arguments for a call, of which one is a blank that it must refuse."""
    named = [p for p in inspect.signature(call).parameters.values() if not str(p).startswith("*")]
    valid = {p.name: REQUIRED.get(p.name, "k") for p in named if p.default is p.empty}
    if call.__name__ == "get_pairs":
        valid["keys"] = ["k"]
    for blank, ordinary in ((None, ORDINARY_NONE), ("", ORDINARY_EMPTY)):
        listed = " ".join(ordinary.values()).split()
        for name in (p.name for p in named):
            if name not in listed and f"{call.__name__}.{name}" not in listed:
                yield f"{call.__name__}({name}={blank!r})", valid | {name: blank}


@pytest.mark.parametrize("client", CLIENTS)
def test_every_blank_is_refused(cluster: Cluster, client: str) -> None:
    async def program(db: Any) -> None:
        async def accepts(call: Callable[..., Any], arguments: dict[str, Any]) -> bool:
            try:
                outcome = call(**arguments)
                if inspect.isawaitable(outcome):
                    outcome = await outcome
                if hasattr(outcome, "__next__") or hasattr(outcome, "__anext__"):
                    await anext(outcome, None)
            except (TypeError, ValueError, kvd.InvalidError):
                return False
            return True

        async with db.group("blanks").join("a", ttl=3600) as member:
            handles = [await db.snapshot(), member, member.group, member.lease]
            for call in (type(db), *calls_of(db, *handles)):
                for what, arguments in blanks(call):
                    assert not await accepts(call, arguments), what
        for call in calls_of(await db.begin()):
            for what, arguments in blanks(call):
                tx = await db.begin()
                buffered = await accepts(getattr(tx, call.__name__), arguments)
                assert not (buffered and await accepts(tx.commit, {})), what

    run(client, program, cluster.target, timeout=PATIENCE)


def test_released_behavior(db: Any) -> None:
    version = db.put(array.array("b", b"n"), "1", ttl=Decimal(600), keep_ttl=0)
    db.put("n", "2", if_version=str(version))
    assert db.add("n", "3", if_at_least=Decimal(2)) == 5
    assert [p.value for p in db.scan(limit=2, reverse=0, keys_only=1)] == [b""]
    assert db.keyspace(db._keyspace.encode()).get_many({"n": 0}) == [b"5"]
    assert db.outcome(uuid.uuid4()) is None
    assert db.lock(b"bytes", ttl=600).release()
    assert db.transact(lambda _, key, ttl: (key, ttl), 1, ttl="own") == (1, "own")
    with db.watch(after=str(version), progress=1), pytest.raises(kvd.InvalidError):
        db.add("n", 1.5)
    with pytest.raises(ValueError, match="keys"):
        db.delete_range(None)
