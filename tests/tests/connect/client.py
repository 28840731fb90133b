"""What users do with Spark's own client. Arguments: a folder, and URLs by name as JSON.

`pause(step)` lets the test act: it writes the file STEP, and waits until the test removes it.
"""

from __future__ import annotations

import faulthandler
import gc
import json
import sys
import time
import uuid
import zipfile
from pathlib import Path
from typing import Any, Callable

import numpy
import pyspark
import pyspark.sql
from pyspark.sql.connect.functions import udf
from pyspark.sql.connect.session import SparkSession

FOLDER = Path(sys.argv[1])
URLS: dict[str, str] = json.loads(sys.argv[2])
IS_SPARK_3 = pyspark.__version__.startswith("3.")
ROWS = 10_000_000
ALLOW_LOSS = "spark.doyen.allowLoss"
CREATE = "create table daily using parquet as select 1 as day"


def connect(name: str, parameters: str = "") -> Any:
    return SparkSession(connection=URLS[name] + parameters)


def pause(step: str) -> None:
    (FOLDER / step).touch()
    while (FOLDER / step).exists():
        time.sleep(0.05)


def fails(action: Callable[[], object], words: str) -> None:
    try:
        action()
    except Exception as error:
        assert words in str(error), error
    else:
        raise AssertionError(f"no error with {words}")


def sessions_are_apart(alice: Any) -> None:
    """Bob may use the context, and claims Alice's session."""
    claim = f";user_id=alice;session_id={uuid.uuid4()}"
    own, bob = connect("alice", claim), connect("bob", claim)
    own.range(3).createOrReplaceTempView("private")
    assert connect("alice", claim).table("private").count() == 3
    fails(lambda: bob.table("private").count(), "TABLE_OR_VIEW_NOT_FOUND")
    if not IS_SPARK_3:
        assert own.cloneSession().table("private").count() == 3
        fails(lambda: bob.cloneSession().table("private").count(), "TABLE_OR_VIEW_NOT_FOUND")
        bob.stop()
        assert own.table("private").count() == 3
    alice.range(7).createOrReplaceGlobalTempView("shared")
    assert connect("bob").table("global_temp.shared").count() == 7


def udfs_get_their_own_artifacts() -> None:
    def owner(_: int) -> str:
        return str(__import__("helper").OWNER)

    for name in ["alice", "bob"]:
        spark, folder = connect(name), FOLDER / name
        folder.mkdir()
        # Large enough to travel in several messages.
        (folder / "helper.py").write_text(f"OWNER = {name!r}\n" + "#\n" * 100_000)
        with zipfile.ZipFile(folder / "own.jar", "w") as jar:
            jar.writestr("owner.txt", name)
        spark.addArtifact(str(folder / "helper.py"), pyfile=True)
        spark.addArtifact(str(folder / "own.jar"))
        assert spark.range(1).select(udf(owner)("id")).collect()[0][0] == name


def a_loss_is_refused_until_allowed() -> None:
    spark = connect("alice")
    fails(lambda: spark.sql(CREATE), f"{ALLOW_LOSS}=true")
    fails(lambda: spark.range(1).write.csv("relative"), f"{ALLOW_LOSS}=true")
    stream = spark.readStream.format("rate").load().writeStream.format("csv")
    checkpoint = str(FOLDER / "checkpoint")
    fails(lambda: stream.start("sink", checkpointLocation=checkpoint), f"{ALLOW_LOSS}=true")
    spark.conf.set(ALLOW_LOSS, "true")
    spark.sql(CREATE)


def a_source_without_files_is_not_refused() -> None:
    """The database is in the driver's memory, so the master must be local."""
    spark, url = connect("alice"), "jdbc:derby:memory:remote;create=true"
    writer = spark.range(2).write.format("jdbc").options(url=url, dbtable="saved").mode("append")
    for name in ["dataset.table", "project:dataset.table"]:
        writer.save(name)
    spark.sql(f"create table remote using jdbc options (url '{url}', dbtable 'saved')")
    assert spark.table("remote").count() == 4


def a_table_in_a_safe_place_is_not_refused() -> None:
    spark, create = connect("alice"), "create table if not exists safe (id long) using parquet"
    spark.sql(f"{create} location '{FOLDER / 'safe'}'")
    spark.sql(create)
    writer = spark.range(2).write
    writer.mode("append").saveAsTable("safe")
    assert spark.table("safe").count() == 2
    # This would make it again in the warehouse.
    fails(lambda: writer.mode("overwrite").saveAsTable("safe"), f"{ALLOW_LOSS}=true")


def a_cache_belongs_to_its_session(other: Any) -> None:
    spark, folder = connect("alice"), str(FOLDER / "rows")
    spark.range(1).write.csv(folder)
    cached = spark.read.csv(folder).cache()
    assert cached.count() == 1
    Path(folder, "more.csv").write_text("1\n")
    assert other.read.csv(folder).count() == 2
    assert cached.count() == 1
    # The client of Spark 3.5 cannot end its session.
    if not IS_SPARK_3:
        spark.stop()
        while other.read.csv(folder).storageLevel.useMemory:
            time.sleep(0.05)


def a_lost_table_keeps_its_files() -> None:
    """After a restart, dbt finds no table and creates it."""
    spark = connect("alice")
    fails(lambda: spark.sql("drop table if exists daily"), f"{ALLOW_LOSS}=true")
    spark.conf.set(ALLOW_LOSS, "true")
    for words in ["LOCATION_ALREADY_EXISTS", "create a table with that LOCATION"]:
        fails(lambda: spark.sql(CREATE), words)
    spark.sql("drop table if exists daily")
    spark.sql(CREATE)


def a_stream_calls_back(spark: Any) -> None:
    def count(batch: Any, _: int) -> None:
        batch.sparkSession.range(batch.count()).createOrReplaceGlobalTempView("batch")

    source = spark.readStream.format("rate-micro-batch").option("rowsPerBatch", 5).load()
    source.writeStream.foreachBatch(count).trigger(once=True).start().awaitTermination()
    assert spark.table("global_temp.batch").count() == 5


def only_a_server_reaches_the_driver(spark: Any) -> None:
    pause("direct")
    direct = SparkSession(connection=f"sc://127.0.0.1:{(FOLDER / 'port').read_text()}")
    fails(lambda: direct.version, "connect through a Doyen server")
    assert not [row for row in spark.sql("SET").collect() if "authenticate.token" in row[0]]


def each_row_arrives_once(spark: Any) -> None:
    """The second half of the result waits until a server has been killed."""
    killed = str(FOLDER / "killed")

    def after_the_kill(number: int) -> int:
        while not Path(killed).exists():
            time.sleep(0.05)
        return number

    half = ROWS // 2
    middle = spark.range(half, half + 1, 1, 1).select(udf(after_the_kill, "long")("id"))
    rows = spark.range(0, half, 1, 5).union(middle).union(spark.range(half + 1, ROWS, 1, 5))
    pause("result")
    assert numpy.array_equal(rows.toPandas()["id"], numpy.arange(ROWS))


def a_restart_ends_the_session() -> None:
    """It runs no query first: on Spark 3.5 a late release of one can fail the next call."""
    spark = connect("alice")
    spark.conf.set("own.setting", "before")
    pause("restart")
    fails(lambda: spark.conf.get("own.setting", "gone"), "The session has ended")
    assert connect("alice").range(4).count() == 4


def main() -> None:
    alice = pyspark.sql.SparkSession.builder.remote(URLS["alice"]).getOrCreate()
    assert alice.sql("select 6 * 7").collect()[0][0] == 42
    fails(lambda: connect("stranger").version, "requires a login")
    fails(lambda: connect("lost").version, "context lost not found")
    sessions_are_apart(alice)
    udfs_get_their_own_artifacts()
    only_a_server_reaches_the_driver(alice)
    a_loss_is_refused_until_allowed()
    a_cache_belongs_to_its_session(alice)
    pause("job")
    if "failover" in sys.argv:
        large = "x" * 3_000_000
        fails(lambda: alice.sql(f"select '{large}'"), "above the limit of 2097152")
        a_table_in_a_safe_place_is_not_refused()
        a_source_without_files_is_not_refused()
        a_stream_calls_back(alice)
        each_row_arrives_once(alice)
        a_restart_ends_the_session()
        a_lost_table_keeps_its_files()


try:
    main()
finally:
    # Shows where a client hangs while it releases its sessions.
    faulthandler.dump_traceback_later(30, exit=True)
    # At the interpreter's exit, gRPC would wait for ever for a release on a stopped daemon thread.
    for session in gc.get_objects():
        if type(session) is SparkSession:
            session.client.close()
