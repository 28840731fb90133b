"""Runs statements in a session. Also uploaded, as a job and as an application."""

from __future__ import annotations

import json
import re
import sys
from typing import Any, Callable

# Begins a statement whose data frame is cached, and never unpersisted.
CACHED = "/* cached */ "


def outcome(run: Callable[[], Any]) -> Any:
    """The rows in any order, or the class of Spark's error."""
    try:
        return sorted((list(row) for row in run()), key=repr)
    except Exception as error:
        print(f"{type(error).__name__}: {str(error)[:300]}", file=sys.stderr)
        found = re.search(r"\[([A-Z][A-Z_]{8,})[A-Z_.]*\]", str(error))
        return found[1] if found else "an error without a class"


def run(spark: Any, statements: list[str]) -> Any:
    for statement in statements:
        frame = spark.sql(statement)
        rows = (frame.cache() if statement.startswith(CACHED) else frame).collect()
    return rows


class Statements:
    def validate(self, context: Any, runtime: Any, config: Any) -> Any:
        return config["input"]

    def run_job(self, context: Any, runtime: Any, data: Any) -> Any:
        return outcome(lambda: run(context, data))


class Expression(Statements):
    def run_job(self, context: Any, runtime: Any, data: Any) -> Any:
        return eval(data, {"spark": context, "named": runtime.namedObjects})


if __name__ == "__main__":
    from pyspark.sql import SparkSession

    session = SparkSession.builder.getOrCreate()
    print("outcome", json.dumps(outcome(lambda: run(session, sys.argv[1:]))))
