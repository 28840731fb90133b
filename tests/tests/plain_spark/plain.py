"""The oracle: a Spark without Doyen, whose sessions live as long as the book says."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import steps
from doors import Door
from pyspark.sql import SparkSession


class Plain:
    def __init__(self, settings: dict[str, str]) -> None:
        self.folder = Path("plain").absolute()
        warehouse = {"spark.sql.warehouse.dir": str(self.folder / "tables")}
        self.spark = SparkSession.builder.config(map={**settings, **warehouse}).getOrCreate()
        self.spark.sparkContext.setLogLevel("OFF")
        lasting = (Door.JOB, Door.SESSION, Door.CONNECT)
        self._sessions = {door: self.spark.newSession() for door in lasting}

    def run(self, door: Door, statements: list[str], function: str) -> Any:
        """``function`` names the permanent function that the statements may call."""
        session = self._sessions.get(door, self._sessions[Door.JOB])
        if door is not Door.CONNECT:
            # A copy has the views and settings, and looks tables up again.
            session = SparkSession(session.sparkContext, session._jsparkSession.cloneSession())
            # Spark 4 cannot run REFRESH FUNCTION for a function in SQL.
            state = session._jsparkSession.sessionState()
            name = state.sqlParser().parseFunctionIdentifier(f"default.{function}")
            state.functionRegistry().dropFunction(state.catalog().qualifyIdentifier(name))
        if door in self._sessions:
            self._sessions[door] = session
        # A cache that ends with its job has no effect on any answer.
        uncached = [
            statement.replace(steps.CACHED, "").replace("cache table own", "create temp view own")
            for statement in statements
        ]
        outcome = steps.outcome(lambda: steps.run(session, uncached))
        if statements[0].startswith("truncate"):
            # If another session has cached the table, Spark would go on to read the deleted files.
            session.catalog.refreshByPath(str(self.folder / "tables" / statements[0].split()[-1]))
        return outcome
