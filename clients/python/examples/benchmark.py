"""Prints the throughput and the latency of one Python process: python3 benchmark.py HOST:PORT

It creates the keyspace python-benchmark, and fails if that exists. Drop it afterwards.
"""

import functools
import random
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import kvd

KEYS = [f"key{i}" for i in range(10_000)]
VALUE = bytes(100)
ROUNDS = 3
SECONDS = 2.0


def load(tx: kvd.Transaction) -> None:
    for key in KEYS:
        tx.put(key, VALUE)


def swap(tx: kvd.Transaction) -> None:
    keys = random.sample(KEYS, 2)
    for key, value in zip(reversed(keys), tx.get_many(keys), strict=True):
        tx.put(key, value or b"")


def latencies(operation: Callable[[], object], end: float) -> list[float]:
    taken = []
    while (began := time.monotonic()) < end:
        operation()
        taken.append(time.monotonic() - began)
    return taken


def measure(operation: Callable[[], object], threads: int) -> tuple[float, float, float, float]:
    """Return operations per second, and in ms their p50, their p99 and this process's CPU time."""
    began, cpu = time.monotonic(), time.process_time()
    with ThreadPoolExecutor(threads) as pool:
        each = pool.map(functools.partial(latencies, operation), [began + SECONDS] * threads)
        millis = [1000 * seconds for taken in each for seconds in taken]
    rate, cpu = len(millis) / (time.monotonic() - began), time.process_time() - cpu
    percentiles = statistics.quantiles(millis, n=100)
    return rate, percentiles[49], percentiles[98], 1000 * cpu / len(millis)


def main(target: str) -> None:
    with kvd.Client(target) as client:
        db = client.create_keyspace("python-benchmark")
        db.transact(load)
        operations: dict[str, Callable[[], object]] = {
            "Get": lambda: db.get(random.choice(KEYS)),
            "Put": lambda: db.put(random.choice(KEYS), VALUE),
            "Transaction on two keys": lambda: db.transact(swap),
        }
        for name, operation in operations.items():
            for threads in (1, 16):
                rounds = [measure(operation, threads) for _ in range(ROUNDS)]
                rate, p50, p99, cpu = map(statistics.median, zip(*rounds, strict=True))
                print(f"| {name} | {threads} | {rate:.0f} | {p50:.1f} | {p99:.1f} | {cpu:.2f} |")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
