"""Runs the code of notebook cells in one namespace, and gives each an output in Livy's form.

A cell that ends with a magic also returns what it has printed, unlike one in Scala.
"""

from __future__ import annotations

import ast
import base64
import builtins
import datetime
import decimal
import io
import linecache
import math
import re
import traceback
from collections import Counter
from contextlib import suppress
from typing import Any, Iterable, Mapping

TABLE = "application/vnd.livy.table.v1+json"
_CANDIDATES_MAX = 1000
_ERROR_CHARACTERS_MAX = 64 * 1024
# The reader of results takes 100 levels.
_DEPTH_MAX = 90
# What a magic shows of a DataFrame or an RDD, as in Scala.
_ROWS_TAKEN = 10
# A subclass comes before its base.
_COLUMN_TYPES: list[tuple[Any, str]] = [
    (type(None), "NULL_TYPE"),
    (bool, "BOOLEAN_TYPE"),
    (int, "INT_TYPE"),
    (float, "DOUBLE_TYPE"),
    (decimal.Decimal, "DECIMAL_TYPE"),
    (datetime.datetime, "TIMESTAMP_TYPE"),
    (datetime.date, "DATE_TYPE"),
    ((list, tuple), "ARRAY_TYPE"),
    (dict, "MAP_TYPE"),
]


class UnknownMagic(Exception):  # noqa: N818 (Livy's name)
    """A line begins with `%` and a name that is no magic."""


class Cells:
    """The variables of a session."""

    def __init__(self, namespace: dict[str, Any]) -> None:
        self._namespace = namespace
        self._count = 0

    def run(self, code: str, *, is_exact: bool) -> dict[str, Any]:
        """The data by MIME type if the cell ends with a magic. Raises what the code raises."""
        self._count += 1
        name = f"<cell {self._count}>"
        linecache.cache[name] = (len(code), None, code.splitlines(True), name)
        data: dict[str, Any] = {}
        for part in _parts(code, name):
            if isinstance(part, str):
                data = self._magic(part)
            elif part.body:
                data = {}
                self._execute(part, name, is_exact)
        return data

    def complete(self, code: str) -> list[str]:
        """The names that continue the dotted name at the end of ``code``."""
        line = code.rsplit("\n", 1)[-1]
        *path, prefix = re.split(r"[^\w.]", line)[-1].split(".")
        known = {**vars(builtins), **self._namespace}
        names = list(known)
        if path:
            names = []
            with suppress(Exception):
                value = known[path[0]]
                for attribute in path[1:]:
                    value = getattr(value, attribute)
                names = dir(value)
        matching = (name for name in names if name.startswith(prefix))
        return sorted(name for name in matching if prefix or name[:1] != "_")[:_CANDIDATES_MAX]

    def _execute(self, module: ast.Module, name: str, is_exact: bool) -> None:
        """Prints the value of a last expression. Livy also prints those inside a last block."""
        echoed = [module.body.pop()] if is_exact or isinstance(module.body[-1], ast.Expr) else []
        compiled = [compile(module, name, "exec", dont_inherit=True)]
        if echoed:
            compiled.append(compile(ast.Interactive(echoed), name, "single", dont_inherit=True))
        for code in compiled:
            exec(code, self._namespace)

    def _magic(self, line: str) -> dict[str, Any]:
        # The fork server loads this module before PySpark is on its path.
        from pyspark import RDD
        from pyspark.sql import DataFrame

        magic, _, argument = line[1:].strip().partition(" ")
        if magic not in ("json", "table", "matplot"):
            raise UnknownMagic(f"unknown magic '{magic}': there are %json, %table and %matplot")
        if not argument:
            raise SyntaxError(f"%{magic} needs the name of a variable")
        value = eval(compile(argument.strip(), line, "eval", dont_inherit=True), self._namespace)
        if magic != "matplot" and isinstance(value, (DataFrame, RDD)):
            value = value.take(_ROWS_TAKEN)
        if magic == "json":
            return {"application/json": _plain(value)}
        if magic == "table":
            return {TABLE: _table(value)}
        image = io.BytesIO()
        value.savefig(image, format="png")
        return {"image/png": base64.b64encode(image.getvalue()).decode("ascii")}


def error_output(error: BaseException) -> dict[str, Any]:
    """The traceback begins in the cell."""
    frames = error.__traceback__
    while frames is not None and not frames.tb_frame.f_code.co_filename.startswith("<cell "):
        frames = frames.tb_next
    lines = traceback.format_exception(type(error), error, frames)
    try:
        value = str(error)
    except Exception:
        value = ""
    if isinstance(error, SystemExit):
        value = "exit() does not end a session: delete the session instead"
    return {
        "status": "error",
        "ename": type(error).__name__,
        "evalue": value[:_ERROR_CHARACTERS_MAX],
        "traceback": [line[:_ERROR_CHARACTERS_MAX] for line in lines],
    }


def _parts(code: str, name: str) -> list[ast.Module | str]:
    """Code and magics in turn. A `%` inside a string or brackets begins no magic."""
    parts: list[ast.Module | str] = []
    lines, start = code.split("\n"), 0

    def parse(end: int) -> ast.Module:
        # The empty lines keep the numbers of lines right.
        return ast.parse("\n" * start + "\n".join(lines[start:end]), name)

    for number, line in enumerate(lines):
        if line.startswith("%"):
            with suppress(SyntaxError):
                parts += [parse(number), line]
                start = number + 1
    return [*parts, parse(len(lines))]


def _plain(value: Any, depth: int = 0) -> Any:
    """The value in the types of JSON."""
    if depth > _DEPTH_MAX:
        raise ValueError(f"the value is nested more than {_DEPTH_MAX} levels, or contains itself")
    if isinstance(value, float) and not math.isfinite(value):
        return str(value)
    if value is None or isinstance(value, (bool, int, float, str)):
        return value
    if isinstance(value, Mapping):
        if len({str(key) for key in value}) < len(value):
            return _plain(list(value.items()), depth)
        return {str(key): _plain(item, depth + 1) for key, item in value.items()}
    if isinstance(value, (list, tuple, set, frozenset)):
        return [_plain(item, depth + 1) for item in value]
    if type(value).__module__ == "numpy":
        return _plain(value.tolist(), depth + 1)
    return str(value)


def _table(value: Any) -> dict[str, Any]:
    rows = [_columns(row) for row in (value if isinstance(value, (list, tuple)) else [value])]
    types: dict[Any, str] = {}
    for row in rows:
        for name, item in row.items():
            found = next((word for kind, word in _COLUMN_TYPES if isinstance(item, kind)), None)
            found, known = found or "STRING_TYPE", types.get(name, "NULL_TYPE")
            if "NULL_TYPE" not in (found, known) and found != known:
                raise TypeError(f"the column {name[0]} has both {known} and {found}")
            types[name] = found if known == "NULL_TYPE" else known
    names = sorted(types)
    return {
        "headers": [{"name": str(name[0]), "type": types[name]} for name in names],
        "data": [[_plain(row.get(name)) for name in names] for row in rows],
    }


def _columns(row: Any) -> dict[tuple[Any, int], Any]:
    """By name and repetition: the rows of a join have columns of one name."""
    entries: Iterable[tuple[Any, Any]]
    if isinstance(row, tuple) and hasattr(row, "__fields__"):
        entries = zip(row.__fields__, row)
    elif isinstance(row, dict):
        entries = row.items()
    else:
        entries = enumerate(row if isinstance(row, (list, tuple)) else [row])
    columns = {}
    counts: Counter[Any] = Counter()
    for name, item in entries:
        columns[name, counts[name]] = item
        counts[name] += 1
    return columns
