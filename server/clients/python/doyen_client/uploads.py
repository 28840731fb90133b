"""Sends a file as the body of a request, unless the server refuses it by the request's head."""

from __future__ import annotations

import contextlib
import http.client
import io
import logging
import os
import socket
import ssl
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, BinaryIO, cast

from .errors import DoyenError

log = logging.getLogger("doyen_client")

# A smaller file is on its way sooner than the server's consent would be.
_ASKS_FROM_BYTES = 1 << 20
# A proxy may ignore `Expect`.
_CONSENT_TIMEOUT = 2.0
# The response comes once the binary store has the file. In bytes a second.
_STORE_RATE_MIN = 1 << 20
_CHUNK_BYTES = 256 * 1024
_PROGRESS_INTERVAL = 5.0
_CONTINUE = b"HTTP/1.1 100"


def send(
    connection: http.client.HTTPConnection, target: str, headers: Mapping[str, str], path: Path
) -> http.client.HTTPResponse:
    """One attempt, up to the head of the response."""
    sock, early = connection.sock, b""
    timeout: float = sock.gettimeout() or 0.0
    with _reading(path):
        file = path.open("rb")
    # A server that refuses a body may answer and close before all of it is sent.
    with file, contextlib.suppress(ConnectionError, ssl.SSLEOFError):
        length = os.fstat(file.fileno()).st_size
        asks = length >= _ASKS_FROM_BYTES
        connection.putrequest("POST", target)
        for name, value in {**headers, "Content-Length": str(length)}.items():
            connection.putheader(name, value)
        if asks:
            connection.putheader("Expect", "100-continue")
        connection.endheaders()
        if asks:
            sock.settimeout(_CONSENT_TIMEOUT)
            early = _beginning(sock)
            sock.settimeout(timeout)
        if _CONTINUE.startswith(early):
            _copy(file, path, length, sock)
            sock.settimeout(timeout + length / _STORE_RATE_MIN)
    response = http.client.HTTPResponse(cast(socket.socket, _Resumed(early, sock)), method="POST")
    response.begin()
    return response


def _beginning(sock: socket.socket) -> bytes:
    """As much of a response as tells its status; less if none comes in time."""
    received = b""
    with contextlib.suppress(socket.timeout):
        while len(received) < len(_CONTINUE):
            piece = sock.recv(len(_CONTINUE) - len(received))
            if not piece:
                break
            received += piece
    return received.replace(b"HTTP/1.0 100", _CONTINUE)


def _copy(file: BinaryIO, path: Path, length: int, sock: socket.socket) -> None:
    sent, logged = 0, time.monotonic()
    while sent < length:
        with _reading(path):
            chunk = file.read(min(_CHUNK_BYTES, length - sent))
        if not chunk:
            raise DoyenError(f"{path} has shrunk during its upload")
        sock.sendall(chunk)
        sent += len(chunk)
        if time.monotonic() - logged >= _PROGRESS_INTERVAL:
            logged = time.monotonic()
            log.info("uploading %s: %d of %d MiB", path, sent >> 20, length >> 20)


@contextlib.contextmanager
def _reading(path: Path) -> Iterator[None]:
    """An `OSError` would pass for an error of the network, and be retried."""
    try:
        yield
    except OSError as error:
        raise DoyenError(f"cannot read {path}: {error}") from error


class _Resumed(io.RawIOBase):
    """A socket for `HTTPResponse`, of which these bytes were read already."""

    def __init__(self, early: bytes, sock: socket.socket) -> None:
        self._early = io.BytesIO(early)
        self._sock = sock

    def makefile(self, _mode: str) -> io.BufferedIOBase:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._early.readinto(buffer) or self._sock.recv_into(buffer)
