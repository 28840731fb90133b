"""Reads schemas, tables and columns from `SHOW` and `DESCRIBE`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar

from sqlalchemy import exc
from sqlalchemy.engine import default

from ..dbapi import lexer
from ..dbapi.types import parse
from .types import reflected

T = TypeVar("T")

# `DESCRIBE` would cut a struct off after 25 fields.
_WHOLE_TYPES = {"doyen_conf": {"spark.sql.debug.maxToStringFields": 2**31 - 1}}
_NOT_FOUND = ("TABLE_OR_VIEW_NOT_FOUND", "SCHEMA_NOT_FOUND")


class _Description(NamedTuple):
    columns: list[Any]
    sections: dict[str, list[Any]]
    """The rows below each heading, such as `# Partition Information`."""

    def detail(self, name: str) -> str | None:
        rows = self.sections.get("# Detailed Table Information", [])
        return next((str(value) for key, value, _ in rows if key == name), None)


class Reflection(default.DefaultDialect):
    """Spark has no keys, constraints or indexes, and `DESCRIBE` does not tell `NOT NULL`."""

    def get_schema_names(self, connection: Any, **kw: Any) -> list[str]:
        return [lexer.unquoted(row[0]) for row in _query(connection, "SHOW SCHEMAS", kw)]

    def get_table_names(self, connection: Any, schema: str | None = None, **kw: Any) -> list[str]:
        views = set(self.get_view_names(connection, schema, **kw))
        return [name for name in self._show(connection, "TABLES", schema, kw) if name not in views]

    def get_view_names(self, connection: Any, schema: str | None = None, **kw: Any) -> list[str]:
        try:
            return self._show(connection, "VIEWS", schema, kw)
        except (exc.ProgrammingError, exc.NotSupportedError) as error:
            # Spark 3.5 has no error class for a catalog without views.
            if "does not support views" not in str(error.orig):
                raise
            return []

    def has_table(
        self, connection: Any, table_name: str, schema: str | None = None, **kw: Any
    ) -> bool:
        self._ensure_has_table_connection(connection)
        return self._find(connection, table_name, schema, kw) is not None

    def get_columns(
        self, connection: Any, table_name: str, schema: str | None = None, **kw: Any
    ) -> list[dict[str, Any]]:
        table = self._describe(connection, table_name, schema, kw)
        defaults = {row[0]: row[2] for row in table.sections.get("# Column Default Values", [])}
        return [
            {
                "name": name,
                "type": reflected(parse(kind)),
                "nullable": True,
                "default": defaults.get(name),
                "comment": comment or None,
            }
            for name, kind, comment in table.columns
        ]

    def get_table_comment(
        self, connection: Any, table_name: str, schema: str | None = None, **kw: Any
    ) -> dict[str, str | None]:
        return {
            "text": self._describe(connection, table_name, schema, kw).detail("Comment") or None
        }

    def get_table_options(
        self, connection: Any, table_name: str, schema: str | None = None, **kw: Any
    ) -> dict[str, object]:
        table = self._describe(connection, table_name, schema, kw)
        partitions = [row[0] for row in table.sections.get("# Partition Information", [])]
        options = {"doyen_using": table.detail("Provider"), "doyen_partitioned_by": partitions}
        return {name: value for name, value in options.items() if value}

    def get_view_definition(
        self, connection: Any, view_name: str, schema: str | None = None, **kw: Any
    ) -> str:
        text = self._describe(connection, view_name, schema, kw).detail("View Text")
        if text is None:
            raise exc.NoSuchTableError(view_name)
        return text

    def get_pk_constraint(
        self, connection: Any, table_name: str, schema: str | None = None, **kw: Any
    ) -> dict[str, object]:
        self._describe(connection, table_name, schema, kw)
        return {"constrained_columns": [], "name": None}

    def get_foreign_keys(
        self, connection: Any, table_name: str, schema: str | None = None, **kw: Any
    ) -> list[object]:
        self._describe(connection, table_name, schema, kw)
        return []

    get_indexes = get_unique_constraints = get_check_constraints = get_foreign_keys

    def _show(
        self, connection: Any, objects: str, schema: str | None, kw: dict[str, Any]
    ) -> list[str]:
        place = f" IN {self.identifier_preparer.quote_schema(schema)}" if schema else ""
        rows = _query(connection, f"SHOW {objects}{place}", kw)
        # The context's temporary views are listed in every schema, without a namespace.
        return [name for namespace, name, is_temporary in rows if namespace or not is_temporary]

    def _describe(
        self, connection: Any, name: str, schema: str | None, kw: dict[str, Any]
    ) -> _Description:
        table = self._find(connection, name, schema, kw)
        if table is None:
            raise exc.NoSuchTableError(f"{schema}.{name}" if schema else name)
        return table

    def _find(
        self, connection: Any, name: str, schema: str | None, kw: dict[str, Any]
    ) -> _Description | None:
        preparer = self.identifier_preparer
        place = f"{preparer.quote_schema(schema)}." if schema else ""
        try:
            sql = f"DESCRIBE TABLE EXTENDED {place}{preparer.quote_identifier(name)}"
        except exc.CompileError:
            return None
        return _cached(kw, sql, lambda: _description(connection, sql))


def _cached(kw: dict[str, Any], sql: str, read: Callable[[], T]) -> T:
    """Uses the inspector's cache. SQLAlchemy 1.4's decorator for that fails on annotations."""
    cache: dict[object, T] | None = kw.get("info_cache")
    if cache is None:
        return read()
    if sql not in cache:
        cache[sql] = read()
    return cache[sql]


def _query(connection: Any, sql: str, kw: dict[str, Any]) -> list[Any]:
    return _cached(kw, sql, lambda: list(connection.exec_driver_sql(sql)))


def _description(connection: Any, sql: str) -> _Description | None:
    try:
        rows = connection.exec_driver_sql(sql, execution_options=_WHOLE_TYPES)
    except exc.ProgrammingError as error:
        # `pandas.read_sql` asks whether its query is the name of a table.
        if error.orig.error_class in _NOT_FOUND or "not a valid name" in str(error.orig):
            return None
        raise
    table = _Description([], {})
    section = table.columns
    for name, kind, comment in rows:
        if name.startswith("# ") and not kind:
            section = table.sections.setdefault(name, [])
        elif name and (name, kind) != ("# col_name", "data_type"):
            section.append((name, kind, comment))
    return table
