import random

from kvd import Range
from kvd._sorted import KeySet, RangeSet

KEYS = [bytes([i]) for i in range(200)]


def any_range(rng: random.Random) -> Range:
    start = rng.randrange(len(KEYS))
    end = start + rng.randint(1, 30)
    return Range(KEYS[start] if start else b"", KEYS[end] if end < len(KEYS) else None)


def test_range_set_equals_a_list_of_ranges() -> None:
    for seed in range(50):
        rng, ranges, added = random.Random(seed), RangeSet(), []
        for _ in range(12):
            added.append(any_range(rng))
            ranges.add(added[-1])
            window = any_range(rng)
            part = ranges.overlapping(window)
            for key in KEYS:
                want = any(key in keys for keys in added)
                assert (key in ranges) == want
                assert sum(key in keys for keys in ranges) == want
                assert key not in window or (key in part) == want


def test_key_set_equals_a_set() -> None:
    for seed in range(50):
        rng, keys = random.Random(seed), KeySet()
        model: set[bytes] = set()
        for _ in range(12):
            for key in set(rng.sample(KEYS, rng.choice([1, 5, 150]))) - model:
                keys.add(key)
                model.add(key)
            window = any_range(rng)
            within = keys.within(window)
            assert within == sorted(key for key in model if key in window)
            keys.replace(window, within[::2])
            model -= set(within[1::2])
