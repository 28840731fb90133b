"""Shows a job's log while its outcome is awaited."""

from __future__ import annotations

import contextlib
import json
import sys
from collections.abc import Callable, Iterator

from . import logs
from .errors import AccessDeniedError
from .transport import NETWORK_ERRORS, Request, Transport, log


def show_log(
    transport: Transport,
    job_id: str,
    deadline: float | None,
    on_line: Callable[[str], object] | None,
) -> None:
    """The outcome counts even for a user who may not read logs."""
    lines = logs.lines(logs.chunks(transport, ["jobs", job_id, "log"], True, deadline))
    while True:
        try:
            line = next(lines)
        except StopIteration:
            return
        except AccessDeniedError as error:
            log.warning("the log of job %s cannot be shown: %s", job_id, error)
            return
        (on_line or sys.stderr.write)(line)


@contextlib.contextmanager
def reporting_interrupts(transport: Transport, job_id: str) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        status = _status(transport, job_id)
        log.warning("interrupted: job %s was not killed, and its status is %s", job_id, status)
        raise


def _status(transport: Transport, job_id: str) -> str:
    """One attempt, since the user wants to leave."""
    server, request = transport.servers[transport.preferred], Request("GET", ["jobs", job_id])
    with contextlib.suppress(*NETWORK_ERRORS, ValueError), transport.open(server, request) as reply:
        if reply.status == 200:
            return str(json.load(reply)["status"])
    return "unknown"
