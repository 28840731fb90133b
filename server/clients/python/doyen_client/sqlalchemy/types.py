"""Spark's types in SQLAlchemy: those that it lacks, and the type of a reflected column."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Callable

from sqlalchemy import types
from sqlalchemy.engine import make_url
from sqlalchemy.sql import type_api

from ..dbapi import Struct
from ..dbapi.types import SparkType
from ..dbapi.values import is_duration

Processor = Callable[[Any], Any]


class STRING(types.String):
    __visit_name__ = "STRING"


class TINYINT(types.Integer):
    __visit_name__ = "TINYINT"


class INTERVAL(type_api.NativeForEmulated, types.TypeEngine):
    """An interval of days to seconds. `sqlalchemy.Interval` becomes one."""

    __visit_name__ = "INTERVAL"
    python_type = timedelta

    @property
    def _type_affinity(self) -> Any:
        return types.Interval

    @classmethod
    def adapt_emulated_to_native(cls, impl: Any, **_: Any) -> INTERVAL:
        return cls()

    def as_generic(self, allow_nulltype: bool = False) -> Any:
        return types.Interval()

    def literal_processor(self, dialect: Any) -> Processor:
        return lambda value: (
            f"make_dt_interval({value.days}, 0, 0, {value.seconds}.{value.microseconds:06})"
        )


class _Nested(types.TypeEngine):
    """Passes each part of a value through the processor of its own type."""

    hashable = False

    def __str__(self) -> str:
        """Tools show this, and SQLAlchemy's own would leave out the parts."""
        return str(self.compile(dialect=make_url("doyen://").get_dialect()()))

    def bind_processor(self, dialect: Any) -> Processor:
        return self._processor(lambda part: part.dialect_impl(dialect).bind_processor(dialect))

    def result_processor(self, dialect: Any, coltype: object) -> Processor:
        return self._processor(
            lambda part: part.dialect_impl(dialect).result_processor(dialect, None)
        )

    def _processor(self, of_part: Callable[[Any], Processor | None]) -> Processor:
        parts = [of_part(part) or (lambda value: value) for part in self._parts()]
        return lambda value: None if value is None else self._process(parts, value)

    def _parts(self) -> list[Any]:
        raise NotImplementedError

    def _process(self, parts: list[Processor], value: Any) -> Any:
        raise NotImplementedError


class ARRAY(_Nested):
    """`ARRAY(String)`. Unlike `sqlalchemy.ARRAY`, it may hold arrays."""

    __visit_name__ = "ARRAY"
    python_type = list

    def __init__(self, item_type: Any) -> None:
        self.item_type = type_api.to_instance(item_type)

    def _parts(self) -> list[Any]:
        return [self.item_type]

    def _process(self, parts: list[Processor], value: Any) -> Any:
        return [parts[0](item) for item in value]


class MAP(_Nested):
    """`MAP(String, Integer)`."""

    __visit_name__ = "MAP"
    python_type = dict

    def __init__(self, key_type: Any, value_type: Any) -> None:
        self.key_type = type_api.to_instance(key_type)
        self.value_type = type_api.to_instance(value_type)

    def _parts(self) -> list[Any]:
        return [self.key_type, self.value_type]

    def _process(self, parts: list[Processor], value: Any) -> Any:
        if isinstance(value, Mapping):
            return {parts[0](key): parts[1](item) for key, item in value.items()}
        return [(parts[0](key), parts[1](item)) for key, item in value]


class STRUCT(_Nested):
    """`STRUCT({"city": String, "zip": Integer})`. A field that a value lacks is null."""

    __visit_name__ = "STRUCT"
    python_type = dict

    def __init__(self, fields: Any) -> None:
        # A tuple, since it is a part of the key of SQLAlchemy's cache of statements.
        self.fields = tuple(
            (name, type_api.to_instance(kind)) for name, kind in dict(fields).items()
        )

    def _parts(self) -> list[Any]:
        return [kind for _, kind in self.fields]

    def _process(self, parts: list[Processor], value: Any) -> Any:
        names = [name for name, _ in self.fields]
        for name in value.keys() - names:
            raise ValueError(f"the struct has no field {name}: expected {', '.join(names)}")
        return Struct((name, part(value.get(name))) for name, part in zip(names, parts))


class _Number:
    """Converts whichever number Spark returns, since that follows the expression."""

    asdecimal: bool
    _effective_decimal_return_scale: int

    def bind_processor(self, dialect: Any) -> None:
        return None

    def result_processor(self, dialect: Any, coltype: object) -> Processor:
        if not self.asdecimal:
            return lambda value: None if value is None else float(value)
        scale = self._effective_decimal_return_scale
        return lambda value: (
            Decimal(f"{value:.{scale}f}") if isinstance(value, (int, float)) else value
        )


class _Numeric(_Number, types.Numeric):
    pass


class _Float(_Number, types.Float):
    pass


class _Date(types.Date):
    def literal_processor(self, dialect: Any) -> Processor:
        return lambda value: f"DATE '{date.isoformat(value)}'"


class _DateTime(types.DateTime):
    def literal_processor(self, dialect: Any) -> Processor:
        def literal(value: date) -> str:
            is_aware = isinstance(value, datetime) and value.tzinfo is not None
            return f"{'TIMESTAMP_LTZ' if is_aware else 'TIMESTAMP_NTZ'} '{value.isoformat()}'"

        return literal


class _Time(types.Time):
    """Spark 3.5 has no such type, so it is stored as text that sorts in the same order."""

    def literal_processor(self, dialect: Any) -> Processor:
        return lambda value: f"'{value.isoformat()}'"

    def result_processor(self, dialect: Any, coltype: object) -> Processor:
        return lambda value: time.fromisoformat(value) if isinstance(value, str) else value


class _Binary(types.LargeBinary):
    def literal_processor(self, dialect: Any) -> Processor:
        return lambda value: f"X'{value.hex()}'"


COLSPECS = {
    types.Numeric: _Numeric,
    types.Float: _Float,
    types.Date: _Date,
    types.DateTime: _DateTime,
    types.Time: _Time,
    types.Interval: INTERVAL,
    types.LargeBinary: _Binary,
}

_PLAIN: dict[str, Callable[[], Any]] = {
    "boolean": types.BOOLEAN,
    "tinyint": TINYINT,
    "smallint": types.SMALLINT,
    "int": types.INTEGER,
    "bigint": types.BIGINT,
    "float": types.REAL,
    # SQLAlchemy 1.4 has no type for it.
    "double": getattr(types, "DOUBLE", types.Float),
    "string": STRING,
    "binary": types.LargeBinary,
    "date": types.DATE,
    "time": types.TIME,
    "timestamp": lambda: types.TIMESTAMP(timezone=True),
    "timestamp_ntz": types.TIMESTAMP,
}


def reflected(kind: SparkType) -> Any:
    """`NullType` for a type without a match, whose values then stay as the driver returns them."""
    parts = [reflected(child) for child in kind.children]
    if kind.name == "array":
        return ARRAY(*parts)
    if kind.name == "map":
        return MAP(*parts)
    if kind.name == "struct":
        return STRUCT(zip(kind.fields, parts))
    if kind.name == "decimal":
        return types.DECIMAL(kind.size, kind.scale)
    if kind.name in ("char", "varchar"):
        return (types.CHAR if kind.name == "char" else types.VARCHAR)(kind.size)
    return INTERVAL() if is_duration(kind) else _PLAIN.get(kind.name, types.NullType)()
