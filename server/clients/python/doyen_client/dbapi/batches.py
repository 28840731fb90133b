"""Joins the executions of an `INSERT INTO ... VALUES (...)`, since each query is a Spark job."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from decimal import Decimal
from typing import NamedTuple

from ..rows import parameter
from . import lexer
from .errors import ProgrammingError
from .parameters import Bindings, name_of, named

# A server takes 1 MiB. The rest is for the connection's settings.
BATCH_BYTES_MAX = 900_000
_DECIMAL_DIGITS_MAX = 38


class Insert(NamedTuple):
    """A statement that inserts one row, and has no parameters elsewhere."""

    head: str
    row: str

    @classmethod
    def of(cls, sql: str) -> Insert | None:
        statements = lexer.statements(sql)
        if len(statements) != 1 or not statements[0].outline().startswith("INSERT INTO "):
            return None
        tokens, depth = statements[0].tokens, 0
        for index in reversed(range(len(tokens))):
            depth += {")": 1, "(": -1}.get(tokens[index].text, 0)
            if depth == 0:
                break
        head = tokens[:index]
        is_row = tokens[index].text == "(" and index > 0 and head[-1].text.upper() == "VALUES"
        # With these, the values are only a part of the query.
        words = ("SELECT", "FROM", "REPLACE", "UNION", "EXCEPT", "INTERSECT", "MINUS")
        if not is_row or any(t.kind == "marker" or t.text.upper() in words for t in head):
            return None
        return cls(sql[: tokens[index].start], sql[tokens[index].start : tokens[-1].end])

    def batches(self, rows: Iterable[object]) -> Iterator[Batch]:
        """Rows may change their order, which a table does not keep anyway."""
        markers = [token for token in lexer.tokens(self.row) if token.kind == "marker"]
        names = [name_of(marker) for marker in markers]
        filling: list[Batch] = []
        for row in map(named, rows):
            for name in names:
                if name not in row:
                    raise ProgrammingError(f"a row has no value for :{name}")
            shape = [_shape(row[name]) for name in names]
            batch = next((batch for batch in filling if batch.takes(shape)), None)
            size = self._size(markers, row)
            if batch and batch.size + size > BATCH_BYTES_MAX:
                filling.remove(batch)
                yield batch
                batch = None
            if batch is None:
                batch = Batch(self.head, shape)
                filling.append(batch)
            batch.add(batch.bindings.rename(self.row, markers, row), shape, size)
        yield from filling

    def _size(self, markers: list[lexer.Token], row: Mapping[str, object]) -> int:
        alone = Bindings()
        text = alone.rename(self.row, markers, row)
        values = {name: parameter(name, value) for name, value in alone.values.items()}
        # In a batch, a marker has up to four more digits, in the text and beside its value.
        return len(json.dumps([text, values])) + 8 * len(values)


class _Shape(NamedTuple):
    """What decides whether Spark can give two values one type without changing either."""

    kind: object = None
    whole_digits: int = 0
    scale: int = 0

    def joined(self, other: _Shape) -> _Shape | None:
        if self.kind is None or other.kind is None:
            return other if self.kind is None else self
        whole, scale = max(self.whole_digits, other.whole_digits), max(self.scale, other.scale)
        fits = self.kind == other.kind and whole + scale <= _DECIMAL_DIGITS_MAX
        return _Shape(self.kind, whole, scale) if fits else None


class Batch:
    """The rows of one statement. Spark gives all values of a column in it the same type."""

    def __init__(self, head: str, shape: list[_Shape]) -> None:
        self.bindings = Bindings()
        self.rows: list[str] = []
        self.size = len(json.dumps(head))
        self._head = head
        self._shape = shape

    def add(self, row: str, shape: list[_Shape], size: int) -> None:
        self.rows.append(row)
        self.size += size
        self._shape = [own.joined(new) or own for own, new in zip(self._shape, shape)]

    def takes(self, shape: list[_Shape]) -> bool:
        return all(own.joined(new) for own, new in zip(self._shape, shape))

    def sql(self) -> str:
        return self._head + ", ".join(self.rows)


def _shape(value: object) -> _Shape:
    if value is None:
        return _Shape()
    if isinstance(value, Decimal) and value.is_finite():
        scale = max(-int(value.as_tuple().exponent), 0)
        return _Shape(Decimal, max(value.adjusted() + 1, 0), scale)
    if isinstance(value, datetime):
        return _Shape((datetime, value.tzinfo is None))
    if isinstance(value, Mapping):
        return _Shape((type(value), _kinds(value.keys()), _kinds(value.values())))
    if isinstance(value, (list, tuple)):
        return _Shape((list, _kinds(value)))
    return _Shape(type(value))


def _kinds(values: Iterable[object]) -> frozenset[object]:
    return frozenset(_shape(value).kind for value in values if value is not None)
