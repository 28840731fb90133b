"""Queries through the Python client, in the context `sql`."""

from __future__ import annotations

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

empty = client.sql("select 1 as a where false", context="sql").to_arrow()
assert (empty.num_rows, empty.column_names) == (0, ["a"])
assert client.sql("drop view if exists absent", context="sql").to_arrow().shape == (0, 0)

try:
    client.sql("select raise_error('it broke')", context="sql")
except JobFailedError as error:
    assert "it broke" in str(error), error
else:
    raise AssertionError("the query did not fail")
