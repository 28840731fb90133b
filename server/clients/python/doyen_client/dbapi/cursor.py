"""Executes queries and fetches their rows."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any, NamedTuple

from ..rows import Rows
from . import types, values
from .batches import Insert
from .errors import DataError, InterfaceError, ProgrammingError, Warning, translated
from .execution import Execution
from .parameters import Bindings, named
from .session import Session

if TYPE_CHECKING:
    from .connection import Connection


class Column(NamedTuple):
    """An item of `Cursor.description`."""

    name: str
    type_code: str
    """Its type in Spark, such as `decimal(10,2)`. It equals a type object such as `NUMBER`."""
    display_size: None = None
    internal_size: None = None
    precision: int | None = None
    scale: int | None = None
    null_ok: None = None


class Cursor:
    """Rows are tuples. They are fetched in pages, so a result need not fit into memory.

    A `timestamp` is a datetime in UTC, and a `timestamp_ntz` one without a zone. An interval of
    days to seconds is a timedelta, and one with months is text. An array is a list. A struct or a
    map is a dict, but a map with nested keys is a list of pairs.

    `rowcount` is -1 after a statement without a result, since Spark does not count what it writes.
    """

    def __init__(self, connection: Connection, session: Session) -> None:
        self.connection = connection
        self.arraysize = 1
        self.description: list[Column] | None = None
        self.rowcount = -1
        self.messages: list[tuple[type[Warning], Warning]] = []
        self._session = session
        self._execution: Execution | None = None
        self._is_running = False
        self._is_closed = False
        self._rows: Iterator[list[Any]] | None = None
        self._decoders: list[tuple[str, values.Decoder]] = []

    def __enter__(self) -> Cursor:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Cursor:
        return self

    def __next__(self) -> tuple[Any, ...]:
        row = self.fetchone()
        if row is None:
            raise StopIteration
        return row

    @property
    def job_id(self) -> str | None:
        """The job of the query that runs, or else of the last one."""
        return self._execution.job_id if self._execution else None

    def execute(
        self,
        operation: str,
        parameters: Mapping[str, object] | Sequence[object] | None = None,
        *,
        conf: Mapping[str, str | float] | None = None,
    ) -> Cursor:
        """Runs statements until they end; the rows of the last one are the result.

        `parameters` is a dict with the values of `:name`. A list is an array, a dict a map, and a
        `Struct` a struct. `conf` has settings for this query alone. Ctrl-C kills the query.
        """
        execution = self._begin()
        try:
            rows = self._execute(execution, operation, parameters, conf or {})
        finally:
            self._is_running = False
        if rows is not None:
            self._open(rows)
        return self

    def executemany(
        self,
        operation: str,
        seq_of_parameters: Iterable[Mapping[str, object]],
        *,
        conf: Mapping[str, str | float] | None = None,
    ) -> Cursor:
        """Runs a statement with each dict of parameters. After an error, what has run stays done.

        The rows of an `INSERT INTO ... VALUES (...)` are joined into few queries, and `rowcount`
        counts them. Any other statement is one query for each dict.
        """
        execution = self._begin()
        try:
            insert = Insert.of(operation)
            if insert is None:
                for parameters in seq_of_parameters:
                    self._execute(execution, operation, parameters, conf or {})
                return self
            self.rowcount = 0
            for batch in insert.batches(seq_of_parameters):
                self._note(
                    self._session.run(execution, batch.sql(), batch.bindings.values, conf or {})
                )
                self.rowcount += len(batch.rows)
        finally:
            self._is_running = False
        return self

    def fetchone(self) -> tuple[Any, ...] | None:
        return next(iter(self._fetch(1)), None)

    def fetchmany(self, size: int | None = None) -> list[tuple[Any, ...]]:
        return self._fetch(self.arraysize if size is None else size)

    def fetchall(self) -> list[tuple[Any, ...]]:
        return self._fetch(None)

    def cancel(self) -> None:
        """Kills the query that another thread executes, which then gets `OperationalError`."""
        if self._execution and self._is_running:
            with translated():
                self._execution.cancel()

    def close(self) -> None:
        """Also kills a query that runs."""
        self._is_closed = True
        self._rows = None
        self.cancel()

    def setinputsizes(self, sizes: object) -> None:
        """Has no effect, as PEP 249 allows."""

    def setoutputsize(self, size: int, column: int | None = None) -> None:
        """Has no effect, as PEP 249 allows."""

    def _begin(self) -> Execution:
        self._check_open()
        self.description, self.rowcount, self.messages, self._rows = None, -1, [], None
        self._execution = Execution(self.connection.client)
        self._is_running = True
        return self._execution

    def _execute(
        self, execution: Execution, sql: str, parameters: object, conf: Mapping[str, str | float]
    ) -> Rows | None:
        bindings = Bindings()
        sql = bindings.bind(sql, named(parameters))
        rows = self._session.execute(execution, sql, bindings.values, conf)
        if rows is not None:
            self._note(rows)
        return rows

    def _note(self, rows: Rows) -> None:
        self.messages += [(Warning, Warning(text)) for text in rows.warnings]

    def _open(self, rows: Rows) -> None:
        with translated():
            columns = [(name, text, types.parse(text)) for name, text in rows.columns()]
        if columns:
            self.description = [
                Column(name, text, precision=kind.size, scale=kind.scale)
                for name, text, kind in columns
            ]
            self._decoders = [(name, values.decoder(kind)) for name, _, kind in columns]
            self.rowcount, self._rows = rows.row_count, iter(rows)

    def _fetch(self, count: int | None) -> list[tuple[Any, ...]]:
        self._check_open()
        if self._rows is None:
            raise ProgrammingError("there is no result to fetch: execute a query that has one")
        # After a failure the result is gone, or else the next fetch would skip rows silently.
        rows, self._rows = self._rows, None
        with translated():
            fetched = [self._decoded(row) for row in islice(rows, count)]
        self._rows = rows
        return fetched

    def _decoded(self, row: list[Any]) -> tuple[Any, ...]:
        decoded = []
        for (name, decode), value in zip(self._decoders, row):
            try:
                decoded.append(decode(value))
            except ValueError as error:
                raise DataError(
                    f"Python cannot hold a value of the column {name} ({error}): cast it to string"
                ) from error
        return tuple(decoded)

    def _check_open(self) -> None:
        if self._is_closed:
            raise InterfaceError("the cursor is closed")
