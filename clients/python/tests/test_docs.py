"""Runs docs/build/languages.md as a reader would, and checks the programs in it."""

import contextlib
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import httptools
from cluster import BINARIES, ENVIRONMENT, ROOT, free_addresses

PAGE = (ROOT / "docs/build/languages.md").read_text()
PROGRAMS = re.findall(r"Save this as `(\S+)`:\n\n```\w+\n(.*?)```", PAGE, re.DOTALL)


def check(directory: Path, *command: str | Path, **variables: str) -> str:
    """Run a command, and afterwards end whatever it has left running."""
    output = directory.parent / "output"
    with output.open("w") as out:
        env = ENVIRONMENT | variables
        process = subprocess.Popen(
            command, cwd=directory, env=env, stdout=out, stderr=out, start_new_session=True
        )
    try:
        assert process.wait(600) == 0, output.read_text()
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    return output.read_text()


def source_with_changes(directory: Path) -> Path:
    """Return a view of the working tree in which git has the current Python client committed."""
    directory.mkdir()
    for entry in ROOT.iterdir():
        if entry.name != ".git":
            (directory / entry.name).symlink_to(entry)
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@localhost"]
    check(directory, *git, "init")
    check(directory, *git, "--work-tree", ROOT, "add", ROOT / "clients/python")
    check(directory, *git, "commit", "--no-gpg-sign", "--no-verify", "-m", "client")
    return directory


def test_offline_installation(tmp_path: Path) -> None:
    empty = tmp_path / "empty"
    empty.mkdir()
    (command,) = re.findall(r"without access to PyPI.*`(.*)`", PAGE)
    check(empty, "bash", "-ec", command, REPOSITORY=str(ROOT))
    # -E and -S hide PYTHONPATH and every installed package.
    (empty / "httptools").symlink_to(Path(httptools.__file__).parent)
    program = "import kvd.tuples; print(kvd.Client.__name__, kvd.__file__)"
    printed = check(empty, sys.executable, "-ESc", program)
    assert printed == f"Client {empty / 'kvd/__init__.py'}\n"


def test_page(tmp_path: Path) -> None:
    empty, site = tmp_path / "empty", str(tmp_path / "site")
    empty.mkdir()
    assert len(PROGRAMS) == len(re.findall(r"^```(?!sh)\w", PAGE, re.MULTILINE)) == 4
    for name, text in PROGRAMS:
        (empty / name).write_text(text)
    script = "".join(re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL))
    named = sorted(set(re.findall(r"127\.0\.0\.1:\d+", script)))
    for address, free in zip(named, free_addresses(len(named)), strict=True):
        script = script.replace(address, free)
    printed = check(
        empty,
        *("bash", "-ec", script),
        REPOSITORY=str(source_with_changes(tmp_path / "source")),
        PATH=os.pathsep.join([str(BINARIES), str(Path(sys.executable).parent), os.environ["PATH"]]),
        PIP_TARGET=site,
        PIP_NO_INDEX="1",
        PIP_NO_DEPS="1",  # with a target, pip ignores that httptools is installed
        PIP_NO_BUILD_ISOLATION="0",  # pip reads this as "build isolation: off"
        PYTHONPATH=site,
        GOFLAGS="-trimpath",
        GOPROXY="off",
        no_proxy="127.0.0.1",
    )
    lines = iter(printed.splitlines())
    for expected in re.findall(r"(?:#|//) prints (.*)", PAGE):
        assert expected in lines, printed
    assert '"error"' not in printed

    programs = ["example.py", "tasks.py"]
    check(empty, "ruff", "check", "--config", ROOT / "clients/python/pyproject.toml", *programs)
    check(empty, "mypy", "--strict", *programs, PYTHONPATH=site)  # needs the installed py.typed
    check(
        empty,
        "tsc",
        "--noEmit",
        "--strict",
        "--target",
        "esnext",
        "--module",
        "nodenext",
        "example.mts",
    )
    check(empty, "biome", "lint", "--error-on-warnings", "example.mts")
