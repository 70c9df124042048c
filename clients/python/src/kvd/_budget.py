"""Limits the retries that a client sends to an overloaded cluster."""

_TOKENS_MAX = 10.0
_TOKENS_PER_SECOND = 5.0  # lets a client that has no successes find out that the overload has ended
_TOKENS_PER_SUCCESS = 0.1


class RetryBudget:
    """The tokens that all calls of a client share. A retry after an overload refusal needs one.

    Only a retry that is refused again uses its token up, so a backlog drains as fast as the cluster
    serves it. There is no lock, which would not survive a fork, so threads may miscount slightly.
    """

    def __init__(self, now: float) -> None:
        self._tokens = _TOKENS_MAX
        self._counted = now  # the time up to which the tokens per second were added

    def take(self, now: float) -> bool:
        """Take a token, and report whether there was one."""
        elapsed, self._counted = max(now - self._counted, 0), now
        self._add(elapsed * _TOKENS_PER_SECOND)
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True

    def settle(self, taken: bool, served: bool) -> None:
        """Account for an attempt that was not refused. taken says whether it had a token."""
        self._add(taken + served * _TOKENS_PER_SUCCESS)

    def _add(self, tokens: float) -> None:
        self._tokens = min(self._tokens + tokens, _TOKENS_MAX)
