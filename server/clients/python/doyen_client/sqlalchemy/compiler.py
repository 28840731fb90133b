"""Writes queries in Spark SQL."""

from __future__ import annotations

import re
from typing import Any

from sqlalchemy import exc
from sqlalchemy.sql import compiler

from .names import string_literal


class Compiler(compiler.SQLCompiler):
    def bindparam_string(self, name: str, **kw: Any) -> Any:
        """A marker is named after its column, but may have only the characters of a word."""
        legal = re.sub(r"^\d|[^A-Za-z0-9_]", lambda found: f"_x{ord(found[0]):x}_", name)
        if legal != name:
            kw["escaped_from"] = name
        return super().bindparam_string(legal, **kw)

    def render_literal_value(self, value: Any, type_: Any) -> Any:
        literal = super().render_literal_value(value, type_)
        # A string's own processor has the last word on its value, and quotes as the standard does.
        if re.fullmatch(r"'(?:[^']|'')*'", literal):
            return string_literal(literal[1:-1].replace("''", "'"))
        return literal

    def limit_clause(self, select: Any, **kw: Any) -> str:
        parts = (("LIMIT", select._limit_clause), ("OFFSET", select._offset_clause))
        return "".join(
            f"\n {word} {self.process(count, **kw)}" for word, count in parts if count is not None
        )

    def fetch_clause(self, select: Any, **kw: Any) -> str:
        if any(select._fetch_clause_options.values()):
            raise exc.CompileError("Spark has no FETCH with PERCENT or WITH TIES")
        return self.limit_clause(select.limit(select._fetch_clause), **kw)

    def visit_frame_clause(self, frame: Any, **kw: Any) -> Any:
        """Spark takes no parameter for the bounds of a window, which are numbers."""
        return super().visit_frame_clause(frame, **{**kw, "literal_execute": True})

    def _format_frame_clause(self, frame: Any, **kw: Any) -> Any:
        """The same before SQLAlchemy 2.1."""
        return super()._format_frame_clause(frame, **{**kw, "literal_execute": True})

    def for_update_clause(self, select: Any, **kw: Any) -> str:
        raise exc.CompileError("Spark cannot lock rows")

    def visit_empty_set_op_expr(self, type_: Any, expand_op: Any, **kw: Any) -> Any:
        """Spark compares a tuple with a null, but not with a tuple of nulls."""
        return super().visit_empty_set_op_expr(type_[:1], expand_op, **kw)

    def visit_empty_set_expr(self, element_types: Any, **kw: Any) -> str:
        return f"SELECT {', '.join('NULL' for _ in element_types or [None])} WHERE false"

    def visit_concat_op_binary(self, binary: Any, operator: Any, **kw: Any) -> str:
        """Spark's `||` binds as tightly as `+`, and SQLAlchemy assumes that it binds less."""
        return f"concat({self.process(binary.left, **kw)}, {self.process(binary.right, **kw)})"

    def visit_concat_op_expression_clauselist(self, clauses: Any, operator: Any, **kw: Any) -> str:
        return f"concat({', '.join(self.process(clause, **kw) for clause in clauses)})"

    def visit_floordiv_binary(self, binary: Any, operator: Any, **kw: Any) -> str:
        return f"floor({self.process(binary.left, **kw)} / {self.process(binary.right, **kw)})"

    def visit_truediv_binary(self, binary: Any, operator: Any, **kw: Any) -> str:
        return f"{self.process(binary.left, **kw)} / {self.process(binary.right, **kw)}"

    def visit_regexp_match_op_binary(self, binary: Any, operator: Any, **kw: Any) -> str:
        return f"{self.process(binary.left, **kw)} RLIKE {self._pattern(binary, binary.right, kw)}"

    def visit_not_regexp_match_op_binary(self, binary: Any, operator: Any, **kw: Any) -> str:
        return f"NOT ({self.visit_regexp_match_op_binary(binary, operator, **kw)})"

    def visit_regexp_replace_op_binary(self, binary: Any, operator: Any, **kw: Any) -> str:
        pattern, replacement = binary.right.clauses
        text, pattern = self.process(binary.left, **kw), self._pattern(binary, pattern, kw)
        return f"regexp_replace({text}, {pattern}, {self.process(replacement, **kw)})"

    def visit_aggregate_strings_func(self, function: Any, **kw: Any) -> str:
        value, separator = (self.process(clause, **kw) for clause in function.clauses)
        return f"if(count({value}) = 0, NULL, array_join(collect_list({value}), {separator}))"

    def _pattern(self, binary: Any, pattern: Any, kw: dict[str, Any]) -> str:
        text, flags = self.process(pattern, **kw), binary.modifiers.get("flags")
        return f"concat({string_literal(f'(?{flags})')}, {text})" if flags else str(text)
