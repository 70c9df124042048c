"""Certificates and tokens, in the files that kvcli reads. They may be replaced at any time."""

from __future__ import annotations

import contextlib
import re
import socket
import ssl
from pathlib import Path

_NODE_NAME = "kvd-node"  # every node's certificate has this name, and no user's
_TOKEN_FILE_BYTES_MAX = 4 << 10
_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[\w+/=\s]+-----END CERTIFICATE-----")


def system_roots() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.hostname_checks_common_name = False
    context.load_default_certs()
    return context


class Certificates:
    """A directory of certificates, which is read again for each connection."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory.absolute()  # the working directory may change
        # A cluster that runs on etcd's certificates is verified by host name.
        self._foreign = not (directory / "ca.crt").exists() and (directory / "peer-ca.crt").exists()
        self._identified = False
        self._contents: dict[str, bytes] = {}  # of the files, before they were last loaded
        self._context = self._load()

    def _refresh(self) -> None:
        """Load the files only if they have changed, because parsing them is slow."""
        names = ("peer-ca.crt" if self._foreign else "ca.crt", "tls.crt", "tls.key")
        contents = {}
        for name in names:
            with contextlib.suppress(OSError):  # _load knows which files are needed
                contents[name] = (self._directory / name).read_bytes()
        if contents != self._contents:
            self._context, self._contents = self._load(), contents

    def _load(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if not self._foreign:
            context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.hostname_checks_common_name = False
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # the CA may be an intermediate one
        ca = self._directory / ("peer-ca.crt" if self._foreign else "ca.crt")
        text = ca.read_bytes()
        blocks = _CERTIFICATE.findall(text)  # the comments between them need not be ASCII
        if not blocks or len(blocks) != text.count(b"-----BEGIN CERTIFICATE-----"):
            raise ssl.SSLError(0, f"{ca} is truncated or has no PEM certificates: copy it again")
        context.load_verify_locations(cadata=b"\n".join(blocks).decode())
        own = self._directory / "tls.crt"
        if self._identified or (own.exists() and own.stat().st_size):
            context.load_cert_chain(own, self._directory / "tls.key")
            self._identified = True
        return context

    def wrap_socket(
        self, sock: socket.socket, *, server_hostname: str, do_handshake_on_connect: bool = True
    ) -> ssl.SSLSocket:
        with contextlib.suppress(OSError):  # the files may be in the middle of a renewal
            self._refresh()
        name = server_hostname if self._foreign else _NODE_NAME
        return self._context.wrap_socket(
            sock, server_hostname=name, do_handshake_on_connect=do_handshake_on_connect
        )


class Token:
    """A token, or a file with a token, which is read again for each request."""

    def __init__(self, source: str | Path) -> None:
        self._source = source.absolute() if isinstance(source, Path) else source
        try:
            self._token = self._load()
        except OSError as error:  # the path may be a token that was passed by mistake
            raise OSError(error.errno, f"cannot read token_file: {error.strerror}") from None

    def _load(self) -> str:
        if isinstance(self._source, str):
            token = self._source.strip()
        else:
            with self._source.open(encoding="utf-8", errors="replace") as file:
                token = file.read(_TOKEN_FILE_BYTES_MAX).strip()
            if not token:
                raise ValueError("token_file is empty: write the output of kvcli user token to it")
        if not token.isprintable():
            raise ValueError("a token is one line: pass only what kvcli user token printed")
        return token

    def current(self) -> str:
        with contextlib.suppress(OSError, ValueError):  # the file may be half written
            if isinstance(self._source, Path) and self._source.is_file():  # not a pipe
                self._token = self._load()
        return self._token
