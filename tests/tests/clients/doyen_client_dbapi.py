"""The DB-API driver, in the context that the argument names, or else in the caller's own."""

from __future__ import annotations

import contextlib
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any

from doyen_client import dbapi

CONTEXT = sys.argv[1] if len(sys.argv) > 1 else None
ENDLESS = "SELECT reflect('java.lang.Thread', 'sleep', 600000L) FROM range(1)"

connection = dbapi.connect(context=CONTEXT)
cursor = connection.cursor()


def row(sql: str, **parameters: object) -> Any:
    (only,) = cursor.execute(sql, parameters)
    return only


@contextlib.contextmanager
def raises(kind: type[dbapi.Error], words: str, error_class: str | None = None) -> Iterator[None]:
    try:
        yield
    except dbapi.Error as error:
        assert type(error) is kind and words in str(error), repr(error)
        assert error_class in (None, error.error_class), error.error_class
    else:
        raise AssertionError(f"no {kind.__name__} with `{words}`")


def values_come_back_as_they_were_bound() -> None:
    values: dict[str, object] = {
        "text": "it's 100% \\ :big ${x}; --\n",
        "big": 2**63 - 1,
        "endless": float("-inf"),
        "exact": Decimal("-12345678901234567890.123456789"),
        "day": date(1, 1, 1),
        "moment": datetime(2024, 1, 2, 3, 4, 5, 6, timezone(timedelta(hours=2))),
        "wall": datetime(2024, 1, 2, 3, 4, 5),
        "raw": b"\0\xff",
        "nothing": None,
        "span": -timedelta(days=3, microseconds=5),
        "lists": [[date(2026, 1, 31), None], None],
        "by_day": {date(2026, 1, 31): Decimal("1.50")},
        "fields": dbapi.Struct({"a: b, <c>": b"x", "d": {"e": True}}),
    }
    markers = ", ".join(f":{name} AS {name}" for name in values)
    others = "':lists 5%' /* :lists */, map(array(1), 2), INTERVAL 1 YEAR"
    found = row(f"SELECT {markers}, {others}", **values)
    assert found == (*values.values(), ":lists 5%", [([1], 2)], "INTERVAL '1' YEAR"), found
    assert cursor.description is not None
    assert cursor.description[3] == ("exact", "decimal(29,9)", None, None, 29, 9, None)
    kinds = (dbapi.STRING, dbapi.NUMBER, dbapi.DATETIME, dbapi.BINARY)
    matches = [[kind == column.type_code for kind in kinds] for column in cursor.description]
    assert [match.index(True) for match in matches[:8]] == [0, 1, 1, 1, 2, 2, 2, 3], matches
    assert not any(any(match) for match in matches[8:13]), matches


def rows_are_fetched_across_pages() -> None:
    cursor.execute("SELECT id FROM range(:n)", {"n": 10_003})
    assert (cursor.rowcount, cursor.fetchone(), cursor.fetchmany()) == (10_003, (0,), [(1,)])
    assert cursor.fetchmany(9_999) == [(n,) for n in range(2, 10_001)]
    assert (cursor.fetchall(), cursor.fetchone()) == ([(10_001,), (10_002,)], None)
    cursor.execute("SELECT DATE '+12345-01-02' AS far")
    with raises(dbapi.DataError, "column far"):
        cursor.fetchone()
    with raises(dbapi.ProgrammingError, "no result"):
        cursor.fetchone()


def errors_have_their_kind() -> None:
    with raises(dbapi.ProgrammingError, "`absent`", "TABLE_OR_VIEW_NOT_FOUND"):
        cursor.execute("SELECT * FROM absent")
    with raises(dbapi.DataError, "zero", "DIVIDE_BY_ZERO"):
        cursor.execute("SELECT 1 / 0", conf={"spark.sql.ansi.enabled": True})
    with raises(dbapi.ProgrammingError, "pass a dict"):
        cursor.execute("SELECT ?", [1])
    with raises(dbapi.ProgrammingError, "cannot bind :a"):
        cursor.execute("SELECT :a", {"a": object()})
    with raises(dbapi.ProgrammingError, "is no decimal"):
        cursor.execute("SELECT :a", {"a": Decimal("NaN")})
    with raises(dbapi.OperationalError, "not found"):
        dbapi.connect(context="absent").cursor().execute("SELECT 1")
    with dbapi.connect(context=CONTEXT, schema="absent") as other:
        closed = other.cursor()
        with raises(dbapi.ProgrammingError, "connection's catalog or schema", "SCHEMA_NOT_FOUND"):
            closed.execute("SELECT 1")
    with raises(dbapi.InterfaceError, "closed"):
        closed.execute("SELECT 1")


def the_session_is_carried_or_refused() -> None:
    state = "SELECT current_schema(), current_timezone(), '${mark}'"
    cursor.execute("CREATE SCHEMA carried; USE carried; SET mark=a--b; SELECT 1")
    cursor.execute("/* a /* nested */ comment */ set time zone 'Asia/Tokyo';")
    assert row(state) == ("carried", "Asia/Tokyo", "a--b")
    with raises(dbapi.ProgrammingError, "line 2: [UNRESOLVED_COLUMN"):
        cursor.execute("SELECT\nabsent")
    cursor.execute("USE carried; USE IDENTIFIER(:name); DROP SCHEMA carried", {"name": "default"})
    assert (cursor.description, cursor.rowcount) == (None, -1)
    cursor.execute("RESET mark")
    assert row(state) == ("default", "Asia/Tokyo", "")
    assert "is not set" in str(cursor.messages[0][1]), cursor.messages
    with raises(dbapi.NotSupportedError, "same query"):
        cursor.execute("CREATE OR REPLACE TEMP VIEW gone AS SELECT ';' -- ; SELECT 1")
    assert row("CREATE TEMP VIEW brief AS SELECT 1; SELECT * FROM brief") == (1,)


def killed_by(stop: Callable[[], object]) -> BaseException:
    earlier = cursor.job_id

    def stop_once_submitted() -> None:
        while cursor.job_id in (earlier, None):
            time.sleep(0.01)
        stop()

    threading.Thread(target=stop_once_submitted, daemon=True).start()
    try:
        cursor.execute(ENDLESS)
    except (dbapi.Error, KeyboardInterrupt) as error:
        assert connection.client.job(str(cursor.job_id)).status == "KILLED"
        return error
    raise AssertionError("the query has finished")


def queries_are_killed() -> None:
    assert isinstance(killed_by(cursor.cancel), dbapi.OperationalError)
    # A program in the background inherits that SIGINT is ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    main = threading.get_ident()
    interrupt = killed_by(lambda: signal.pthread_kill(main, signal.SIGINT))
    assert isinstance(interrupt, KeyboardInterrupt), interrupt


values_come_back_as_they_were_bound()
rows_are_fetched_across_pages()
errors_have_their_kind()
the_session_is_carried_or_refused()
queries_are_killed()
assert not {"sqlalchemy", "pyarrow", "numpy"} & set(sys.modules)
