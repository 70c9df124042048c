"""The clock of leases must count the time that the machine sleeps."""

import time
from types import SimpleNamespace

import pytest

from kvd import _transport

DAY = 86400


@pytest.mark.parametrize(
    ("platform", "slept"),
    [
        ("linux", {"CLOCK_MONOTONIC_RAW": 0, "CLOCK_BOOTTIME": DAY}),
        ("darwin", {"CLOCK_MONOTONIC_RAW": DAY, "CLOCK_UPTIME_RAW": 0}),
    ],
)
def test_sleep_counts(platform: str, slept: dict[str, int]) -> None:
    clocks = SimpleNamespace(
        monotonic=time.monotonic, clock_gettime=lambda offset: time.monotonic() + offset, **slept
    )
    before = time.monotonic()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_transport, "sys", SimpleNamespace(platform=platform))
        patch.setattr(_transport, "time", clocks)
        assert _transport.now() >= before + DAY
