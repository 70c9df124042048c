"""Runs one program, which is written for kvd.aio, on either client."""

import ast
import asyncio
import inspect
import textwrap
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import kvd
from kvd import aio

CLIENTS = ["threads", "asyncio"]

sleep = asyncio.sleep


def spawn(function: Callable[..., Any], *args: object) -> Any:
    return asyncio.ensure_future(function(*args))


async def result(job: Any) -> Any:
    return await job


def _spawn_thread(function: Callable[..., Any], *args: object) -> Any:
    pool = ThreadPoolExecutor(1)
    job = pool.submit(function, *args)
    pool.shutdown(wait=False)
    return job


_SYNCHRONOUS: dict[str, Any] = {
    "anext": next,
    "sleep": time.sleep,
    "spawn": _spawn_thread,
    "result": Future.result,
}


def run(
    client: str, program: Callable[..., Any], target: str, *args: object, **options: Any
) -> Any:
    """Return program(db, *args). For threads, the words async and await are removed from it."""

    async def main() -> Any:
        async with aio.Client(target, **options) as db:
            return await program(db, *args)

    if client == "asyncio":
        return asyncio.run(main())
    source = textwrap.dedent(inspect.getsource(program))
    tree = ast.parse(source.replace("async ", "").replace("await ", ""))
    ast.increment_lineno(tree, program.__code__.co_firstlineno - 1)
    names = program.__globals__ | dict(inspect.getclosurevars(program).nonlocals) | _SYNCHRONOUS
    exec(compile(tree, program.__code__.co_filename, "exec"), names)
    with kvd.Client(target, **options) as db:
        return names[program.__name__](db, *args)
