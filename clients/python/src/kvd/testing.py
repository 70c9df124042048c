"""Fixtures that give each test a node of its own. pytest finds them once the package is installed.

The program kvd must be on the PATH, or be given with the option --kvd-binary.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from ._client import Client

__all__ = ["kvd_client", "kvd_target"]

_START_TIMEOUT = 120.0  # enough for a machine that runs many tests at once
_SMALL = {
    "KVD_LOG_SEGMENT_BYTES": "4MiB",
    "KVD_RESERVE_BYTES": "1MiB",
    "KVD_MEMTABLE_BYTES": "4MiB",
    "KVD_CACHE_BYTES": "16MiB",
}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--kvd-binary", default="kvd", help="the program that kvd's fixtures start")


@pytest.fixture
def kvd_target(pytestconfig: pytest.Config) -> Iterator[str]:
    """The address of an empty kvd node, which is deleted after the test."""
    name = pytestconfig.getoption("kvd_binary", "kvd")
    if os.sep in name:  # another fixture may have changed the working directory
        name = str(pytestconfig.invocation_params.dir / name)
    if (program := shutil.which(name)) is None:
        pytest.fail(f"{name} was not found: install kvd, or pass --kvd-binary=PATH", pytrace=False)
    # A variable such as KVD_JOIN would make the node a part of a real cluster.
    env = {k: v for k, v in os.environ.items() if not k.startswith("KVD_")} | _SMALL
    with tempfile.TemporaryDirectory(prefix="kvd-") as directory:
        log = Path(directory, "log")
        command = [program, "start", "--data", f"{directory}/data", "--listen", "127.0.0.1:0"]
        with log.open("w") as out, subprocess.Popen(command, env=env, stderr=out) as node:
            try:
                yield _address(node, log)
            finally:
                node.kill()


def _address(node: subprocess.Popen[bytes], log: Path) -> str:
    deadline = time.monotonic() + _START_TIMEOUT
    while node.poll() is None and time.monotonic() < deadline:
        if ready := re.search(rb"^ready listen=(\S+)\s", log.read_bytes(), re.MULTILINE):
            return ready[1].decode()
        time.sleep(0.01)
    pytest.fail(f"kvd did not start:\n{log.read_text(errors='replace')}", pytrace=False)


@pytest.fixture
def kvd_client(kvd_target: str) -> Iterator[Client]:
    """A kvd.Client for kvd_target."""
    with Client(kvd_target) as client:
        yield client
