"""Reads a log. Offsets are the same at every server, so a broken stream resumes anywhere."""

from __future__ import annotations

import codecs
import time
from collections.abc import Iterable, Iterator, Sequence

from .errors import DoyenError
from .transport import NETWORK_ERRORS, Request, Response, Retries, Transport, log

RESUME_PAUSE = 0.2
# A stream that has lasted this long was no failure of its server, even if it broke later.
HEALTHY_AFTER = 2.0
# A longer line comes in pieces, so that a log without line ends cannot fill the memory.
LINE_MAX = 1024 * 1024


def chunks(
    transport: Transport, segments: Sequence[str], follow: bool, deadline: float | None = None
) -> Iterator[bytes]:
    """With a `deadline` of `time.monotonic` it polls, since a quiet stream would outlast that."""
    retries = Retries(transport)
    offset = 0
    while True:
        request = Request("GET", segments, {"from": offset, "follow": follow and deadline is None})
        opened_at = None
        try:
            with transport.open(retries.server, request) as response:
                if response.status != 200:
                    refusal = Response(response.status, response.msg, response.read())
                    if not refusal.is_retryable():
                        raise refusal.error()
                    retries.after(refusal)
                    continue
                if "Doyen-Log-Offset" not in response.msg:
                    raise DoyenError("the response is not that of a Doyen server")
                opened_at = time.monotonic()
                first = int(response.msg["Doyen-Log-Offset"])
                if first > offset:
                    log.warning("bytes %d to %d of the log are no longer kept", offset, first)
                offset = first
                while chunk := response.read1(64 * 1024):
                    offset += len(chunk)
                    retries.reset()
                    yield chunk
        except NETWORK_ERRORS as error:
            # A quiet log ends here too, by the timeout of its socket.
            if opened_at is not None and time.monotonic() - opened_at > HEALTHY_AFTER:
                retries.reset()
            retries.after(error)
            continue
        state = response.msg["Doyen-Log-State"]
        if offset >= int(response.msg["Doyen-Log-End"]) and not (follow and state == "open"):
            if state == "truncated":
                log.warning("the driver died, so the end of the log may be missing")
            return
        if deadline is not None and time.monotonic() >= deadline:
            return
        time.sleep(RESUME_PAUSE)


def lines(source: Iterable[bytes]) -> Iterator[str]:
    """Each with its line end. Bytes that are not UTF-8 become U+FFFD."""
    rest = ""
    for text in codecs.iterdecode(source, "utf-8", "replace"):
        *complete, rest = (rest + text).split("\n")
        yield from (line + "\n" for line in complete)
        if len(rest) >= LINE_MAX:
            yield rest
            rest = ""
    if rest:
        yield rest
