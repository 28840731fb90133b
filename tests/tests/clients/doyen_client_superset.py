"""A real Superset, through its API, in the context that the argument names or else the caller's."""

from __future__ import annotations

import json
import os
import secrets
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from doyen_client import Client, dbapi

CONTEXT = sys.argv[1] if len(sys.argv) > 1 else None
SERVER = os.environ["DOYEN_URL"].split(",")[0].replace("http://", "doyen://")
URI = f"{SERVER}{f'?context={CONTEXT}' if CONTEXT else ''}"
TABLES = """
    CREATE SCHEMA shop;
    CREATE TABLE shop.sales (`the item` STRING, amount DECIMAL(9, 2), tags ARRAY<STRING>, day DATE)
        USING parquet PARTITIONED BY (day);
    INSERT INTO shop.sales VALUES
        ('it\\'s 5%', 1.5, array('a'), DATE '2026-01-30'), ('b', 2, NULL, DATE '2026-01-31'),
        ('c', 4, NULL, DATE '2026-02-01'), ('d', 8, NULL, DATE '2026-03-01');
    CREATE VIEW shop.large AS SELECT * FROM shop.sales WHERE amount > 2
"""


class Superset:
    """A new installation in this process, with a login as its administrator."""

    def __init__(self, home: Path) -> None:
        (home / "config.py").write_text(
            f"SECRET_KEY = {secrets.token_hex()!r}\nWTF_CSRF_ENABLED = False\n"
        )
        os.environ.update(SUPERSET_HOME=str(home), SUPERSET_CONFIG_PATH=str(home / "config.py"))
        person = "--username a --password a --firstname a --lastname a --email a@example.org"
        for command in ("db upgrade", f"fab create-admin {person}", "init"):
            program = Path(sys.executable).with_name("superset")
            subprocess.run([str(program), *command.split()], check=True)
        # It reads its settings when it is imported.
        from superset.app import create_app

        self._app = create_app()
        self._headers: dict[str, str] = {}
        login = self.call("security/login", {"username": "a", "password": "a", "provider": "db"})
        self._headers["Authorization"] = f"Bearer {login['access_token']}"

    def call(self, path: str, body: object = None, *, fails: bool = False) -> Any:
        method = "GET" if body is None else "POST"
        client = self._app.test_client()
        reply = client.open(f"/api/v1/{path}", method=method, json=body, headers=self._headers)
        assert (reply.status_code >= 400) == fails, (path, reply.status_code, reply.text)
        return reply.json


def tables_are_listed(superset: Superset, database: int) -> None:
    assert "shop" in superset.call(f"database/{database}/schemas/")["result"]
    listed = superset.call(f"database/{database}/tables/?q=(schema_name:shop)")["result"]
    kinds = {table["value"]: table["type"] for table in listed}
    assert kinds == {"sales": "table", "large": "view"}, listed
    table = superset.call(f"database/{database}/table_metadata/?schema=shop&name=sales")
    columns = [(column["name"], column["longType"]) for column in table["columns"]]
    assert columns == [
        ("the item", "STRING"),
        ("amount", "DECIMAL(9, 2)"),
        ("tags", "ARRAY<STRING>"),
        ("day", "DATE"),
    ], columns
    preview = {"database_id": database, "sql": table["selectStar"]}
    assert len(superset.call("sqllab/execute/", preview)["data"]) == 4


def sql_lab_runs_and_stops_queries(superset: Superset, database: int) -> None:
    def execute(sql: str, fails: bool = False, **more: str) -> Any:
        body = {"database_id": database, "schema": "shop", "sql": sql, **more}
        return superset.call("sqllab/execute/", body, fails=fails)

    rows = execute(r"SELECT `the item`, tags FROM sales WHERE `the item` LIKE 'it\'s%'")["data"]
    assert rows == [{"the item": "it's 5%", "tags": '["a"]'}], rows
    assert "TABLE_OR_VIEW_NOT_FOUND" in json.dumps(execute("SELECT * FROM absent", fails=True))
    assert execute("CREATE TEMP VIEW v AS SELECT 1 a; SELECT * FROM v")["data"] == [{"a": 1}]
    assert execute("DROP VIEW large")["status"] == "success"

    endless = "SELECT reflect('java.lang.Thread', 'sleep', 600000L) FROM range(1)"
    with ThreadPoolExecutor(1) as worker:
        running = worker.submit(execute, endless, client_id="endless")
        while not (jobs := [job for job in Client().jobs(limit=5) if has_run_for_long(job)]):
            assert not running.done(), running.result()
            time.sleep(0.2)
        superset.call("query/stop", {"client_id": "endless"})
        assert running.result()["status"] == "stopped"
    assert Client().job(jobs[0].id).status == "KILLED"


def has_run_for_long(job: Any) -> bool:
    """Superset sends short queries of its own first."""
    return not job.has_ended and time.time() - job.start_time.timestamp() > 3


def a_chart_groups_by_month(superset: Superset, database: int) -> None:
    table = {"database": database, "schema": "shop", "table_name": "sales"}
    dataset = superset.call("dataset/", table)["id"]
    month = {"columnType": "BASE_AXIS", "sqlExpression": "day", "label": "day", "timeGrain": "P1M"}
    total = {"expressionType": "SQL", "sqlExpression": "sum(amount)", "label": "total"}
    query = {
        "columns": [month],
        "metrics": [total],
        "filters": [
            {"col": "day", "op": "TEMPORAL_RANGE", "val": "2026-01-01 : 2026-03-01"},
            {"col": "the item", "op": "IN", "val": ["it's 5%", "b", "c", "d"]},
        ],
        "orderby": [[total, True]],
    }
    request = {"datasource": {"id": dataset, "type": "table"}, "queries": [query]}
    (result,) = superset.call("chart/data", request)["result"]
    assert [float(row["total"]) for row in result["data"]] == [3.5, 4], result


cursor = dbapi.connect(context=CONTEXT).cursor()
cursor.execute(TABLES)
try:
    with tempfile.TemporaryDirectory() as folder:
        site = Superset(Path(folder))
        entry = {"database_name": "doyen", "sqlalchemy_uri": URI}
        site.call("database/test_connection/", entry)
        wrong = {**entry, "sqlalchemy_uri": f"{SERVER}?context=absent"}
        assert "absent" in json.dumps(site.call("database/test_connection/", wrong, fails=True))
        added = site.call("database/", {**entry, "allow_dml": True})["id"]
        tables_are_listed(site, added)
        sql_lab_runs_and_stops_queries(site, added)
        a_chart_groups_by_month(site, added)
finally:
    cursor.execute("DROP SCHEMA shop CASCADE")
