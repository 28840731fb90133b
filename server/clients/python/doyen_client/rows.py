"""The rows of a query. Offsets are the same at every server, so a broken stream resumes there."""

from __future__ import annotations

import base64
import importlib
import math
import numbers
from collections.abc import Iterator
from datetime import date, datetime
from decimal import Decimal
from typing import Any

from .errors import DoyenError
from .transport import NETWORK_ERRORS, Request, Response, Retries, Transport

PAGE_ROWS = 10_000


class Rows:
    """The result of a query that has finished. Each way to read it fetches it from the servers.

    Iterating needs no other package, and yields each row as a list of JSON values.
    """

    def __init__(self, transport: Transport, job_id: str, count: int, warnings: list[str]) -> None:
        self._transport = transport
        self.job_id = job_id
        self.row_count = count
        self.warnings = warnings

    def __repr__(self) -> str:
        return f"Rows(job_id={self.job_id!r}, row_count={self.row_count})"

    def __iter__(self) -> Iterator[list[Any]]:
        for offset in range(0, self.row_count, PAGE_ROWS):
            yield from self._page(offset, PAGE_ROWS)["rows"]

    def columns(self) -> list[tuple[str, str]]:
        """The name of each column, and its type in Spark."""
        return [(column["name"], column["type"]) for column in self._page(0, 0)["columns"]]

    def to_arrow(self) -> Any:
        """A `pyarrow.Table`."""
        return _optional("pyarrow").Table.from_batches(list(self.batches()))

    def to_pandas(self) -> Any:
        """A `pandas.DataFrame` with Arrow's types, since NumPy's round integers beside nulls."""
        table = self.to_arrow()
        # pyarrow would cast all columns of one name to the type of the last.
        numbered = table.rename_columns([str(index) for index in range(table.num_columns)])
        frame = numbered.to_pandas(types_mapper=_optional("pandas").ArrowDtype)
        frame.columns = table.column_names
        return frame

    def batches(self) -> Iterator[Any]:
        """Yields `pyarrow.RecordBatch`es of about a mebibyte; at least one, which may be empty."""
        pyarrow = _optional("pyarrow")
        retries = Retries(self._transport)
        offset = 0
        while True:
            request = self._request(format="arrow", offset=offset)
            failure: Exception | Response = DoyenError("the rows ended too early")
            try:
                with self._transport.open(retries.server, request) as response:
                    if response.status != 200:
                        failure = Response(response.status, response.msg, response.read())
                        if not failure.is_retryable():
                            raise failure.error()
                    else:
                        for batch in pyarrow.ipc.open_stream(response):
                            offset += batch.num_rows
                            retries.reset()
                            yield batch
                            if offset >= self.row_count:
                                return
            except (*NETWORK_ERRORS, pyarrow.ArrowInvalid) as error:
                failure = error
            retries.after(failure)

    def _page(self, offset: int, limit: int) -> Any:
        return self._transport.call(self._request(offset=offset, limit=limit)).json()

    def _request(self, **query: object) -> Request:
        return Request("GET", ["jobs", self.job_id, "rows"], query)


def parameter(name: str, value: object) -> object:
    """A parameter as JSON, with its type where JSON has none."""
    if value is None or isinstance(value, (bool, str)):
        return value
    if isinstance(value, numbers.Integral):
        return int(value)
    if isinstance(value, float):
        text = repr(float(value)) if math.isfinite(value) else str(Decimal(value))
        return {"type": "double", "value": text}
    if isinstance(value, Decimal):
        return {"type": "decimal", "value": str(value)}
    if isinstance(value, datetime):
        kind = "timestamp_ntz" if value.utcoffset() is None else "timestamp"
        return {"type": kind, "value": value.isoformat()}
    if isinstance(value, date):
        return {"type": "date", "value": value.isoformat()}
    if isinstance(value, (bytes, bytearray)):
        return {"type": "binary", "value": base64.b64encode(value).decode()}
    raise TypeError(
        f"the parameter {name} is a {type(value).__name__}: expected None, bool, str, int, float, "
        "Decimal, date, datetime or bytes"
    )


def _optional(package: str) -> Any:
    try:
        return importlib.import_module(package)
    except ImportError as error:
        raise ImportError(f"this needs {package}: run `pip install {package}`") from error
