"""Quotes identifiers."""

from __future__ import annotations

import re
from typing import Any

from sqlalchemy import exc
from sqlalchemy.sql import compiler

from ..dbapi import lexer

# The words that Spark reserves in ANSI mode, and those that it may read as the start of a clause
# or as a function without parentheses.
_RESERVED = """
    all and anti any array as authorization between both by call case cast check cluster collate
    collation column constraint create cross cube current current_catalog current_date
    current_path current_schema current_time current_timestamp current_user default distinct
    distribute div else end escape except execute exists false fetch filter for foreign from full
    grant group grouping having identifier ilike in inner intersect interval into is join lateral
    leading left like limit map minus natural not null offset on only or order outer over overlaps
    partition pivot primary qualify recursive references regexp right rlike rollup select semi
    session_user some sort sql struct table tablesample then time to trailing true union unique
    unknown unpivot user using values when where window with
"""


class Preparer(compiler.IdentifierPreparer):
    reserved_words = frozenset(_RESERVED.split())
    legal_characters = re.compile(r"\A[A-Za-z0-9_]+\Z")

    def __init__(self, dialect: Any) -> None:
        super().__init__(dialect, initial_quote="`", escape_quote="`")

    def quote_identifier(self, value: str) -> str:
        try:
            return lexer.quoted(value)
        except ValueError as error:
            raise exc.CompileError(str(error)) from error

    def quote_schema(self, schema: str, force: object = None) -> str:
        """A schema may have several parts, as in `catalog.schema`."""
        if getattr(schema, "quote", None) is not None:
            return str(self.quote(schema))
        return ".".join(self.quote(part) for part in schema.split("."))


def string_literal(text: str) -> str:
    """Spark 3.5 reads `''` as two strings, and replaces `${name}` even within quotes."""
    escaped = text.replace("\\", "\\\\").replace("'", "\\'").replace("\0", "\\u0000")
    return "'" + escaped.replace("${", "$\\{") + "'"
