"""The SQLAlchemy dialect with pandas, in the context that the argument names, or else the caller's.

It runs on SQLAlchemy 1.4 and 2.
"""

from __future__ import annotations

import os
import sys
from datetime import date, timedelta
from decimal import Decimal
from typing import Any

import pandas as pd
import sqlalchemy as sa
from doyen_client import Client, dbapi
from doyen_client.sqlalchemy import ARRAY, MAP, STRUCT

CONTEXT = sys.argv[1] if len(sys.argv) > 1 else None
SERVER = os.environ["DOYEN_URL"].split(",")[0].replace("http://", "doyen://")
AWKWARD = "it's 100% \\ :a ${b}\n"

admin = dbapi.connect(context=CONTEXT).cursor()
engine = sa.create_engine(f"{SERVER}/alchemy{f'?context={CONTEXT}' if CONTEXT else ''}")


def options(url: str) -> Any:
    parsed = sa.engine.make_url(url)
    return parsed.get_dialect()().create_connect_args(parsed)[1]


def urls_are_read() -> None:
    assert options("doyen://") == {}
    assert options("doyen://:t@[::1]:9") == {"urls": ["http://[::1]:9"], "token": "t"}
    assert options("doyen+https://ann:p%40@a/lake/shop?server=b:1&server=c&spark.x=1") == {
        "urls": ["https://a:8090", "https://b:1", "https://c:8090"],
        "user": "ann",
        "password": "p@",
        "catalog": "lake",
        "schema": "shop",
        "conf": {"spark.x": "1"},
    }
    for wrong in ("a?contxt=b", "a/b?schema=c", "a?time_limit=5m", "?server=b", "a?server=b:c"):
        try:
            options(f"doyen://{wrong}")
        except sa.exc.ArgumentError:
            continue
        raise AssertionError(f"{wrong} was accepted")


def frames_are_written_and_read() -> None:
    count = 120
    frame = pd.DataFrame(
        {
            "order": range(count),
            "a b%:`": [None, *[AWKWARD + "x" * 10_000] * (count - 1)],
            "real": [n / 3 if n else None for n in range(count)],
            "wall": pd.date_range("2026-03-29", periods=count, freq="min"),
            "moment": pd.date_range("2026-03-29", periods=count, freq="min", tz="UTC"),
        }
    )
    newest = next(Client().jobs()).id
    frame.to_sql("frames", engine)
    # The rows are too many for one request. The other jobs look for the table and create it.
    assert newest in [job.id for job in Client().jobs(limit=10)]
    read = pd.read_sql_table("frames", engine, index_col="index").sort_index()
    assert list(read.columns) == list(frame.columns), read.columns
    for name in frame:
        assert read[name].isna().tolist() == frame[name].isna().tolist(), name
        assert read[name].dropna().tolist() == frame[name].dropna().tolist(), name
    query = "SELECT `order` FROM frames WHERE `a b%:``` LIKE '%100%' AND `order` < :n"
    assert pd.read_sql(query, engine, params={"n": 2}).values.tolist() == [[1]]


def tables_are_reflected() -> None:
    wide = {f"f {n}": sa.Date for n in range(30)}
    declared = sa.Table(
        "nested",
        sa.MetaData(),
        sa.Column("id", sa.Integer, primary_key=True, comment=AWKWARD),
        sa.Column("prices", MAP(sa.String, ARRAY(sa.Numeric(5, 2)))),
        sa.Column("wide", STRUCT(wide)),
        sa.Column("span", sa.Interval),
        sa.Column("day", sa.Date),
        comment=AWKWARD,
        doyen_partitioned_by=["day"],
    )
    day = date(2026, 1, 31)
    values = (1, {"a": [Decimal("1.50")]}, dict.fromkeys(wide, day), timedelta(hours=-1), day)
    with engine.begin() as connection:
        declared.create(connection)
        connection.execute(declared.insert().values(values))
        connection.exec_driver_sql("CREATE VIEW seen AS SELECT 1 AS a")
        inspector = sa.inspect(connection)
        assert "alchemy" in inspector.get_schema_names()
        assert sorted(inspector.get_table_names()) == ["frames", "nested"]
        assert inspector.get_view_names() == ["seen"]
        assert not inspector.has_table("nested", schema="absent")

        table = sa.Table("nested", sa.MetaData(), autoload_with=connection)
        assert (table.comment, table.c.id.comment) == (AWKWARD, AWKWARD)
        assert table.kwargs["doyen_partitioned_by"] == ["day"]
        found, expected = (
            [(column.name, column.type.compile(engine.dialect)) for column in each.columns]
            for each in (table, declared)
        )
        assert found == expected, found
        written = sa.literal(AWKWARD, literal_execute=True) if sa.__version__ > "2" else AWKWARD
        query = sa.select(table, sa.type_coerce(written, sa.String)).where(table.c.id.not_in([]))
        assert connection.execute(query.limit(2).offset(0)).all() == [(*values, AWKWARD)]


urls_are_read()
admin.execute("CREATE SCHEMA alchemy")
try:
    frames_are_written_and_read()
    tables_are_reflected()
finally:
    admin.execute("DROP SCHEMA alchemy CASCADE")
