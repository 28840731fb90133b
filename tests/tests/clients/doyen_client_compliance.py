"""Runs SQLAlchemy's compliance suite in the context that the argument names, or else the caller's.

Further arguments, which begin with a dash, go to pytest.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest
from doyen_client import dbapi

# The suite knows the last two by these names.
SCHEMAS = ("compliance", "test_schema", "test_schema_2")

arguments = sys.argv[1:]
context = arguments.pop(0) if arguments and not arguments[0].startswith("-") else None
server = os.environ["DOYEN_URL"].split(",")[0].replace("http://", "doyen://")
# Without these, Spark refuses to write dates before 1582 and timestamps before 1900.
options = [f"spark.sql.parquet.{kind}RebaseModeInWrite=CORRECTED" for kind in ("datetime", "int96")]
url = f"{server}/compliance?{'&'.join([*options, *([f'context={context}'] if context else [])])}"

cursor = dbapi.connect(context=context).cursor()
cursor.execute(";".join(f"CREATE SCHEMA {name}" for name in SCHEMAS))
try:
    code = pytest.main([str(Path(__file__).with_name("compliance")), "--dburi", url, *arguments])
finally:
    cursor.execute(";".join(f"DROP SCHEMA {name} CASCADE" for name in SCHEMAS))
sys.exit(code)
