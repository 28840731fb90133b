"""Turns the JSON values of a result into Python's."""

from __future__ import annotations

import base64
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Callable

from .types import SparkType

Decoder = Callable[[Any], Any]


def decoder(kind: SparkType) -> Decoder:
    """It raises `ValueError` for a value that Python's type cannot hold, such as the year 10000."""
    decode = _of_value(kind)
    if decode is None:
        return lambda value: value
    return lambda value: None if value is None else decode(value)


def _of_value(kind: SparkType) -> Decoder | None:
    parts = [decoder(child) for child in kind.children]
    if kind.name == "array":
        return lambda items: [parts[0](item) for item in items]
    if kind.name == "struct":
        return lambda fields: _struct(parts, fields)
    if kind.name == "map":
        # Python cannot hash a list or a dict, so a map with such keys stays a list of pairs.
        collect = list if kind.children[0].children else dict
        return lambda entries: collect(
            (parts[0](key), parts[1](value))
            for key, value in (entries.items() if isinstance(entries, dict) else entries)
        )
    return _duration if is_duration(kind) else _SIMPLE.get(kind.name)


def is_duration(kind: SparkType) -> bool:
    """Whether it is an interval of days to seconds. One with months has no fixed length."""
    return kind.name.startswith("interval ") and kind.name.split()[1] not in ("year", "month")


def _struct(parts: list[Decoder], fields: dict[str, Any]) -> dict[str, Any]:
    if len(parts) != len(fields):
        raise ValueError("the names of its fields look like types: rename them")
    return {name: decode(value) for decode, (name, value) in zip(parts, fields.items())}


def _timestamp(text: str) -> datetime:
    # `fromisoformat` reads `Z` only from Python 3.11 on.
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


def _duration(text: str) -> timedelta:
    seconds, _, fraction = text.strip("-PTS").partition(".")
    length = timedelta(seconds=int(seconds), microseconds=int(fraction.ljust(6, "0")))
    return -length if "-" in text else length


_SIMPLE: dict[str, Decoder] = {
    "float": float,
    "double": float,
    "decimal": Decimal,
    "binary": base64.b64decode,
    "date": date.fromisoformat,
    "time": time.fromisoformat,
    "timestamp": _timestamp,
    "timestamp_ntz": _timestamp,
}
