"""Sends a request to the first of several servers that takes it."""

from __future__ import annotations

import contextlib
import http.client
import json
import logging
import random
import re
import socket
import ssl
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from email.message import Message
from pathlib import Path
from typing import Any
from urllib.parse import SplitResult, quote, urlencode

from . import uploads
from .errors import (
    AccessDeniedError,
    DoyenError,
    NotFoundError,
    QuotaExceededError,
    RequestError,
    UnavailableError,
)

log = logging.getLogger("doyen_client")

CONNECT_TIMEOUT = 5.0
# A server answers a read within seconds, and a write within its `request-timeout` of 40 s.
READ_TIMEOUT = 15.0
WRITE_TIMEOUT = 60.0
PAUSE_MIN = 0.1
PAUSE_MAX = 2.0
OVERLOAD_PAUSE_MIN = 1.0
OVERLOAD_PAUSE_MAX = 8.0
# From one request to the next. In a pause, an older server would forget a start that fails.
IN_PROGRESS_INTERVAL = 0.5

NETWORK_ERRORS = (OSError, http.client.HTTPException)
# OpenSSL's codes for a certificate that is self-signed, or whose authority is unknown.
_UNTRUSTED = (2, 18, 19, 20, 21)
# Only the request that has created an ad-hoc context gets its name instead of its id.
_STARTING = re.compile(
    r"in progress: (?:ad-hoc context (?:([0-9a-f-]{36}) )?|context .*?\(([0-9a-f-]{36})\))"
)
# They begin a 413 on spark-jobserver's routes, and mislead.
_AKKAS_WORDS = "The request content was malformed:\n"
_BEGINNINGS = (
    ("in progress", "in-progress"),
    ("Ask timed out", "wait-timeout"),
    ("Request timed out", "request-timeout"),
    ("Binary is in use", "in-use"),
    ("Unable to delete data file", "not-found"),
)


@dataclass(frozen=True)
class Request:
    method: str
    segments: Sequence[str]
    query: Mapping[str, object] = field(default_factory=dict)
    """Parameters whose value is None are left out."""
    body: bytes | Path = b""
    content_type: str = "text/plain; charset=utf-8"
    idempotency_key: str | None = None

    def target(self) -> str:
        if any(segment in ("", ".", "..") for segment in self.segments):
            raise ValueError("expected a name that is not empty, `.` or `..`")
        path = "".join("/" + quote(segment, safe="") for segment in self.segments)
        query = {
            name: str(value).lower() if isinstance(value, bool) else value
            for name, value in self.query.items()
            if value is not None
        }
        return f"{path}?{urlencode(query)}" if query else path


@dataclass
class Response:
    status: int
    headers: Message
    body: bytes
    is_repeat: bool = False
    """Whether an earlier attempt may have taken effect: its response was lost, or pending."""

    def json(self) -> Any:
        try:
            return json.loads(self.body)
        except ValueError as error:
            raise DoyenError(f"the response is not that of a Doyen server: {error}") from error

    def error(self) -> RequestError:
        """What the server said in its refusal."""
        (message, body), code = self._reason(), self.code()
        # An older server names these causes only in headers.
        if "Doyen-Error" not in self.headers:
            if "Doyen-Required-Permission" in self.headers:
                message += f": it lacks the permission {self.headers['Doyen-Required-Permission']}"
            elif code == "token-expired":
                message += ": the token has expired"
        if self.status == 405:
            message += "; the server is probably older than this call"
        if self.status == 404 or code == "not-found":
            return NotFoundError(message, self.status, body, code)
        if self.status in (401, 403) and code != "in-use":
            return AccessDeniedError(message, self.status, body, code)
        if code == "quota-exceeded":
            return QuotaExceededError(message, self.status, body, code)
        return RequestError(message, self.status, body, code)

    def code(self) -> str:
        """The header `Doyen-Error`. For a server that is older than that, what it would be."""
        if "Doyen-Error" in self.headers:
            return str(self.headers["Doyen-Error"])
        if any("has expired" in value for value in self.headers.get_all("WWW-Authenticate", [])):
            return "token-expired"
        message, _ = self._reason()
        return next((code for text, code in _BEGINNINGS if message.startswith(text)), "other")

    def _reason(self) -> tuple[str, object]:
        """The message and the decoded body, whichever shape that has."""
        body: object = self.body.decode(errors="replace").strip()
        message = str(body)[:1000]
        if self.status == 413:
            message = message.replace(_AKKAS_WORDS, "", 1)
        with contextlib.suppress(ValueError, LookupError, TypeError):
            fields = json.loads(self.body)
            body, label, reason = fields, fields["status"], fields["result"]
            reason = reason if isinstance(reason, str) else reason["message"]
            message = str(reason) if label == "ERROR" else f"{label}: {reason}"
        return message, body

    def success(self) -> Response:
        if not 200 <= self.status < 300:
            raise self.error()
        return self

    def is_pending(self) -> bool:
        """Whether the server still works on the request."""
        return self.status >= 500 and self.code() in ("in-progress", "wait-timeout")

    def retry_after(self) -> float:
        seconds = self.headers.get("Retry-After", "")
        return float(seconds) if seconds.isdecimal() else 0.0

    def is_retryable(self) -> bool:
        if self.status == 500:
            return self.is_pending() or self.code() == "request-timeout"
        return self.status in (502, 503, 504)


class Transport:
    """Uses one connection for each request, so threads can share it."""

    def __init__(
        self,
        servers: list[SplitResult],
        authorization: str | None,
        tls: ssl.SSLContext | None,
        retry_for: float,
    ) -> None:
        self.servers = servers
        self.retry_for = retry_for
        self.preferred = 0
        self._authorization = authorization
        self._tls = tls

    def call(self, request: Request) -> Response:
        """Like `send`, but a refusal is an exception."""
        try:
            return self.send(request).success()
        except RequestError as error:
            if isinstance(request.body, Path):
                error.args = (f"cannot upload {request.body}: {error.args[0]}", *error.args[1:])
            raise

    def send(self, request: Request) -> Response:
        """Repeats a request until a server gives a final response, which may be a refusal."""
        retries = Retries(self, request.idempotency_key)
        stale, start = None, _AwaitedStart()
        while True:
            sent = time.monotonic()
            failure: Exception | Response
            try:
                with self.open(retries.server, request) as opened:
                    failure = response = Response(opened.status, opened.msg, opened.read())
            except NETWORK_ERRORS as error:
                failure = error
            else:
                if request.idempotency_key and response.is_pending():
                    start.check(response)
                    retries.may_have_effect = True
                    retries.reset()
                    time.sleep(max(0.0, sent + IN_PROGRESS_INTERVAL - time.monotonic()))
                    continue
                if "Doyen-Stale" in response.headers:
                    stale = response
                elif not response.is_retryable():
                    response.is_repeat = retries.may_have_effect
                    return response
            if stale and retries.is_last_of_round():
                log.warning("no server reaches the store, so this response may be out of date")
                return stale
            retries.after(failure)

    @contextlib.contextmanager
    def open(self, server: SplitResult, request: Request) -> Iterator[http.client.HTTPResponse]:
        """One attempt, up to the head of the response."""
        target = server.path + request.target()
        headers = {"User-Agent": "doyen-client"}
        if self._authorization:
            headers["Authorization"] = self._authorization
        if request.idempotency_key is not None:
            headers["Idempotency-Key"] = request.idempotency_key
        if request.method == "POST":
            headers["Content-Type"] = request.content_type
        with contextlib.ExitStack() as stack:
            connection = stack.enter_context(contextlib.closing(self._connect(server)))
            connection.sock.settimeout(READ_TIMEOUT if request.method == "GET" else WRITE_TIMEOUT)
            if isinstance(request.body, Path):
                yield stack.enter_context(uploads.send(connection, target, headers, request.body))
                return
            # A server that refuses a body may answer and close before all of it is sent.
            with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
                connection.request(request.method, target, request.body or None, headers)
            yield stack.enter_context(connection.getresponse())

    def _connect(self, server: SplitResult) -> http.client.HTTPConnection:
        options: dict[str, Any] = {"timeout": CONNECT_TIMEOUT}
        connection = (
            http.client.HTTPSConnection(server.netloc, context=self._tls, **options)
            if server.scheme == "https"
            else http.client.HTTPConnection(server.netloc, **options)
        )
        try:
            connection.connect()
        except OSError as error:
            connection.close()
            if getattr(error, "verify_code", None) in _UNTRUSTED:
                raise ConnectError(
                    "its certificate is from an authority that is not trusted "
                    "(CERTIFICATE_VERIFY_FAILED); give that authority's certificate as ca_file= "
                    "or DOYEN_CA_FILE"
                ) from error
            raise ConnectError(f"{_step(server, error)} failed: {error}") from error
        return connection


class _AwaitedStart:
    """Notices that the repeat of a request has started a second context.

    An older server frees the idempotency key of a failed start at once, and names the context only
    in the text of its responses `in progress`.
    """

    def __init__(self) -> None:
        self._has_begun = False
        self._context: str | None = None

    def check(self, response: Response) -> None:
        message, body = response._reason()
        message = message.partition("; ask GET ")[0]
        log.info("still waiting; the server says: %s", message)
        found = _STARTING.match(message)
        if not found:
            return
        context = found[1] or found[2]
        if self._has_begun and (not context or self._context not in (None, context)):
            message = (
                "the context failed to start; the server's log has the cause. The server has begun "
                f"another start, which is not awaited ({message})"
            )
            raise RequestError(message, response.status, body, "other")
        self._has_begun, self._context = True, context


class ConnectError(OSError):
    """Nothing was sent."""


def _step(server: SplitResult, error: OSError) -> str:
    """The step of opening a connection that has raised this error."""
    if isinstance(error, socket.gaierror):
        return f"the look-up of {server.hostname}"
    # A timeout has the same type in both handshakes.
    if isinstance(error, ssl.SSLError) or "handshake" in str(error):
        return f"the TLS handshake with {server.netloc}"
    return f"connecting to {server.netloc}"


def _is_permanent(failure: Exception | Response) -> bool:
    """Whether waiting is of no use, as with a certificate that is not trusted."""
    cause = failure.__cause__ if isinstance(failure, ConnectError) else failure
    if isinstance(cause, ssl.SSLError):
        return cause.errno == ssl.SSL_ERROR_SSL and "EOF" not in str(cause)
    return type(cause) is http.client.BadStatusLine


class Retries:
    """The failures of one request. Each moves on to the next server; a round ends in a pause."""

    def __init__(self, transport: Transport, idempotency_key: str | None = None) -> None:
        self._transport = transport
        self._key = idempotency_key
        self._index = transport.preferred
        self.may_have_effect = False
        self.reset()

    @property
    def server(self) -> SplitResult:
        return self._transport.servers[self._index]

    def reset(self) -> None:
        """The request has made progress, so the time for retries starts again."""
        self._deadline: float | None = None
        self._round: list[tuple[str, Exception | Response]] = []
        self._pause = PAUSE_MIN
        self._overload_pause = OVERLOAD_PAUSE_MIN

    def is_last_of_round(self) -> bool:
        return len(self._round) + 1 >= len(self._transport.servers)

    def after(self, failure: Exception | Response) -> None:
        """Prepares the next attempt, or raises `UnavailableError`."""
        if self._deadline is None:
            self._deadline = time.monotonic() + self._transport.retry_for
        reason = str(failure.error() if isinstance(failure, Response) else failure)
        if isinstance(failure, socket.timeout):
            reason = f"waiting for a response from {self.server.netloc} failed: {reason}"
        text = f"{self.server.geturl()}: {reason}"
        log.debug("an attempt failed: %s", text)
        self._index = self._transport.preferred = (self._index + 1) % len(self._transport.servers)
        left = self._deadline - time.monotonic()
        if isinstance(failure, Response) and failure.code() == "overloaded":
            self._back_off(text, failure.retry_after(), left)
            return
        self.may_have_effect |= not isinstance(failure, ConnectError)
        ends_round = self.is_last_of_round()
        self._round.append((text, failure))
        if not ends_round:
            return
        failures, self._round = self._round, []
        reasons = "; ".join(text for text, _ in failures)
        if left <= 0 or all(_is_permanent(failure) for _, failure in failures):
            raise UnavailableError(reasons, self._key)
        log.info("retrying for up to %.0f s: %s", left, reasons)
        pauses = [f.retry_after() for _, f in failures if isinstance(f, Response)]
        time.sleep(min(max([self._pause * random.uniform(0.5, 1), *pauses]), left))
        self._pause = min(self._pause * 2, PAUSE_MAX)

    def _back_off(self, reason: str, retry_after: float, left: float) -> None:
        """Pauses after each refusal for overload, since all servers share one store."""
        self._round = []
        if left <= retry_after:
            remedy = f"try again later, or raise retry_for ({self._transport.retry_for:g} s)"
            if self._key:
                remedy += f"; a repeat is safe with idempotency_key={self._key!r}"
            raise UnavailableError(f"{reason}; the servers are overloaded: {remedy}", self._key)
        if self._overload_pause == OVERLOAD_PAUSE_MIN:
            log.warning("the servers are overloaded; backing off for up to %.0f s", left)
        time.sleep(min(max(self._overload_pause, retry_after) * random.uniform(1, 2), left))
        self._overload_pause = min(self._overload_pause * 2, OVERLOAD_PAUSE_MAX)
