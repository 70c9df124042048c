"""Plays the stories of test/system/anomalies, with a Python session in place of each kvcli."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest
from cluster import ROOT, Cluster

import kvd

STORIES = sorted((ROOT / "test/system/anomalies").glob("*.txt"))
assert len(STORIES) >= 5


class Session:
    """Runs kvcli's commands through the client, and returns the lines that kvcli would print."""

    def __init__(self, db: kvd.Client) -> None:
        self.db = db
        self.tx: kvd.Transaction | None = None
        self.steps: list[tuple[str, list[str]]] = []
        self.exit_code = 0

    def run(self, line: str) -> list[str]:
        match line.split():
            case ["begin", *_]:
                self.tx, self.steps = self.db.begin(), []
            case ["rollback"]:
                self.tx = None
            case ["commit"]:
                assert self.tx
                try:
                    version, self.tx = self.tx.commit(), None
                except kvd.ConflictError as error:
                    self.exit_code = 4
                    return [f"conflict: {error}; nothing was written, try again"]
                return [str(version)]
            case ["retry"]:
                self.tx = self.db.begin()
                for step, before in self.steps:
                    if (now := self.data(step)) != before:
                        return [
                            f"retry: {step} returned {before[0]} before but returns {now[0]} now"
                        ]
            case _:
                self.steps.append((line, self.data(line)))
                return self.steps[-1][1]
        return []

    def data(self, line: str) -> list[str]:
        command, key, *rest = line.split()
        on = self.tx or self.db
        calls: dict[str, Callable[[], object]] = {
            "get": lambda: (on.get(key) or b"").decode(),
            "count": lambda: on.count(key),
            "put": lambda: on.put(key, rest[0]),
            "add": lambda: on.add(key, int(rest[0])),
        }
        result = calls[command]()
        return [] if result is None else [str(result)]


@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.stem)
def test_story(cluster: Cluster, story: Path) -> None:
    lines = [line for line in story.read_text().splitlines() if line and line[0] != "#"]
    cluster.cli(*lines[0].split()[2:])
    with cluster.client(story.stem) as a, cluster.client(story.stem) as b:
        sessions = {"A": Session(a), "B": Session(b)}
        printed: list[str] = []
        for line in lines[1:]:
            if said := re.fullmatch(r"([AB])> (.+)", line):
                assert not printed
                printed = list(sessions[said[1]].run(said[2]))
            elif exits := re.fullmatch(r"([AB]) exits (\d+)", line):
                assert not printed
                assert sessions[exits[1]].exit_code == int(exits[2])
            else:
                pattern = ".*".join(map(re.escape, line.split("...")))
                assert re.fullmatch(pattern.replace("VERSION", r"\d{18,19}"), printed.pop(0))
