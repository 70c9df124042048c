"""Runs clusters of real kvd processes on the loopback interface."""

import os
import random
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import kvd

ROOT = Path(__file__).resolve().parents[3]
BINARIES = Path(os.environ.get("KVD_TEST_BINARIES", ROOT / "bin"))
PATIENCE = 120.0  # for anything that must happen eventually, even on a busy machine
SMALL = {
    "KVD_LOG_SEGMENT_BYTES": "4MiB",
    "KVD_RESERVE_BYTES": "1MiB",
    "KVD_MEMTABLE_BYTES": "4MiB",
    "KVD_CACHE_BYTES": "16MiB",
}
ENVIRONMENT = {name: v for name, v in os.environ.items() if not name.startswith("KVD_")} | SMALL


def free_addresses(count: int) -> list[str]:
    """Return addresses below the ephemeral ports, which stay free while a node restarts."""
    found: list[str] = []
    for port in random.sample(range(10000, 20000), 1000):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        found.append(f"127.0.0.1:{port}")
        if len(found) == count:
            break
    return found


def eventually(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "the condition never came true"
        time.sleep(0.02)


def put_all(tx: kvd.Transaction, keys: Iterable[bytes | str], value: str) -> None:
    for key in keys:
        tx.put(key, value)


def run(program: str, *args: str | Path) -> str:
    done = subprocess.run(
        [BINARIES / program, *args], env=ENVIRONMENT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


class Node:
    def __init__(self, directory: Path, address: str, flags: list[str | Path]) -> None:
        self.address = address
        self._log = directory.with_suffix(".log")
        self._command = [
            BINARIES / "kvd",
            "start",
            "--data",
            directory,
            "--listen",
            address,
            *flags,
        ]
        self.start()

    def start(self) -> None:
        with self._log.open("w") as log:
            self._process = subprocess.Popen(self._command, env=ENVIRONMENT, stderr=log)

    def wait_ready(self) -> None:
        eventually(lambda: "\nready " in self._log.read_text() or self._process.poll() is not None)
        assert self._process.poll() is None, self._log.read_text()

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()

    def restart(self) -> None:
        self.start()
        self.wait_ready()

    def freeze(self) -> None:
        self._process.send_signal(signal.SIGSTOP)
        # On a busy machine, the node can answer another request before the signal takes effect.
        if sys.platform == "linux":
            os.waitid(os.P_PID, self._process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def thaw(self) -> None:
        self._process.send_signal(signal.SIGCONT)


class Cluster:
    def __init__(self, directory: Path, size: int, *, secure: bool = False) -> None:
        self.directory = directory
        addresses = free_addresses(size)
        self.target = ",".join(addresses)
        flags: list[str | Path] = ["--join", self.target]
        self._login: list[str | Path] = []
        if secure:
            run("kvd", "cert", "ca", "--out", directory / "ca")
            run("kvd", "cert", "node", "--ca", directory / "ca", "--out", directory / "node")
            flags += ["--certs", directory / "node"]
            self._login = ["--certs", self.certificate("admin")]
        self.nodes = [Node(directory / f"n{i}", a, flags) for i, a in enumerate(addresses)]

    def __enter__(self) -> "Cluster":
        try:
            for node in self.nodes:
                node.wait_ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes:
            node.kill()

    def certificate(self, user: str) -> Path:
        out = self.directory / user
        run("kvd", "cert", "client", "--ca", self.directory / "ca", "--out", out, user)
        return out

    def cli(self, *args: str) -> str:
        return run("kvcli", "--target", self.target, "--timeout", "2m", *self._login, *args)

    def client(self, keyspace: str = "default") -> kvd.Client:
        return kvd.Client(self.target, keyspace, timeout=PATIENCE)

    def node_of(self, db: kvd.Client) -> Node:
        """Return the node to which a client sends its next request."""
        return next(node for node in self.nodes if node.address == db._transport.current)
