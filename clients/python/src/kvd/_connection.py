"""A connection to one node, and the meaning of its failures."""

from __future__ import annotations

import contextlib
import json
import re
import socket
import ssl
from typing import TYPE_CHECKING

from ._descriptors import EXHAUSTED, descriptors
from ._errors import AmbiguousError, DeniedError, KvdError, UnavailableError, error_of
from ._http import Reply, encode_request, host_header
from ._request import path
from ._types import Json

if TYPE_CHECKING:
    from ._transport import Transport

_FIRST_REQUEST_BYTES_MAX = 2 << 10  # with the headers, below the 4 KiB of an unknown caller
_PORT_MAX = 65535

# A web page cannot send this header, so a node then accepts any host name, such as a balancer's.
PROGRAM = {"Sec-Kvd-Client": "python"}
# The start of this message is a wire format: release 0.6.0 sends the ID nowhere else.
_OTHER_CLUSTER = re.compile(r"this node belongs to cluster (\d+),")


class Connection:
    """A connection to one node. Its errors say whether the node may have received the request."""

    def __init__(self, address: str, transport: Transport, urgent: bool = False) -> None:
        self.address = address
        self.urgent = urgent  # whether it may take a spare descriptor
        self.timeout = transport.timeout  # for each step
        self.sock: socket.socket | None = None
        host, _, port = address.rpartition(":")
        self._host, self._port = host.strip("[]"), int(port)
        self._host_header = host_header(self._host, self._port)
        self._transport = transport
        self._headers: dict[str, str] = {}  # of the last request
        self._verified: int | None = None  # the cluster of the transport at the last check

    def _connect(self) -> socket.socket:
        if self._port > _PORT_MAX:  # the resolver would wrap it around to another port
            raise UnavailableError(f"{self.address}: the port must be at most {_PORT_MAX}")
        try:
            return self._transport.dialer.dial(self._host, self._port, self.timeout, self.urgent)
        except OSError as cause:
            if cause.errno in EXHAUSTED:
                remedy = "close watches or files, or raise ulimit -n"
                raise ExhaustedError(f"{self.address}: {cause}: {remedy}") from cause
            raise self.failure(cause, UnavailableError) from cause

    def close(self) -> None:
        sock, self.sock = self.sock, None
        if sock is not None:
            sock.close()
            descriptors.refill(1)  # before the program takes the descriptor

    def failure(self, cause: Exception, usual: type[KvdError]) -> KvdError:
        """Close the connection, and convert an error of the network."""
        self.close()
        reason = getattr(cause, "reason", None) or ""
        if any(word in reason for word in ("CERTIFICATE", "UNKNOWN_CA", "WRONG_VERSION")):
            return MismatchError(f"{self.address}: TLS failed, so check the certificates: {cause}")
        return usual(f"{self.address}: {str(cause) or type(cause).__name__}")

    def call(
        self,
        target: str,
        method: str,
        body: bytes | None,
        wait: float,
        headers: dict[str, str] | None = None,
    ) -> tuple[Reply, bytes]:
        """Send a request, and read the whole response. Any interruption closes the connection."""
        try:
            response = self.begin(target, method, body, wait, headers)
            return response, self._finish(response)
        except OSError as cause:
            raise self.failure(cause, AmbiguousError) from cause
        except BaseException:
            self.close()
            raise

    def begin(
        self,
        target: str,
        method: str,
        body: bytes | None,
        wait: float,
        headers: dict[str, str] | None = None,
    ) -> Reply:
        """Send a request and read the response's headers. wait limits each step.

        The caller must convert an OSError with failure, and close after any other exception.
        """
        self.timeout = wait
        fresh = self.sock is None
        if fresh or self._verified != self._transport.cluster:
            self._verify()
        self._headers = self._transport.headers()
        if fresh and len(target) + len(body or b"") > _FIRST_REQUEST_BYTES_MAX:
            self._introduce()
        return self._exchange(method, target, body, headers)

    def _exchange(
        self, method: str, target: str, body: bytes | None, more: dict[str, str] | None = None
    ) -> Reply:
        headers = self._headers | more if more else self._headers
        request = encode_request(method, target, self._host_header, headers, body)
        if self.sock is None:
            self.sock = self._connect()
        self.sock.settimeout(self.timeout)
        # A node may refuse a request and disconnect before it has received the body. The error for
        # that depends on the version of Python.
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError):
            self.sock.sendall(request)
        return Reply(self.sock)

    def _finish(self, response: Reply) -> bytes:
        """Read a response's body, and close the connection unless it can take another request."""
        content = response.read()
        if not response.keep_alive:
            self.close()
        return content

    def _get(self, target: str) -> tuple[Reply, bytes]:
        """Send a request that precedes the caller's, so that its failure leaves no doubt."""
        try:
            response = self._exchange("GET", target, None)
            return response, self._finish(response)
        except OSError as cause:
            raise self.failure(cause, UnavailableError) from cause

    def _verify(self) -> None:
        transport = self._transport
        if transport.cluster is None:  # this is a seed, and none has responded yet
            return
        self.close()
        try:
            cluster = self.identify()
        except KvdError as error:
            specific = isinstance(error, MismatchError | ExhaustedError)
            final = specific or self.address in transport.seeds
            if final and not isinstance(error, AmbiguousError):
                raise
            raise UnavailableError(str(error)) from error
        transport.verify(self.address, cluster)
        self._verified = transport.cluster

    def identify(self) -> int:
        """Return the node's cluster ID."""
        self._headers = PROGRAM
        response, content = self._get(path("_cluster"))
        self._headers = self._transport.headers()
        if response.status in (401, 403):  # a proxy may want the token
            response, content = self._get(path("_cluster"))
        if response.status == 200:
            with contextlib.suppress(ValueError, KeyError, TypeError):
                return int(json.loads(content)["cluster_id"])
        if response.status == 404 and content.startswith(b'{"error"'):
            message = (
                f"the node at {self.address} runs a release before 0.6.0, which this client does "
                "not support: upgrade the nodes, or use the client of their release"
            )
            raise error_of({"kind": "too_new", "message": message})
        raise self.failure_of(response, content)

    def _introduce(self) -> None:
        """Authenticate with a small request. A node reads little from an unknown caller."""
        response, content = self._get(path())
        if self.sock is None:  # a refusal closes the connection, but so do some proxies
            error = self.failure_of(response, content)
            if isinstance(error, DeniedError | UnavailableError):
                raise error

    def reusable(self) -> bool:
        """Report whether an idle connection is still open, so that no write is lost in it."""
        if self.sock is None:
            return False
        try:
            self.sock.settimeout(0)
            self.sock.recv(1)
        except OSError as error:
            return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
        return False

    def failure_of(self, response: Reply, body: bytes) -> KvdError:
        status = response.status
        if status in (414, 431):
            return error_of({"kind": "limit", "message": "the URL is too long: use shorter keys"})
        with contextlib.suppress(ValueError, KeyError, TypeError):
            return self.error_of(json.loads(body)["error"])
        if status == 413:
            remedy = "raise its limit, which is client_max_body_size in nginx"
            message = f"the request is too large for the proxy at {self.address}: {remedy}"
            return error_of({"kind": "limit", "message": message})
        page = f"{status} {body[:200]!r}"
        if status in (408, 429):
            return UnavailableError(f"the proxy at {self.address} refused the request: {page}")
        if status >= 500 or status == 200:
            return AmbiguousError(f"{self.address} passed on no complete response of kvd: {page}")
        return KvdError(f"{self.address} is not kvd's HTTP API: {page}")

    def error_of(self, message: Json) -> KvdError:
        error = error_of(message)
        if other := _OTHER_CLUSTER.match(str(error)):  # a proxy has chosen another node
            self._transport.verify(self.address, int(other[1]))
        if isinstance(error, DeniedError) and self._headers != self._transport.headers():
            return UnavailableError(f"the token was replaced during the request: {error}")
        return error


def proxied(response: Reply) -> bool:
    """Report whether an HTTP proxy is in between, which may have sent the request several times.

    HAProxy adds no header, but converts the names to lowercase.
    """
    names = response.names
    return b"Server" in names or b"Via" in names or b"content-type" in names


def complete(response: Reply, body: bytes) -> bool:
    """Report whether a body is whole. Over HTTP/1.0, a proxy takes a node's death for its end."""
    is_value = response.headers.get(b"content-type") == b"application/octet-stream"  # has a length
    return is_value or body.endswith(b"}\n")


class MismatchError(DeniedError):
    """A TLS handshake failed. Other nodes may have valid certificates."""


class ExhaustedError(UnavailableError):
    """The process is out of file descriptors, which is no reason to leave a node."""
