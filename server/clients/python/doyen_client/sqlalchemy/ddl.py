"""Writes types and `CREATE TABLE` in Spark SQL."""

from __future__ import annotations

from typing import Any

from sqlalchemy import exc
from sqlalchemy.sql import compiler

from .names import string_literal

# The statement for what Spark has no use for. The dialect does not send it.
NOTHING = "-- Spark has no indexes or constraints"


def _named(name: str) -> Any:
    return lambda self, type_, **kw: name


class TypeCompiler(compiler.GenericTypeCompiler):
    visit_TINYINT = _named("TINYINT")
    visit_INTEGER = _named("INT")
    visit_REAL = _named("FLOAT")
    visit_DOUBLE = visit_DOUBLE_PRECISION = _named("DOUBLE")
    visit_TEXT = visit_CLOB = visit_NCLOB = visit_JSON = visit_TIME = _named("STRING")
    visit_STRING = visit_uuid = visit_enum = _named("STRING")
    visit_BLOB = visit_BINARY = visit_VARBINARY = _named("BINARY")
    visit_INTERVAL = _named("INTERVAL DAY TO SECOND")

    def visit_FLOAT(self, type_: Any, **kw: Any) -> str:
        """The precision counts bits, and Python's floats have 53."""
        return "FLOAT" if type_.precision and type_.precision <= 24 else "DOUBLE"

    def visit_NUMERIC(self, type_: Any, **kw: Any) -> str:
        """Spark's default of `DECIMAL(10, 0)` would round every fraction away."""
        if type_.precision is None:
            return f"DECIMAL(38, {18 if type_.scale is None else type_.scale})"
        return f"DECIMAL({type_.precision}, {type_.scale or 0})"

    def visit_VARCHAR(self, type_: Any, **kw: Any) -> str:
        return f"VARCHAR({type_.length})" if type_.length else "STRING"

    def visit_CHAR(self, type_: Any, **kw: Any) -> str:
        return f"CHAR({type_.length or 1})"

    def visit_TIMESTAMP(self, type_: Any, **kw: Any) -> str:
        return "TIMESTAMP" if type_.timezone else "TIMESTAMP_NTZ"

    visit_DECIMAL = visit_NUMERIC
    visit_NVARCHAR = visit_VARCHAR
    visit_NCHAR = visit_CHAR
    visit_DATETIME = visit_TIMESTAMP

    def visit_ARRAY(self, type_: Any, **kw: Any) -> str:
        depth = getattr(type_, "dimensions", None) or 1
        return f"{'ARRAY<' * depth}{self.process(type_.item_type, **kw)}{'>' * depth}"

    def visit_MAP(self, type_: Any, **kw: Any) -> str:
        return f"MAP<{self.process(type_.key_type, **kw)}, {self.process(type_.value_type, **kw)}>"

    def visit_STRUCT(self, type_: Any, **kw: Any) -> str:
        quote = self.dialect.identifier_preparer.quote
        fields = (f"{quote(name)}: {self.process(kind, **kw)}" for name, kind in type_.fields)
        return f"STRUCT<{', '.join(fields)}>"


class DdlCompiler(compiler.DDLCompiler):
    """Leaves out keys, checks and indexes, which models and pandas declare and Spark lacks."""

    def get_column_specification(self, column: Any, **kw: Any) -> str:
        if column.identity is not None:
            raise exc.CompileError("Spark cannot number rows: give each its key")
        kind = column.type.compile(dialect=self.dialect)
        text = f"{self.preparer.format_column(column)} {kind}"
        if not column.nullable:
            text += " NOT NULL"
        if (default := self.get_column_default_string(column)) is not None:
            text += f" DEFAULT {default}"
        if column.computed is not None:
            text += f" {self.process(column.computed)}"
        if column.comment is not None:
            text += f" COMMENT {string_literal(column.comment)}"
        return text

    def post_create_table(self, table: Any) -> str:
        """Without `USING`, Spark 3.5 would make a text table, which splits rows at line breaks."""
        options = table.dialect_options["doyen"]
        text = f" USING {self.preparer.quote_schema(options['using'] or self.dialect.using)}"
        if columns := options["partitioned_by"]:
            names = [columns] if isinstance(columns, str) else columns
            text += f" PARTITIONED BY ({', '.join(map(self.preparer.quote, names))})"
        if table.comment is not None:
            text += f" COMMENT {string_literal(table.comment)}"
        return text

    def create_table_constraints(self, table: Any, **kw: Any) -> str:
        return ""

    def visit_column_check_constraint(self, constraint: Any, **kw: Any) -> str:
        return ""

    visit_create_index = visit_drop_index = _named(NOTHING)
    visit_add_constraint = visit_drop_constraint = _named(NOTHING)

    def visit_set_table_comment(self, create: Any, **kw: Any) -> str:
        table = self.preparer.format_table(create.element)
        return f"COMMENT ON TABLE {table} IS {string_literal(create.element.comment)}"

    def visit_set_column_comment(self, create: Any, **kw: Any) -> str:
        return self._column_comment(create.element, create.element.comment)

    def visit_drop_column_comment(self, drop: Any, **kw: Any) -> str:
        return self._column_comment(drop.element, "")

    def _column_comment(self, column: Any, comment: str) -> str:
        table, name = self.preparer.format_table(column.table), self.preparer.format_column(column)
        return f"ALTER TABLE {table} ALTER COLUMN {name} COMMENT {string_literal(comment)}"
