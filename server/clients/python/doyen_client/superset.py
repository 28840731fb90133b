"""What Superset needs beside the dialect. It finds this by an entry point."""

from __future__ import annotations

import concurrent.futures
from datetime import datetime
from typing import Any, ClassVar

from sqlalchemy.engine import URL
from superset import db
from superset.common.db_query_status import QueryStatus
from superset.db_engine_specs.base import BaseEngineSpec
from superset.sql.parse import SQLGLOT_DIALECTS

from .sqlalchemy import url as urls

# How often a running query looks whether its user has pressed Stop, in seconds.
STOP_INTERVAL = 1.0

# Superset parses and rewrites each query, and would otherwise change Spark's strings and functions.
SQLGLOT_DIALECTS.setdefault("doyen", SQLGLOT_DIALECTS["spark"])


class DoyenEngineSpec(BaseEngineSpec):
    engine = "doyen"
    engine_name = "Doyen"
    drivers: ClassVar = {"http": "Doyen's client", "https": "Doyen's client, with TLS"}
    default_driver = "http"
    sqlalchemy_uri_placeholder = "doyen://user:token@host:8090/schema"
    supports_dynamic_schema = True
    # A temporary view lasts only for the statements that are sent together.
    run_multiple_statements_as_one = True

    _time_grain_expressions: ClassVar = {
        None: "{col}",
        "PT1S": "date_trunc('second', {col})",
        "PT1M": "date_trunc('minute', {col})",
        "PT1H": "date_trunc('hour', {col})",
        "P1D": "date_trunc('day', {col})",
        "P1W": "date_trunc('week', {col})",
        "P1M": "date_trunc('month', {col})",
        "P3M": "date_trunc('quarter', {col})",
        "P1Y": "date_trunc('year', {col})",
    }

    @classmethod
    def epoch_to_dttm(cls) -> str:
        return "timestamp_seconds({col})"

    @classmethod
    def convert_dttm(cls, target_type: str, dttm: datetime, db_extra: object = None) -> str | None:
        kind = target_type.upper()
        if kind == "DATE":
            return f"DATE '{dttm.date().isoformat()}'"
        if kind in ("TIMESTAMP", "TIMESTAMP_NTZ"):
            return f"CAST('{dttm.isoformat(sep=' ')}' AS {kind})"
        return None

    @classmethod
    def adjust_engine_params(
        cls,
        uri: URL,
        connect_args: dict[str, Any],
        catalog: str | None = None,
        schema: str | None = None,
    ) -> tuple[URL, dict[str, Any]]:
        if schema:
            # Superset ignores the arguments that this returns, so the URL carries the schema.
            own_catalog = (uri.database or "").rpartition("/")[0]
            uri = uri.set(database=f"{own_catalog}/").update_query_dict({"schema": schema})
        return uri, connect_args

    @classmethod
    def get_schema_from_engine_params(
        cls, sqlalchemy_uri: URL, connect_args: dict[str, Any]
    ) -> str | None:
        schema: str | None = {**urls.options(sqlalchemy_uri, "http"), **connect_args}.get("schema")
        return schema

    @classmethod
    def fetch_data(cls, cursor: Any, limit: int | None = None) -> Any:
        return super().fetch_data(cursor, limit) if cursor.description else []

    @classmethod
    def has_implicit_cancel(cls) -> bool:
        return True

    @classmethod
    def execute_with_cursor(cls, cursor: Any, sql: str, query: Any) -> None:
        """Stop only changes the query's record, perhaps in another process, so this watches it."""
        with concurrent.futures.ThreadPoolExecutor(1) as worker:
            running = worker.submit(cursor.execute, sql)
            try:
                while not concurrent.futures.wait([running], STOP_INTERVAL).done:
                    db.session.refresh(query)
                    is_stopped = query.status == QueryStatus.STOPPED
                    # An open transaction may not see the next change.
                    db.session.commit()
                    if is_stopped:
                        break
            finally:
                cursor.cancel()
        running.result()
