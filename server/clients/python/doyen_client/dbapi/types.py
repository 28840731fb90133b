"""Spark's types: their names as it prints them, and the type objects of PEP 249."""

from __future__ import annotations

import re
from typing import NamedTuple

_SIMPLE = re.compile(
    r"(interval)(?: \w+(?: to \w+)?)?|(\w+)(?:\((\d+)(?:, ?(\d+))?\))?(?: collate [\w.]+)?"
)
# Spark does not quote a field's name, so it ends at the first colon before a type.
_FIELD = re.compile(
    r"(.*?):(?=(?:array|map|struct)<|(?:(?:tiny|small|big)?int|boolean|float|double|decimal|string"
    r"|(?:var)?char|binary|date|time(?:stamp(?:_ntz)?)?|interval|void|variant)\b)",
    re.DOTALL,
)


class SparkType(NamedTuple):
    name: str
    """Without arguments, such as `decimal` or `array`. That of an interval has its units."""
    size: int | None = None
    """A precision or a length."""
    scale: int | None = None
    children: tuple[SparkType, ...] = ()
    """The type of an array's items, of a map's keys and values, or of each field."""
    fields: tuple[str, ...] = ()


class TypeObject:
    """Equal to the `type_code` of each column of its kind."""

    def __init__(self, *names: str) -> None:
        self._names = names

    def __eq__(self, other: object) -> bool:
        if isinstance(other, str):
            return re.split(r"\W", other)[0] in self._names
        return other is self

    def __hash__(self) -> int:
        return hash(self._names)

    def __repr__(self) -> str:
        return f"TypeObject{self._names}"


STRING = TypeObject("string", "char", "varchar")
BINARY = TypeObject("binary")
NUMBER = TypeObject("tinyint", "smallint", "int", "bigint", "float", "double", "decimal")
DATETIME = TypeObject("date", "time", "timestamp", "timestamp_ntz")
ROWID = TypeObject()


def parse(text: str) -> SparkType:
    """Reads a type such as `array<decimal(5,2)>`. One that is not understood is named `text`."""
    try:
        parsed, end = _type(text, 0)
    except ValueError:
        return SparkType(text)
    return parsed if end == len(text) else SparkType(text)


def _type(text: str, start: int) -> tuple[SparkType, int]:
    found = _SIMPLE.match(text, start)
    if not found:
        raise ValueError(text)
    name, position = found[2] or found[0], found.end()
    if name not in ("array", "map", "struct"):
        size, scale = (None if number is None else int(number) for number in found.group(3, 4))
        return SparkType(name, size, scale), position
    if text.startswith("struct<>", start):
        return SparkType(name), position + 2
    children: list[SparkType] = []
    fields: list[str] = []
    while text.startswith("," if children else "<", position):
        position += 1
        if name == "struct":
            field = _FIELD.match(text, position)
            if not field:
                raise ValueError(text)
            fields.append(field[1])
            position = field.end()
        child, position = _type(text, position)
        children.append(child)
    expected = {"array": 1, "map": 2}.get(name, len(fields))
    if not text.startswith(">", position) or len(children) != expected:
        raise ValueError(text)
    return SparkType(name, children=tuple(children), fields=tuple(fields)), position + 1
