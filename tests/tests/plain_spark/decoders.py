"""Reads a row of each format into Spark's own representation, by the rules of the book.

Dates are days, times microseconds, and floats their bits. Structs are lists, maps lists of pairs.
"""

from __future__ import annotations

import base64
import json
import re
import struct
from datetime import date
from decimal import Decimal
from typing import Any

import pyarrow

NESTED = ("array", "map", "struct")
DAY_MICROS = 86_400_000_000
# The Gregorian calendar repeats after 400 years.
CYCLE_DAYS = 146_097


def has_equal_names(kind: Any) -> bool:
    if kind.typeName() == "struct":
        is_repeated = len(set(kind.names)) < len(kind.names)
        return is_repeated or any(has_equal_names(field.dataType) for field in kind)
    inner = getattr(kind, "elementType", getattr(kind, "valueType", None))
    return inner is not None and has_equal_names(inner)


def of_spark(frame: Any) -> Any:
    """Without PySpark's conversions, which cannot hold these values."""
    row = frame._jdf.queryExecution().executedPlan().executeCollect()[0]
    return _internal(row, frame._jdf.schema())


def _internal(value: Any, kind: Any) -> Any:
    def elements(array: Any, of: Any) -> list[Any]:
        return [_internal(array.get(at, of), of) for at in range(array.numElements())]

    if value is None or isinstance(value, int):
        return value
    name = kind.typeName()
    if name == "struct":
        types = [field.dataType() for field in kind.fields()]
        return [_internal(value.get(at, of), of) for at, of in enumerate(types)]
    if name == "array":
        return elements(value, kind.elementType())
    if name == "map":
        keys = elements(value.keyArray(), kind.keyType())
        return list(zip(keys, elements(value.valueArray(), kind.valueType())))
    if name == "string":
        return value.getBytes().decode()
    if name == "binary":
        return bytes(value)
    return _leaf(value, name) if isinstance(value, float) else Decimal(value.toString())


def of_session(row: list[Any], types: list[Any]) -> list[Any]:
    return [_json(value, kind) for value, kind in zip(row, types)]


def _of_json(body: bytes, types: list[Any]) -> list[Any]:
    return of_session(json.loads(body, parse_float=Decimal)["rows"][0], types)


def _of_csv(body: bytes, types: list[Any]) -> list[Any]:
    """The module ``csv`` cannot tell a null from an empty string."""
    fields = re.findall(r'("(?:[^"]|"")*"|[^,"\r\n]*)[,\n]', body.decode().partition("\n")[2])
    row = []
    for field, kind in zip(fields, types):
        text = field[1:-1].replace('""', '"') if field.startswith('"') else field or None
        is_json = text is not None and kind.typeName() in NESTED
        row.append(_json(json.loads(str(text), parse_float=Decimal) if is_json else text, kind))
    return row


def _of_arrow(body: bytes, types: list[Any]) -> list[Any]:
    table = pyarrow.ipc.open_stream(body).read_all()
    table.validate(full=True)
    return [_arrow(column[0], kind) for column, kind in zip(table.columns, types)]


FORMATS = {"json": _of_json, "csv": _of_csv, "arrow": _of_arrow}


def _arrow(value: Any, kind: Any) -> Any:
    name = kind.typeName()
    if not value.is_valid:
        return None
    if name == "struct":
        return [_arrow(value[field.name], field.dataType) for field in kind]
    if name == "array":
        return [_arrow(item, kind.elementType) for item in value.values]
    if name == "map":
        pairs = value.values
        return [(_arrow(pair[0], kind.keyType), _arrow(pair[1], kind.valueType)) for pair in pairs]
    return value.value if pyarrow.types.is_temporal(value.type) else _leaf(value.as_py(), name)


def _json(value: Any, kind: Any) -> Any:
    name = kind.typeName()
    if value is None:
        return None
    if name == "struct":
        # A session has another form for equal names.
        items = value["values"] if "schema" in value else [value[field.name] for field in kind]
        return [_json(item, field.dataType) for item, field in zip(items, kind)]
    if name == "array":
        return [_json(item, kind.elementType) for item in value]
    if name == "map":
        pairs = value.items() if isinstance(value, dict) else value
        return [(_json(key, kind.keyType), _json(item, kind.valueType)) for key, item in pairs]
    return _leaf(value, name)


def _leaf(value: Any, name: str) -> Any:
    if name in ("float", "double"):
        return struct.pack(f">{name[0]}", float(value)).hex()
    if name in ("byte", "short", "integer", "long", "decimal"):
        return Decimal(value)
    if name == "boolean":
        return json.loads(value) if isinstance(value, str) else value
    if name == "binary" and not isinstance(value, bytes):
        # A session gives signed bytes, which are text as the key of a map.
        if isinstance(value, str) and not value.startswith("["):
            return base64.b64decode(value, validate=True)
        return bytes(byte % 256 for byte in json.loads(str(value)))
    if name == "date":
        return _days(value)
    if name in ("timestamp", "timestamp_ntz"):
        # As the key of a session's map it has a space and no zone.
        zone = "Z" if name == "timestamp" and " " not in value else ""
        day, *time = _groups(rf"(.+)[T ](\d\d):(\d\d)(?::([\d.]+))?{zone}", value)
        return _days(day) * DAY_MICROS + _micros(*time)
    if name == "daytimeinterval":
        sign, *time = _groups(r"(-?)PT(?:(.+)H)?(?:(.+)M)?(?:(.+)S)?", value)
        return int(f"{sign}1") * _micros(*time)
    if name == "yearmonthinterval":
        iso = r"()P(?:(.+)Y)?(?:(.+)M)?(?:0D)?"
        form = iso if value.startswith("P") else r"INTERVAL '(-?)(\d+)-(\d+)' YEAR TO MONTH"
        sign, years, months = _groups(form, value)
        return int(f"{sign}1") * (12 * int(years) + int(months))
    return value


def _groups(pattern: str, text: str) -> tuple[str, ...]:
    found = re.fullmatch(pattern, text)
    if found is None:
        raise ValueError(f"{text} does not match {pattern}")
    return found.groups("0")


def _days(text: str) -> int:
    year, month, day = map(int, _groups(r"([+-]?\d{4,})-(\d\d)-(\d\d)", text))
    cycles, rest = divmod(year - 2000, 400)
    return cycles * CYCLE_DAYS + (date(2000 + rest, month, day) - date(1970, 1, 1)).days


def _micros(hours: str, minutes: str, seconds: str) -> int:
    return int((int(hours) * 3600 + int(minutes) * 60 + Decimal(seconds)) * 1_000_000)
