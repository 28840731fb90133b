"""Reads a log. Offsets are the same at every server, so a broken stream resumes anywhere."""

from __future__ import annotations

import codecs
import time
from collections.abc import Iterable, Iterator, Sequence

from .errors import DoyenError, IncompleteOutputError
from .transport import NETWORK_ERRORS, Request, Response, Retries, Transport, log

RESUME_PAUSE = 0.2
# A stream that has lasted this long was no failure of its server, even if it broke later.
HEALTHY_AFTER = 2.0
# A longer line comes in pieces, so that a log without line ends cannot fill the memory.
LINE_MAX = 1024 * 1024
MIXED = "the server or driver has not kept the streams apart: stdout has the whole log"


def chunks(
    transport: Transport,
    segments: Sequence[str],
    follow: bool,
    deadline: float | None = None,
    stream: str | None = None,
) -> Iterator[bytes]:
    """With a `deadline` of `time.monotonic` it polls, since a quiet stream would outlast that."""
    retries = Retries(transport)
    offset = 0
    must_be_whole, missing = stream == "stdout", None
    while True:
        query = {"from": offset, "follow": follow and deadline is None, "stream": stream}
        request = Request("GET", segments, query)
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
                if stream and "Doyen-Log-Stream" not in response.msg:
                    if offset > 0:
                        raise ConnectionError("this server of an earlier release cannot resume it")
                    log.warning(MIXED)
                    if not must_be_whole:
                        return
                    stream = None
                opened_at = time.monotonic()
                first = int(response.msg["Doyen-Log-Offset"])
                if first > offset:
                    log.warning("bytes %d to %d of the log are no longer kept", offset, first)
                    missing = "only the end of a log is kept (doyen.max-log-size)"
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
                missing = "the driver died, so the end of the log may be missing"
                log.warning(missing)
            if "Doyen-Log-Mixed" in response.msg:
                log.warning(MIXED)
            if must_be_whole and (missing := response.msg.get("Doyen-Log-Loss", missing)):
                raise IncompleteOutputError(f"the standard output is incomplete: {missing}")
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
