"""Prepares parameters for Spark, which binds only simple values.

A nested value becomes a call such as `array(:_p0, :_p1)`, so no value is written into the text.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, Dict

from ..rows import parameter
from . import lexer
from .errors import ProgrammingError

Binary = bytes
Date = date
Time = time
Timestamp = datetime


def DateFromTicks(ticks: float) -> date:
    """The local date at this Unix time."""
    return date.fromtimestamp(ticks)


def TimeFromTicks(ticks: float) -> time:
    """The local time of day at this Unix time."""
    return datetime.fromtimestamp(ticks).time()


def TimestampFromTicks(ticks: float) -> datetime:
    """The instant of this Unix time."""
    return datetime.fromtimestamp(ticks, timezone.utc)


class Struct(Dict[str, object]):
    """A parameter that is a struct, with its fields in order. A plain dict is a map."""


def named(parameters: object) -> Mapping[str, object]:
    """Checks the parameters of one execution."""
    if isinstance(parameters, Mapping):
        return parameters
    if parameters is None or (isinstance(parameters, (list, tuple)) and not parameters):
        return {}
    raise ProgrammingError(
        f"the parameters are a {type(parameters).__name__}: write :name in the statement, and "
        "pass a dict"
    )


class Bindings:
    """The simple values of one request, by the names of their markers."""

    def __init__(self) -> None:
        self.values: dict[str, object] = {}

    def bind(self, sql: str, parameters: Mapping[str, object]) -> str:
        """Adds the values that the text uses, and returns it with the markers for them.

        A marker keeps its name if its value is simple.
        """
        markers = [token for token in lexer.tokens(sql) if token.kind == "marker"]
        for name, value in parameters.items():
            if not isinstance(value, _COMPOSED):
                self.values[name] = _simple(name, value)
        composed = {name: value for name, value in parameters.items() if name not in self.values}
        return self.rename(sql, markers, composed)

    def rename(self, sql: str, markers: list[lexer.Token], parameters: Mapping[str, object]) -> str:
        """Like `bind`, but each of these parameters gets new markers."""
        parts, position = [], 0
        for marker in markers:
            name = name_of(marker)
            if name in parameters:
                parts += [sql[position : marker.start], self._expression(name, parameters[name])]
                position = marker.end
        return "".join([*parts, sql[position:]])

    def _expression(self, name: str, value: object) -> str:
        if isinstance(value, Mapping):
            function = "named_struct" if isinstance(value, Struct) else "map"
            return self._call(name, function, (part for pair in value.items() for part in pair))
        if isinstance(value, (list, tuple)):
            return self._call(name, "array", value)
        if isinstance(value, timedelta):
            seconds = Decimal(f"{value.seconds}.{value.microseconds:06}")
            return self._call(name, "make_dt_interval", [value.days, 0, 0, seconds])
        marker = f"_p{len(self.values)}"
        while marker in self.values:
            marker += "_"
        self.values[marker] = _simple(name, value)
        return f":{marker}"

    def _call(self, name: str, function: str, arguments: Iterable[object]) -> str:
        return f"{function}({', '.join(self._expression(name, item) for item in arguments)})"


_COMPOSED = (Mapping, list, tuple, timedelta)


def name_of(marker: lexer.Token) -> str:
    return lexer.unquoted(marker.text[1:])


def _simple(name: str, value: Any) -> object:
    if isinstance(value, memoryview):
        return bytes(value)
    if isinstance(value, time):
        return value.isoformat()
    # NumPy's booleans and short floats are no instances of Python's.
    if type(value).__module__ == "numpy" and getattr(value, "ndim", None) == 0:
        kind = {"b": bool, "f": float}.get(value.dtype.kind)
        value = kind(value) if kind else value
    try:
        parameter(name, value)
    except (TypeError, ValueError) as error:
        raise ProgrammingError(f"cannot bind :{name}: {error}") from error
    return value
