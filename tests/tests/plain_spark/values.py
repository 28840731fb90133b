"""Values of every type, at their extremes and nested, in every format that Doyen writes rows in."""

from __future__ import annotations

from random import Random
from typing import Iterator, NamedTuple

import decoders
from doors import Doyen, StatementError
from doyen_client import JobFailedError
from plain import Plain
from shrinking import shrink, without_parts

TIMES = [
    "'0001-01-01 00:00:00'",
    "'1500-06-01 00:00:00'",
    "'1582-10-10 12:00:00'",
    "'1969-12-31 23:59:59.999999'",
    "'9999-12-31 23:59:59.000001'",
    "'-0044-03-15 01:02:03.5'",
    "'+200000-02-29 00:00:00'",
]
SPECIAL = ["'NaN'", "'Infinity'", "'-Infinity'", "'-0.0'", "0.1"]
# What is cast to each type.
LEAVES = {
    "boolean": ["true", "false"],
    "tinyint": ["-128", "127"],
    "smallint": ["-32768", "32767"],
    "int": [str(-(2**31)), str(2**31 - 1)],
    "bigint": [str(-(2**63)), str(2**63 - 1), str(2**53 + 1)],
    "float": [*SPECIAL, "'1.4E-45'", "'3.4028235E38'"],
    "double": [*SPECIAL, "'4.9E-324'", "'1.7976931348623157E308'", "'1E23'"],
    "decimal(38,0)": ["9" * 38, "-" + "9" * 38],
    "decimal(38,38)": ["0", "'-1E-38'", f"'0.{'9' * 38}'"],
    "decimal(18,2)": ["-0.05", "9999999999999999.99", "100"],
    "string": ["''", "' '", "'null'", r"""'a,"b"\r\n\\'""", r"'\u0000\u2028\ufeff'", "'é😀;--'"],
    "binary": ["x''", "x'00ff80'"],
    "date": [*TIMES, "'+5000000-01-01'"],
    "timestamp": TIMES,
    "timestamp_ntz": TIMES,
    "interval day to second": ["'-0 00:00:00.000001'", "'106751991 04:00:54.775807'"],
    "interval year to month": ["'-0-1'", "'178956970-7'", "'0-0'"],
}
NAMES = ["a", "a", "A", "a.b", 'é ,"']


class Value(NamedTuple):
    sql: str
    parts: tuple[Value, ...] = ()


def extremes() -> list[Value]:
    return [_leaf(text, kind) for kind, texts in LEAVES.items() for text in [*texts, "null"]]


def generate(seed: int) -> list[Value]:
    random = Random(seed)
    return [_value(random.getrandbits(32), random, depth=3) for _ in range(8)]


def _leaf(text: str, kind: str) -> Value:
    return Value(f"cast({text} as {kind})")


def _value(shape: int, random: Random, depth: int, is_key: bool = False) -> Value:
    """Values of one ``shape`` have one type."""
    types = Random(shape)
    kind = types.choice(["leaf", "array", "map", "struct"]) if depth else "leaf"
    first, second = (types.getrandbits(32) for _ in range(2))
    if kind == "leaf":
        name = types.choice(list(LEAVES))
        return _leaf(random.choice(LEAVES[name] + ["null"] * (not is_key)), name)
    if kind == "array":
        parts = [_value(first, random, depth - 1) for _ in range(2)]
        sql = f"slice(array({parts[0].sql}, {parts[1].sql}), 1, {random.choice([0, 2, 2, 2])})"
    elif kind == "map":
        parts = [_value(first, random, 0, is_key=True), _value(second, random, depth - 1)]
        sql = f"map({parts[0].sql}, {parts[1].sql})"
    else:
        parts = [_value(part, random, depth - 1) for part in (first, second)]
        names = types.sample(NAMES, 2)
        sql = f"named_struct('{names[0]}', {parts[0].sql}, '{names[1]}', {parts[1].sql})"
    return Value(f"if(true, null, {sql})" if random.random() < 0.1 else sql, tuple(parts))


def check(doyen: Doyen, plain: Plain, title: str, columns: list[Value]) -> None:
    if _difference(doyen, plain, columns) is not None:
        few = shrink(columns, _smaller, lambda fewer: _difference(doyen, plain, fewer))
        raise AssertionError(f"{title}, shrunk: {_select(few)}\n{_difference(doyen, plain, few)}")


def _smaller(columns: list[Value]) -> Iterator[list[Value]]:
    yield from without_parts(columns)
    yield from ([part] for column in columns for part in column.parts)


def _select(columns: list[Value]) -> str:
    return "select " + ", ".join(f"{column.sql} as c" for column in columns)


def _difference(doyen: Doyen, plain: Plain, columns: list[Value]) -> str | None:
    frame = plain.spark.sql(_select(columns))
    types = [field.dataType for field in frame.schema]
    expected = decoders.of_spark(frame)
    # A query refuses a struct with equal names, so the other columns are compared without it.
    served = [column for column, kind in zip(columns, types) if not decoders.has_equal_names(kind)]
    try:
        found = {"session": decoders.of_session(doyen.sql_cell(_select(columns))[0], types)}
        # Without a Spark job, and with one.
        for source in ("", " from range(1)"):
            job = doyen.query(_select(columns) + source).job_id
            for name, decode in decoders.FORMATS.items():
                found[name + source] = decode(doyen.call(f"/jobs/{job}/rows?format={name}"), types)
    except JobFailedError as error:
        if served == columns or "two fields named" not in str(error):
            return str(error)
    except (StatementError, ValueError) as error:
        return repr(error)
    for name, row in found.items():
        if row != expected:
            return f"{name} gives {row}, Spark {expected}"
    return _difference(doyen, plain, served) if served and served != columns else None
