"""An order service on aiohttp. Any number of servers and workers may run, and die at any time.

    kvcli put stock/tea 100
    python orders.py serve 127.0.0.1:7411 &
    python orders.py work 127.0.0.1:7411 &
    curl -N 127.0.0.1:8080/events &
    curl 127.0.0.1:8080/orders -H 'Idempotency-Key: first' -d '{"item": "tea", "count": 2}'

The keys are stock/ITEM, shipped/ITEM, orders/ID, and queue/ID for each order that is not shipped.
"""

import argparse
import asyncio
import contextlib
import json
import logging
import re
from collections.abc import AsyncIterator

from aiohttp import web

import kvd
from kvd import aio

DB = web.AppKey("db", aio.Client)
NAME = re.compile(r"[\w-]{1,64}")
TRANSIENT = (kvd.UnavailableError, kvd.AmbiguousError, kvd.ConflictError, kvd.LeaseLostError)


async def place(tx: aio.Transaction, key: str, item: str, count: int) -> bytes:
    """Store an order under its idempotency key, or return the one that is already there."""
    if stored := await tx.get(f"orders/{key}"):
        return stored
    order = json.dumps({"id": key, "item": item, "count": count, "state": "placed"}).encode()
    tx.add(f"stock/{item}", -count, if_at_least=count)  # not a read, so orders do not conflict
    tx.put(f"orders/{key}", order)
    tx.put(f"queue/{key}", order)
    return order


async def post_order(request: web.Request) -> web.Response:
    db, key, body = request.app[DB], request.headers.get("Idempotency-Key", ""), None
    with contextlib.suppress(ValueError):
        body = json.loads(await request.read())
    match body:
        case {"item": str(item), "count": count} if type(count) is int and 0 < count <= 1000:
            if not (NAME.fullmatch(key) and NAME.fullmatch(item)):
                raise web.HTTPBadRequest(text="Idempotency-Key and item must be short words")
        case _:
            raise web.HTTPBadRequest(text="send JSON with an item, and a count from 1 to 1000")
    try:
        try:
            stored: bytes | None = await db.transact(place, key, item, count)
        except kvd.ExpectationError:  # a duplicate of this request may have taken the last items
            stored = await db.get(f"orders/{key}")
    except TRANSIENT as error:
        raise web.HTTPServiceUnavailable(text="repeat the request with the same key") from error
    if stored is None:
        raise web.HTTPConflict(text="out of stock")
    order = json.loads(stored)
    if (order["item"], order["count"]) != (item, count):
        raise web.HTTPUnprocessableEntity(text="the key belongs to another order: use a new one")
    return web.json_response(order)


async def get_events(request: web.Request) -> web.StreamResponse:
    """Stream the changes to orders as server-sent events, which resume at any server."""
    resume = request.headers.get("Last-Event-ID") or ...  # a new stream starts now
    try:
        watch = await request.app[DB].watch("orders/", resume=resume, progress=True)
    except (kvd.InvalidError, kvd.TooOldError) as error:
        raise web.HTTPGone(text="cannot resume: start again without Last-Event-ID") from error
    response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
    async with watch:
        with contextlib.suppress(ConnectionError):
            await response.prepare(request)
            async for changes in watch:
                data = b"".join(b"data: %s\n" % e.value for e in changes.events if e.value)
                await response.write(b"%sid: %s\n\n" % (data, changes.resume_token.encode()))
    return response


def application(target: str) -> web.Application:
    async def database(app: web.Application) -> AsyncIterator[None]:
        async with aio.Client(target) as app[DB]:
            yield

    app = web.Application()
    app.cleanup_ctx.append(database)
    app.add_routes([web.post("/orders", post_order), web.get("/events", get_events)])
    return app


async def ship(tx: aio.Transaction, job: bytes) -> None:
    """Finish a job. Reading it makes that happen once, even if the worker has lost its lock."""
    if stored := await tx.get(job):
        order = json.loads(stored)
        tx.delete(job)
        tx.add(f"shipped/{order['item']}", order["count"])
        tx.put(f"orders/{order['id']}", json.dumps(order | {"state": "shipped"}))


async def work(target: str, seconds: float) -> None:
    # Progress wakes the worker every second, so it also finds the jobs of workers that have died.
    async with aio.Client(target) as db, db.watch("queue/", progress=True) as watch:
        async for _ in watch:
            try:
                async for job in db.scan("queue/", limit=100):
                    await attempt(db, job.key, seconds)
            except TRANSIENT as error:
                logging.warning("the remaining jobs stay in the queue: %s", error)


async def attempt(db: aio.Client, job: bytes, seconds: float) -> None:
    if lock := await db.try_lock(job.decode().replace("/", "-"), ttl=3):
        async with lock:
            if await db.get(job):
                print("packing", job.decode(), flush=True)
                await asyncio.sleep(seconds)  # work outside of kvd is repeated after a crash
                await db.transact(ship, job)


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("role", choices=["serve", "work"])
    parser.add_argument("target", help="kvd's connection string")
    parser.add_argument("--port", type=int, default=8080)
    parser.add_argument("--seconds", type=float, default=0.01, help="the time to pack an order")
    args = parser.parse_args()
    if args.role == "serve":
        web.run_app(application(args.target), host="127.0.0.1", port=args.port, shutdown_timeout=1)
    else:
        asyncio.run(work(args.target, args.seconds))
