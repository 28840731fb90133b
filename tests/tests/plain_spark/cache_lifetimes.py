"""What keeps cached data, file lists and jars alive. Plain Spark has no jobs to compare with."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pyspark
from doors import CONTEXT, Door, Doyen, until


def check(doyen: Doyen) -> None:
    _data(doyen)
    _file_lists(doyen)
    _outside_writes(doyen)
    _caches_of_others(doyen)
    _added_jar(doyen)
    _kept_by_a_setting(doyen)
    if not pyspark.__version__.startswith("3."):
        _variables(doyen)


def _data(doyen: Doyen) -> None:
    def job(code: str) -> Any:
        return doyen.job("Expression", code)

    def cached() -> Any:
        return job("[n for n in range(1, 10) if spark.range(n).storageLevel.useMemory]")

    # The job that starts Spark SQL is among them.
    job("spark.range(1).cache().count()")
    job("spark.range(2).cache().where('id > 0').createGlobalTempView('two')")
    job("spark.range(3).cache().createTempView('three')")
    job("named.update('four', lambda: spark.range(4)).count()")
    session = doyen.open_session()
    doyen.cell(session, "pyspark", "spark.range(5).cache()")
    doyen.cell(session, "spark", "spark.range(6).cache()")
    doyen.connect.range(7).cache()
    job("[spark.range(n).cache().count() for n in (5, 7)]")
    assert cached() == [2, 3, 4, 5, 6, 7], cached()
    doyen.query("drop view global_temp.two")
    job("named.forget('four')")
    doyen.call(session, method="DELETE")
    until("the session's caches end", lambda: cached() == [3, 7])

    doyen.query("create table kept using parquet as select 1 n; cache table kept")
    doyen.query("insert into kept values (2)")
    doyen.query("create global temp view text as select * from range(20)")
    doyen.query("cache table global_temp.text")
    job("spark.sql('cache table of_jobs as select * from range(21)').count()")
    for name in ("kept", "global_temp.text", "of_jobs"):
        assert job(f"spark.catalog.isCached('{name}')"), name


def _file_lists(doyen: Doyen) -> None:
    doyen.query("create table listed using parquet as select 1 n")
    doyen.job("Expression", "spark.table('listed').createTempView('of_frame')")
    doyen.cell(doyen.session, "pyspark", "frame = spark.table('listed')")
    doyen.sql_cell("insert into listed values (2)")
    assert doyen.cell(doyen.session, "pyspark", "frame.count()")["text/plain"] == "2"
    assert doyen.query("select * from of_frame").row_count == 2

    # Each cell looks the table up again, so each frame has a list of its own.
    doyen.query("create table often using parquet as select 1 n")
    doyen.cell(doyen.session, "pyspark", "frames = []")
    for _ in range(70):
        doyen.cell(doyen.session, "pyspark", "frames.append(spark.table('often'))")
    doyen.sql_cell("insert into often values (2)")
    counts = doyen.cell(doyen.session, "pyspark", "frames[0].count(), frames[-1].count()")
    assert counts["text/plain"] == "(2, 2)", counts

    # Another job begins between a job's lookup and its write.
    gate = Path("gate").absolute()
    os.mkfifo(gate)
    write = f"open('{gate}').read(), spark.sql('insert into listed values (3)')"
    code = f"[spark.table('listed'), {write}][0].count()"
    with ThreadPoolExecutor() as pool:
        counted = pool.submit(doyen.job, "Expression", code)
        with gate.open("w"):
            doyen.job("Expression", "0")
    assert counted.result() == 3


def _outside_writes(doyen: Doyen) -> None:
    doyen.query("create table outside using csv as select 1 n")
    folder = doyen.folder / "tables/outside"
    doyen.cell(doyen.session, "pyspark", "frame = spark.table('outside')")
    (folder / "2.csv").write_text("2")
    refresh = "spark.catalog.refreshTable('outside')\nframe.count()"
    assert doyen.cell(doyen.session, "pyspark", refresh)["text/plain"] == "2"

    doyen.query("cache table outside")
    (folder / "3.csv").write_text("3")
    for first, count in [("", 2), ("refresh table outside;", 3), ("truncate table outside;", 0)]:
        assert doyen.query(f"{first} select * from outside").row_count == count, first

    view = f"spark.read.csv('{folder}').cache().createOrReplaceTempView('again')"
    for count in (1, 2):
        (folder / f"{count}.csv").write_text("1")
        assert doyen.job("Expression", f"{view} or spark.table('again').count()") == count

    # A cache that is built on the renewed one goes with it.
    part = "spark.table('again').where(\"_c0 = '1'\").cache().createTempView('part')"
    assert doyen.job("Expression", f"{part} or spark.table('part').count()") == 2
    doyen.job("Expression", view)
    assert doyen.job("Expression", "spark.catalog.isCached('part')")
    (folder / "3.csv").write_text("1")
    doyen.job("Expression", view)
    for rows in ("again", "again where _c0 = '1'", "part"):
        assert doyen.query(f"select * from {rows}").row_count == 3, rows


def _caches_of_others(doyen: Doyen) -> None:
    folder = doyen.folder / "published"
    folder.mkdir()
    read = f"spark.read.csv('{folder}')"

    def job(code: str) -> Any:
        return doyen.job("Expression", code)

    def publish(name: str, frame: str) -> Any:
        view = f"{frame}.cache().createOrReplaceGlobalTempView('{name}')"
        return job(f"{view} or [list(row) for row in spark.table('global_temp.{name}').collect()]")

    def assert_cached(name: str, count: int) -> None:
        select = f"select * from global_temp.{name}"
        assert doyen.query(select).row_count == count, name
        assert "InMemoryRelation" in str(list(doyen.query(f"explain {select}"))), name

    # A new read does not get the files of an earlier run, before or after a derived cache.
    for count in (1, 2):
        (folder / f"{count}.csv").write_text("1")
        assert job(f"{read}.count()") == count
        assert publish("total", f"{read}.groupBy().count()") == [[count]]
        assert job(f"{read}.select('_c0').distinct().union({read}).count()") == count + 1
        if count > 1:
            assert_cached("raw", count - 1)
        assert len(publish("raw", read)) == count
    assert "InMemoryRelation" in job(f"{read}._jdf.queryExecution().toString()")

    # A view with a list of its own follows the cache that answers it.
    job(f"{read}.createGlobalTempView('equal')")
    job(f"spark.sql('select 1').write.mode('append').csv('{folder}')")
    assert_cached("equal", 3)
    renewals: list[tuple[int, Callable[[], object]]] = [
        (4, lambda: publish("raw", read)),
        (5, lambda: doyen.query("refresh table global_temp.raw")),
    ]
    for count, renew in renewals:
        (folder / f"{count}.csv").write_text("1")
        renew()
        assert_cached("equal", count)

    # A notebook's cache answers that notebook as in plain Spark, and nobody with other files.
    doyen.query("; ".join(f"drop view global_temp.{name}" for name in ("total", "raw", "equal")))
    doyen.cell(doyen.session, "pyspark", f"{read}.cache().count()")
    (folder / "6.csv").write_text("1")
    assert doyen.cell(doyen.session, "pyspark", f"{read}.count()")["text/plain"] == "5"
    assert job(f"[{read}.count(), {read}.cache().count()]") == [6, 6]


def _added_jar(doyen: Doyen) -> None:
    source = "public class Added { public static int n() { return 42; } }"
    Path("Added.java").write_text(source)
    subprocess.run(["javac", "--release", "8", "Added.java"], check=True)
    subprocess.run(["jar", "cf", "added--1.jar", "Added.class"], check=True)
    doyen.query(f"add jar {Path('added--1.jar').absolute()}")
    assert list(doyen.query("select reflect('Added', 'n')")) == [["42"]]


def _kept_by_a_setting(doyen: Doyen) -> None:
    name = f"{CONTEXT}-keeping"
    doyen.client.create_context(name, {"doyen.sql.keep-caches": "true", "spark.master": "local"})
    doyen.client.sql("cache lazy table own as select * from range(3)", context=name)
    plan = list(doyen.client.sql("explain select * from range(3)", context=name))
    doyen.client.delete_context(name)
    assert "InMemoryRelation" in str(plan), plan


def _variables(doyen: Doyen) -> None:
    doyen.run(Door.JOB, ["declare variable declared = 1"])
    assert doyen.run(Door.QUERY, ["set var declared = declared + 1", "select declared"]) == [[2]]
    for door in (Door.QUERY, Door.JOB):
        assert doyen.run(door, ["select declared"]) == [[1]], door
