"""What a connection remembers. Each query has a new Spark session, so it is sent with each."""

from __future__ import annotations

import re
from collections.abc import Mapping

from ..client import Client
from ..rows import Rows
from . import lexer
from .errors import Error, NotSupportedError, ProgrammingError, translated
from .execution import Execution

_USE = re.compile(r"USE |SET CATALOG (?![.=])")
_SESSION_OBJECT = re.compile(
    r"CREATE (OR REPLACE )?TEMP(ORARY)? |CACHE (LAZY )?TABLE |DECLARE |SET VAR(IABLE)? (?![.=])"
)


class Session:
    def __init__(
        self,
        client: Client,
        *,
        context: str | None,
        catalog: str | None,
        schema: str | None,
        conf: Mapping[str, str | float],
        time_limit: float | None,
    ) -> None:
        self._client = client
        self._context = context
        self._time_limit = time_limit
        self._initial_conf = dict(conf)
        # Threads share a session, so these two are replaced and never changed in place.
        self._conf = dict(conf)
        self._place = (
            lexer.quoted(catalog) if catalog else "",
            ".".join(map(lexer.quoted, schema.split("."))) if schema else "",
        )

    def execute(
        self,
        execution: Execution,
        sql: str,
        values: Mapping[str, object],
        conf: Mapping[str, str | float],
    ) -> Rows | None:
        """Runs a query, and keeps what its `USE`, `SET` and `RESET` did if it succeeds."""
        statements = lexer.statements(sql)
        if not statements:
            raise ProgrammingError("the query has no statement")
        if _SESSION_OBJECT.match(statements[-1].outline()):
            raise NotSupportedError(
                "each query has its own Spark session, so a temporary view, function, variable or "
                "cache would be gone at once: put the statements that use it into the same query, "
                "after a semicolon, or create a view that is permanent or GLOBAL TEMPORARY"
            )
        lasting = [statement for statement in statements if _changes_session(statement)]
        if len(statements) == 1 and lasting:
            return self._keep(execution, lasting[0], values)
        rows = self.run(execution, sql, values, conf)
        self._repeat(execution, lasting, values)
        return rows

    def run(
        self,
        execution: Execution,
        sql: str,
        values: Mapping[str, object],
        conf: Mapping[str, str | float],
    ) -> Rows:
        """Runs a query that leaves the session as it is."""
        return self._run(execution, self._place, sql, values, conf)

    def _repeat(
        self, execution: Execution, statements: list[lexer.Statement], values: Mapping[str, object]
    ) -> None:
        """Only the last statement of a query has a result, so these run again to tell theirs."""
        uses = [statement for statement in statements if _USE.match(statement.outline())]
        # Settings come first, since one may define a catalog.
        for statement in [*(other for other in statements if other not in uses), *uses]:
            try:
                self._keep(execution, statement, values)
            except Error as error:
                # The query may have left a schema and then dropped it.
                if error.error_class != "SCHEMA_NOT_FOUND" or statement not in uses[:-1]:
                    line = "the query has run, but the connection cannot keep its USE or SET"
                    error.args = (f"{line}: {error}",)
                    raise

    def _keep(
        self, execution: Execution, statement: lexer.Statement, values: Mapping[str, object]
    ) -> Rows | None:
        markers = (token.text[1:] for token in statement.tokens if token.kind == "marker")
        used = {name: values[name] for name in map(lexer.unquoted, markers) if name in values}
        if _USE.match(statement.outline()):
            self._use(execution, statement, used)
            return None
        if statement.outline().startswith("RESET "):
            self._reset(execution, statement)
            return None
        rows = self.run(execution, statement.text, used, {})
        with translated():
            changed = {key: value for key, value in rows}
        # A server refuses a locked setting in a request, and would then refuse every later query.
        self.run(execution, "SELECT 1", {}, changed)
        self._conf = {**self._conf, **changed}
        return rows

    def _use(
        self, execution: Execution, statement: lexer.Statement, values: Mapping[str, object]
    ) -> None:
        sql = f"{statement.text}\n; SHOW CURRENT NAMESPACE"
        # Without the current schema, which may have been dropped.
        rows = self._run(execution, (self._place[0], ""), sql, values, {})
        with translated():
            ((catalog, schema),) = rows
        # Spark has quoted the schema.
        self._place = (lexer.quoted(catalog), schema)

    def _reset(self, execution: Execution, statement: lexer.Statement) -> None:
        """Goes back to the connection's own settings."""
        self.run(execution, statement.text, {}, {})
        key = lexer.unquoted("".join(token.text for token in statement.tokens[1:]))
        kept = {name: value for name, value in self._conf.items() if key and name != key}
        self._conf = {**self._initial_conf, **kept}

    def _run(
        self,
        execution: Execution,
        place: tuple[str, str],
        sql: str,
        values: Mapping[str, object],
        conf: Mapping[str, str | float],
    ) -> Rows:
        catalog, schema = place
        preamble = ""
        if schema:
            preamble = f"USE {catalog}.{schema};\n" if catalog else f"USE {schema};\n"
        elif catalog:
            preamble = f"SET CATALOG {catalog};\n"
        settings = {**self._conf, **conf}
        with translated(preamble=1 if preamble else 0):
            return execution.run(
                lambda: self._client.submit_sql(
                    preamble + sql,
                    values,
                    context=self._context,
                    conf=settings,
                    time_limit=self._time_limit,
                )
            )


def _changes_session(statement: lexer.Statement) -> bool:
    outline = statement.outline()
    if _USE.match(outline) or outline.startswith(("RESET ", "SET TIME ZONE ")):
        return True
    is_setting = outline.startswith("SET ") and not _SESSION_OBJECT.match(outline)
    return is_setting and any(token.text == "=" for token in statement.tokens)
