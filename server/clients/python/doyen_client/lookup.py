"""Finds jobs by what people type: the beginning of an id, a date or an age."""

from __future__ import annotations

import re
from datetime import date, datetime, timedelta, timezone
from typing import TYPE_CHECKING

from .errors import AmbiguousIdError
from .models import Job
from .transport import Request, Transport, log

if TYPE_CHECKING:
    from typing import Union

    Moment = Union[datetime, date, timedelta, str]

CANDIDATES_MAX = 10
# Fewer characters are common to jobs of different minutes, and "0" begins every id.
TO_CHANGE_LENGTH_MIN = 8
_FORM = "00000000-0000-0000-0000-000000000000"


def whole_id(transport: Transport, text: str) -> str:
    """A text that begins no id stays as it is, and the server reports it."""
    form = re.sub("[0-9a-fA-F]", "0", text)
    if not (0 < len(form) < len(_FORM) and _FORM.startswith(form)):
        return text
    query = {"idPrefix": text, "limit": CANDIDATES_MAX}
    jobs = [Job.from_json(job) for job in transport.call(Request("GET", ["jobs"], query)).json()]
    if not all(job.id.startswith(text.lower()) for job in jobs):
        log.warning("this server is too old to find a job by a part of its id; give the whole id")
        return text
    if len(jobs) > 1:
        raise AmbiguousIdError(text, jobs)
    return jobs[0].id if jobs else text


def whole_id_to_change(transport: Transport, text: str) -> str:
    """The same for a job that is killed or run again, which a stray number must not select."""
    job_id = whole_id(transport, text)
    if job_id != text and len(text) < TO_CHANGE_LENGTH_MIN:
        raise ValueError(
            f"{text} is too short to be sure that you mean job {job_id}; "
            f"give at least {TO_CHANGE_LENGTH_MIN} characters of the id"
        )
    return job_id


def time_text(moment: Moment | None) -> str | None:
    """The server reads text, so that it means the same in every client."""
    if isinstance(moment, timedelta):
        if moment < timedelta(0):
            raise ValueError("a timedelta is the time before now, and cannot be negative")
        moment = datetime.now(timezone.utc) - moment
    if isinstance(moment, datetime):
        return moment.astimezone(timezone.utc).isoformat()
    return moment.isoformat() if isinstance(moment, date) else moment
