"""Opens and closes connections."""

from __future__ import annotations

import threading
import weakref
from collections.abc import Mapping, Sequence
from typing import Any

from ..client import Client
from . import errors
from .cursor import Cursor
from .session import Session


def connect(
    urls: str | Sequence[str] | None = None,
    *,
    context: str | None = None,
    catalog: str | None = None,
    schema: str | None = None,
    conf: Mapping[str, str | float] | None = None,
    time_limit: float | None = None,
    **options: Any,
) -> Connection:
    """Returns a connection. It sends nothing before the first query.

    Queries run in `context`, or else in the caller's own. They begin in `catalog` and `schema` with
    the settings `conf`, and fail after running for `time_limit` seconds. `urls` and the `options`,
    such as `token`, are those of `Client`, with the same defaults from the environment.
    """
    try:
        if context == "":
            raise ValueError("expected the name of a context, or None for the caller's own")
        client = Client(urls, **options)
        session = Session(
            client,
            context=context,
            catalog=catalog,
            schema=schema,
            conf=conf or {},
            time_limit=time_limit,
        )
    except (ValueError, OSError) as error:
        raise errors.InterfaceError(str(error)) from error
    return Connection(client, session)


class Connection:
    """It holds nothing at a server, so it survives the loss of one and the restart of a context.

    Each query is a job with its own Spark session. The connection remembers the effect of `USE`,
    `SET` and `RESET`. A temporary view ends with its query, so one that is the last statement is
    refused. There are no transactions: each statement takes effect at once.
    """

    Warning = errors.Warning
    Error = errors.Error
    InterfaceError = errors.InterfaceError
    DatabaseError = errors.DatabaseError
    DataError = errors.DataError
    OperationalError = errors.OperationalError
    IntegrityError = errors.IntegrityError
    InternalError = errors.InternalError
    ProgrammingError = errors.ProgrammingError
    NotSupportedError = errors.NotSupportedError

    def __init__(self, client: Client, session: Session) -> None:
        self.client = client
        self._session = session
        self._lock = threading.Lock()
        self._cursors: weakref.WeakSet[Cursor] = weakref.WeakSet()
        self._is_closed = False

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def cursor(self) -> Cursor:
        cursor = Cursor(self, self._session)
        with self._lock:
            self._check_open()
            self._cursors.add(cursor)
        return cursor

    def commit(self) -> None:
        """Has no effect."""
        self._check_open()

    def rollback(self) -> None:
        """Undoes nothing. It does not fail, since pools and pandas call it unasked."""
        self._check_open()

    def close(self) -> None:
        """Closes its cursors, which kills their queries."""
        with self._lock:
            self._is_closed = True
            cursors = list(self._cursors)
        for cursor in cursors:
            cursor.close()

    def _check_open(self) -> None:
        if self._is_closed:
            raise errors.InterfaceError("the connection is closed")
