"""The exceptions of PEP 249, and which of them a failure of Spark or of a server becomes."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator

from ..errors import DoyenError, JobFailedError, RequestError
from ..models import Job


class Warning(Exception):
    """A warning about a query. It is not raised: `Cursor.messages` has it."""


class Error(DoyenError):
    """The base of the driver's errors.

    `error_class` is Spark's name for the error, such as `TABLE_OR_VIEW_NOT_FOUND`. Spark 3.5 tells
    no `sqlstate`. Like `job_id`, they are None where they are unknown.
    """

    error_class: str | None = None
    sqlstate: str | None = None
    job_id: str | None = None


class InterfaceError(Error):
    """An option of the connection is invalid, or the connection or cursor is closed."""


class DatabaseError(Error):
    """The query has failed, for a reason that no subclass names."""


class DataError(DatabaseError):
    """A value is out of range or malformed."""


class OperationalError(DatabaseError):
    """A server is unavailable or refuses the user, or the query was stopped."""


class IntegrityError(DatabaseError):
    """A row violates a constraint."""


class InternalError(DatabaseError):
    """Spark reports a fault of its own."""


class ProgrammingError(DatabaseError):
    """The statement or its parameters are wrong, or it names something that does not exist."""


class NotSupportedError(DatabaseError):
    """Spark, the table's format or the driver cannot do this."""


# By the first two characters of a SQLSTATE.
_STATES: dict[str, type[Error]] = {
    "08": OperationalError,
    "0A": NotSupportedError,
    "21": DataError,
    "22": DataError,
    "23": IntegrityError,
    "42": ProgrammingError,
    "53": OperationalError,
    "54": OperationalError,
    "57": OperationalError,
    "58": OperationalError,
    "XX": InternalError,
}
# By the beginning of an error class, for a Spark that tells no SQLSTATE.
_CLASSES: tuple[tuple[str, type[Error]], ...] = (
    (r"UNSUPPORTED_|NOT_SUPPORTED_", NotSupportedError),
    (r"INTERNAL_ERROR", InternalError),
    (r"NOT_NULL_ASSERT|DELTA_NOT_NULL_CONSTRAINT|DELTA_VIOLATE_CONSTRAINT", IntegrityError),
    (r"CAST_|CANNOT_PARSE_|MALFORMED_|EXCEED_LIMIT_LENGTH|NULL_MAP_KEY|DUPLICATED_MAP", DataError),
    (r"\w*(OVERFLOW|BY_ZERO|VALUE_OUT_OF_RANGE)|INVALID_ARRAY_INDEX|\w*TOO_MANY_ROWS", DataError),
)
# By the exceptions in the stack, for an error without a class.
_CAUSES: tuple[tuple[str, type[Error]], ...] = (
    (r"UnsupportedOperationException", NotSupportedError),
    (r"(Analysis|Parse|NoSuch(Table|Namespace|Database)|AlreadyExists)Exception", ProgrammingError),
    (r"CatalogNotFoundException", ProgrammingError),
    (r"(Arithmetic|NumberFormat|DateTime)Exception", DataError),
    (r"OutOfMemoryError|IOException|FileNotFoundException", OperationalError),
)
_PLACE = re.compile(r"statement (\d+) of (\d+), line (\d+)(; no statement)?[^:]*: ")


@contextlib.contextmanager
def translated(preamble: int = 0) -> Iterator[None]:
    """Raises the client's errors as the driver's.

    `preamble` counts the statements, one to a line, that the driver has put before the user's.
    """
    try:
        yield
    except Error:
        raise
    except JobFailedError as error:
        raise _of_job(error.job, preamble) from error
    except RequestError as error:
        kind = ProgrammingError if error.status in (400, 413) else OperationalError
        raise kind(str(error)) from error
    except DoyenError as error:
        raise OperationalError(str(error)) from error


def _of_job(job: Job, preamble: int) -> Error:
    failure = job.error
    error: Error
    if job.status == "ERROR" and failure and failure.error_class == "doyen.QueryFailed":
        # What follows quotes the user's text, which may have anything in it.
        reason = failure.message.partition("\n== SQL")[0]
        named = re.search(r"(?:^|: )\[([A-Z][A-Z0-9_.]+)\] ", reason)
        stated = re.search(r"SQLSTATE: ([0-9A-Z]{5})", reason)
        name, state = named[1] if named else None, stated[1] if stated else None
        error = _kind(name, state, failure.stack)(_renumbered(failure.message, preamble))
        error.error_class, error.sqlstate = name, state
    elif job.status == "ERROR" and failure and failure.error_class == "java.lang.Throwable":
        # The context has refused a query that had waited in its queue.
        error = ProgrammingError(failure.message)
    else:
        error = OperationalError(str(JobFailedError(job)))
    error.job_id = job.id
    return error


def _kind(name: str | None, state: str | None, stack: str) -> type[Error]:
    if state and state[:2] in _STATES:
        return _STATES[state[:2]]
    causes = " ".join(re.findall(r"^Caused by: ([\w.$]+)", stack, re.MULTILINE))
    kinds = [kind for pattern, kind in _CLASSES if re.match(pattern, name or "")]
    kinds += [kind for pattern, kind in _CAUSES if re.search(pattern, causes)]
    return kinds[0] if kinds else DatabaseError


def _renumbered(message: str, preamble: int) -> str:
    """The message with its place counted in the user's text."""
    place = _PLACE.match(message)
    if not place:
        return message
    index, count, line = (int(number) - preamble for number in place.groups()[:3])
    reason = message[place.end() :]
    if index < 1:
        return f"the connection's catalog or schema cannot be used: {reason}"
    if count == 1:
        return f"line {line}: {reason}"
    ran = "no statement has run" if place[4] or index == 1 else "those before it have run"
    return f"statement {index} of {count}, line {line}; {ran}: {reason}"
