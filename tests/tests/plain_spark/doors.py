"""The ways into a context."""

from __future__ import annotations

import atexit
import json
import time
import urllib.request
from decimal import Decimal
from enum import Enum
from functools import cached_property
from pathlib import Path
from typing import Any, Callable

import steps
from doyen_client import Client, Rows
from pyspark.sql.connect.session import SparkSession

CONTEXT = "compared"
WAIT_S = 300


class Door(Enum):
    QUERY = "query"
    APPLICATION = "application"
    JOB = "job"
    SESSION = "session"
    CONNECT = "connect"


class StatementError(Exception):
    pass


def until(what: str, holds: Callable[[], object], within_s: float = WAIT_S) -> None:
    deadline = time.monotonic() + within_s
    while not holds():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.03)


class Doyen:
    def __init__(self, url: str, gateway: str, settings: dict[str, str]) -> None:
        self.url = url
        self.connect_url = f"sc://{gateway}/;context={CONTEXT}"
        self.folder = Path("doyen").absolute()
        self.client = Client(url, retry_for=WAIT_S)
        warehouse = {"spark.sql.warehouse.dir": str(self.folder / "tables")}
        self.client.create_context(CONTEXT, {**settings, **warehouse})
        self.client.upload(steps.__file__, "steps")

    @cached_property
    def connect(self) -> Any:
        session = SparkSession(self.connect_url)
        # The destructor of PySpark 4.3 can wait for ever for threads that Python has ended.
        atexit.register(session.stop)
        return session

    @cached_property
    def session(self) -> str:
        return self.open_session()

    def run(self, door: Door, statements: list[str]) -> Any:
        if door is Door.QUERY:
            return steps.outcome(lambda: self.query("; ".join(statements)))
        if door is Door.JOB:
            return self.job("Statements", statements)
        if door is Door.SESSION:
            return steps.outcome(lambda: [self.sql_cell(sql) for sql in statements][-1])
        if door is Door.CONNECT:
            return steps.outcome(lambda: steps.run(self.connect, statements))
        job = self.client.submit_application(steps.__file__, statements, context=CONTEXT)
        self.client.wait(job, timeout=WAIT_S)
        log = "".join(self.client.job_log(job, follow=True))
        return json.loads(log.split("outcome ")[-1].splitlines()[0])

    def query(self, sql: str) -> Rows:
        return self.client.sql(sql, context=CONTEXT, timeout=WAIT_S)

    def job(self, name: str, data: object) -> Any:
        config = {"input": data}
        return self.client.run("steps", f"steps.{name}", config, context=CONTEXT, timeout=WAIT_S)

    def open_session(self) -> str:
        """Returns its path."""
        made = self._json("/sessions", {"conf": {"doyen.context": CONTEXT}})
        path = f"/sessions/{made['id']}"
        until("the session is idle", lambda: self._json(path)["state"] == "idle")
        return path

    def cell(self, session: str, kind: str, code: str) -> Any:
        made = self._json(f"{session}/statements", {"kind": kind, "code": code})
        path = f"{session}/statements/{made['id']}"
        until("the cell ends", lambda: self._json(path)["state"] not in ("waiting", "running"))
        output = self._json(path)["output"]
        if output["status"] != "ok":
            raise StatementError(output["evalue"])
        return output["data"]

    def sql_cell(self, sql: str) -> Any:
        return self.cell(self.session, "sql", sql)["application/json"]["data"]

    def call(self, path: str, body: object = None, method: str | None = None) -> bytes:
        data = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(request, timeout=WAIT_S) as response:
            return bytes(response.read())

    def _json(self, path: str, body: object = None) -> Any:
        return json.loads(self.call(path, body), parse_float=Decimal)
