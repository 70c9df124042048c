"""The exceptions that calls raise."""

from ._types import Json, bytes_of


class KvdError(Exception):
    """The base of all errors. Except after AmbiguousError, a failed write has no effect."""

    kind = "internal"
    """The stable name of the error in the HTTP API, such as "conflict" or "disk_full"."""
    retry_after: float | None = None
    """If the cluster is overloaded, the least number of seconds to wait before another call."""
    _cause = ""  # set in a node's errors; those of this package have no remedy to leave out


class InvalidError(KvdError):
    """The request is malformed or exceeds a limit."""

    kind = "invalid"


class NotFoundError(KvdError):
    """The keyspace does not exist, or was dropped meanwhile. A missing key is not an error."""

    kind = "not_found"


class DeniedError(KvdError):
    """The user lacks a grant, or the token or the certificates were not accepted."""

    kind = "denied"


class ConflictError(KvdError):
    """Another transaction changed what this one read. Running it again may succeed."""

    kind = "conflict"
    key: bytes | None = None
    """A key that caused the conflict, if the node has named one."""
    retry_token: str | None = None
    """Pass this to Client.begin, so that the next attempt keeps the transaction's priority."""
    claimed = False
    """Whether the reads are briefly protected from younger writers. If so, retry at once."""


class ExpectationError(KvdError):
    """The key did not have the version, value or bounds that the write required."""

    kind = "expectation_failed"
    key: bytes | None = None
    """The key whose condition failed, if the node has named it."""


class FencedError(KvdError):
    """A later owner of the lock or leadership has passed the fence."""

    kind = "fenced"


class LeaseLostError(KvdError):
    """A lease has ended or may have, along with its lock or membership."""

    kind = "no_lease"


class LeaseDeniedError(LeaseLostError, DeniedError):
    """A lock or a lease was lost because the user is no longer permitted to hold it."""

    kind = "denied"


class TooOldError(KvdError):
    """The timestamp or the resume token is older than the keyspace's retention."""

    kind = "too_old"


class UnavailableError(KvdError):
    """No node could serve the request within the client's timeout.

    If retry_after is set, the cluster is overloaded, and the call may have given up earlier.
    """

    kind = "unavailable"


class ClusterChangedError(UnavailableError):
    """Another cluster responds at an address of the client's own, which may return."""


class AmbiguousError(KvdError):
    """The write may or may not have been applied. Client.outcome finds out, for an hour."""

    kind = "ambiguous"
    idempotency_key = ""


def cause_of(error: KvdError) -> str:
    """Return what went wrong, without the remedy, which holds only for the last attempt."""
    return error._cause or str(error)


def with_advice(error: KvdError, cause: KvdError) -> KvdError:
    """Return error, with the advice of the error that it replaces."""
    error.retry_after = cause.retry_after
    return error


_CLASSES = {cls.kind: cls for cls in KvdError.__subclasses__()} | {
    "aborted": ConflictError,
    "canceled": UnavailableError,
    "expired": AmbiguousError,
    "future": InvalidError,
    "limit": InvalidError,
    "timeout": UnavailableError,
}


def error_of(message: Json) -> KvdError:
    """Return the exception for the "error" field of a response."""
    error = _CLASSES.get(message["kind"], KvdError)(message["message"])
    error.kind = message["kind"]
    error._cause = message.get("cause") or error.kind  # a node of release 0.6.0 sends no cause
    if millis := message.get("retry_after_millis"):
        error.retry_after = int(millis) / 1000
    if isinstance(error, (ConflictError, ExpectationError)):
        error.key = bytes_of(message, "key") or None
    if isinstance(error, ConflictError):
        error.retry_token, error.claimed = message.get("retry_token"), message.get("claimed", False)
    return error
