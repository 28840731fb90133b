"""Queries through the Python client, in the context `sql`."""

from __future__ import annotations

import importlib
import sys
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal

from doyen_client import Client, JobFailedError

client = Client()

values: dict[str, object] = {
    "text": "it's",
    "flag": True,
    "big": 2**63 - 1,
    "real": 0.1,
    "endless": float("-inf"),
    "exact": Decimal("12345678901234567890.123456789"),
    "day": date(1, 1, 1),
    "moment": datetime(2024, 1, 2, 3, 4, 5, 6, timezone(timedelta(hours=2))),
    "wall": datetime(2024, 1, 2, 3, 4, 5),
    "raw": b"\0\xff",
    "nothing": None,
}
columns = ", ".join(f":{name} as {name}" for name in values)
rows = client.sql(f"select {columns}", values, context="sql")
assert rows.columns()[5] == ("exact", "decimal(29,9)"), rows.columns()
assert next(iter(rows))[5] == "12345678901234567890.123456789"
assert "pyarrow" not in sys.modules
assert rows.to_arrow().to_pylist() == [values], rows.to_arrow().to_pylist()
assert client.rows(client.rerun(rows.job_id)).to_arrow().to_pylist() == [values]

rows = client.sql(
    "select id, if(id = 0, null, 9223372036854775807 - id) as big, map(id, array(id)) as nested"
    " from range(25000)",
    context="sql",
)
assert [row[0] for row in rows] == list(range(25000))
frame = rows.to_pandas()
assert frame.shape == (25000, 3)
assert frame["big"].isna().sum() == 1 and frame["big"][24999] == 2**63 - 25000
assert frame["nested"][7] == [(7, [7])]

frame = client.sql("select '007' as a, 1 as a", context="sql").to_pandas()
assert (list(frame.columns), frame.values.tolist()) == (["a", "a"], [["007", 1]]), frame

# Nested values and nulls in several pieces, and in pages that begin within a piece.
rows = client.sql(
    "select if(id % 3 = 0, null, array(named_struct('m', map(string(id), array(id, null))), null)),"
    " if(id % 5 = 0, null, named_struct('b', id % 2 = 0, 'n', null)),"
    " make_dt_interval(0, 0, 0, id), array(cast(array() as array<array<int>>)), map()"
    " from range(12000)",
    context="sql",
)
table = rows.to_arrow()
table.validate(full=True)
assert table.column(0).num_chunks > 1
for n, row in enumerate(zip(*(column.to_pylist() for column in table.columns))):
    nested = [{"m": [(str(n), [n, None])]}, None] if n % 3 else None
    flags = {"b": n % 2 == 0, "n": None} if n % 5 else None
    assert row == (nested, flags, timedelta(seconds=n), [[]], []), row
page = client._transport.call(rows._request(format="arrow", offset=1001, limit=9001))
assert importlib.import_module("pyarrow").ipc.open_stream(page.body).read_all() == table[1001:10002]

empty = client.sql("select 1 as a where false", context="sql").to_arrow()
assert (empty.num_rows, empty.column_names) == (0, ["a"])
assert client.sql("drop view if exists absent", context="sql").to_arrow().shape == (0, 0)

try:
    client.sql("select raise_error('it broke')", context="sql")
except JobFailedError as error:
    assert "it broke" in str(error), error
else:
    raise AssertionError("the query did not fail")

text = "select '${a} ${spark.b} ${env:C}'"
rows = client.sql(text, context="sql", variables={"a": 1}, conf={"spark.b": True}, env={"C": "c"})
assert [list(row) for row in rows] == [["1 true c"]]
