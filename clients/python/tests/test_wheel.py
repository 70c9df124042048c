"""Builds the wheel, and runs the example service and the pytest fixtures from it."""

import asyncio
import contextlib
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import aiohttp
import pytest
from cluster import BINARIES, ENVIRONMENT, PATIENCE, ROOT, Cluster, free_addresses

import kvd


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory outside of the checkout, with the installed wheel and the example."""
    home = tmp_path_factory.mktemp("wheel")
    source, site = home / "source", home / "site"
    shutil.copytree(ROOT / "clients/python", source, ignore=shutil.ignore_patterns(".*", "build"))
    pip = [sys.executable, "-m", "pip"]
    offline = ["-q", "--no-index", "--no-build-isolation", "--no-deps"]
    subprocess.run([*pip, "wheel", *offline, "-w", home, source], check=True)
    subprocess.run([*pip, "install", *offline, "--target", site, *home.glob("*.whl")], check=True)
    shutil.copy(source / "examples/orders.py", site)
    return site


def python(site: Path, *args: str) -> str:
    env = ENVIRONMENT | {"KVD_CONFIG": "missing.toml"}  # which the fixture must not pass on
    done = subprocess.run([sys.executable, "-E", *args], cwd=site, env=env, capture_output=True)
    return (done.stdout + done.stderr).decode()


def test_dependencies(site: Path) -> None:
    (metadata,) = site.glob("kvd-*.dist-info/METADATA")
    required = re.findall(r"^Requires-Dist: (\w+)[^;\n]*$", metadata.read_text(), re.MULTILINE)
    assert required == ["httptools"]
    assert "pip install httptools" in python(site, "-Sc", "import kvd")  # -S hides other packages
    program = "import sys, kvd; print(kvd.__file__); sys.modules['greenlet'] = None; import kvd.aio"
    printed = python(site, "-c", program)
    assert printed.startswith(str(site))
    assert "pip install greenlet" in printed


def test_fixtures(site: Path) -> None:
    (site / "test_user.py").write_text(
        "import os, pytest\n"
        "def test_one(kvd_client): assert kvd_client.add('n') == 1\n"
        "test_two = test_one\n"
        "def test_no_node_is_left(): pytest.raises(ChildProcessError, os.waitpid, -1, os.WNOHANG)\n"
    )
    assert "3 passed" in python(site, "-m", "pytest", f"--kvd-binary={BINARIES / 'kvd'}")
    assert "pass --kvd-binary" in python(site, "-m", "pytest", "--kvd-binary=./missing")


@contextlib.contextmanager
def example(site: Path, *args: str) -> Iterator[subprocess.Popen[bytes]]:
    command = [sys.executable, "-E", "orders.py", *args]
    with subprocess.Popen(command, cwd=site, stdout=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def test_orders_take_effect_once(site: Path, cluster: Cluster, db: kvd.Client) -> None:
    db.put("stock/tea", "41")  # enough for 20 of the 30 orders
    victim, (address,) = cluster.nodes[0], free_addresses(1)
    target = f"kvd://{victim.address}/{db._keyspace}"  # so every process depends on the victim

    async def order(http: aiohttp.ClientSession, n: int, count: int = 2) -> int:
        body, key = {"item": "tea", "count": count}, {"Idempotency-Key": str(n)}
        while True:
            with contextlib.suppress(aiohttp.ClientConnectorError):  # the server is starting
                async with http.post("/orders", json=body, headers=key) as response:
                    if response.status != 503:
                        return response.status
            await asyncio.sleep(0.05)

    async def packs(worker: subprocess.Popen[bytes]) -> None:
        assert worker.stdout
        try:
            assert (await asyncio.to_thread(worker.stdout.readline)).startswith(b"packing")
        except asyncio.CancelledError:
            worker.kill()  # ends the thread
            raise

    async def shop() -> None:
        async with aiohttp.ClientSession(f"http://{address}") as http:
            assert await order(http, 0, count=-1) == 400
            assert await order(http, 0, count=42) == 409
            live = await http.get("/events")
            start = (await live.content.readline()).decode().split()[1]
            assert [await order(http, 0), await order(http, 0, count=3)] == [200, 422]
            await packs(doomed)
            assert await order(http, 1) == 200
            await packs(running.enter_context(example(site, "work", target)))

            calls = [asyncio.create_task(order(http, n // 2)) for n in range(60)]  # each twice
            await asyncio.wait(calls[4:], return_when=asyncio.FIRST_COMPLETED)
            victim.kill()
            running.callback(victim.restart)
            doomed.kill()
            statuses = await asyncio.gather(*calls)
            assert statuses[::2] == statuses[1::2]
            assert sorted(statuses[::2]) == [200] * 20 + [409] * 10

            accepted = [str(n) for n in range(30) if statuses[2 * n] == 200]
            for stream in (live, await http.get("/events", headers={"Last-Event-ID": start})):
                states: dict[str, list[str]] = {}
                while sum(map(len, states.values())) < 40:
                    if (line := await anext(aiter(stream.content))).startswith(b"data:"):
                        event = json.loads(line[5:])
                        states.setdefault(event["id"], []).append(event["state"])
                stream.close()
                assert states == {key: ["placed", "shipped"] for key in accepted}

    with contextlib.ExitStack() as running:
        running.enter_context(example(site, "serve", target, "--port", address.split(":")[1]))
        doomed = running.enter_context(example(site, "work", target, "--seconds", "3600"))
        asyncio.run(asyncio.wait_for(shop(), 2 * PATIENCE))
    assert db.get_many(["stock/tea", "shipped/tea"]) == [b"1", b"40"]
    assert (db.count("orders/"), db.count("queue/")) == (20, 0)
