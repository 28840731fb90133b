"""The building blocks of a generated script, which is this file followed by calls of ``block``.

The script's arguments are a folder and the ``Variant`` of ``run_generator`` as JSON. It writes
observations to ``seen``, and data to ``data`` and ``stream``. Neither may contain a path or a time.
"""

from __future__ import annotations

import atexit
import gzip
import importlib
import json
import os
import shutil
import sys
import tempfile
import threading
import time
import traceback
import zipfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, Callable

from pyspark import SparkConf, SparkContext, SparkFiles, TaskContext
from pyspark.sql import SparkSession, SQLContext
from pyspark.sql.functions import udf

FOLDER = Path(sys.argv[1])
DATA, SCRATCH, STREAM = FOLDER / "data", FOLDER / "scratch", FOLDER.parent / "stream"
VARIANT = json.loads(sys.argv[2])
KEYS = VARIANT["keys"]
WAIT_S = 600

spark: Any = None
sc: Any = None
# Differs between runs, and between the sessions of a run.
word: str = VARIANT["word"]
# The number and the name of the running block.
place = ""


def begin() -> None:
    """A second attempt keeps only the stream of the first."""
    for folder in (DATA, SCRATCH):
        if folder.exists():
            shutil.rmtree(folder)
        folder.mkdir()
    (FOLDER / "seen").write_text("")
    (FOLDER / "python.pid").write_text(str(os.getpid()))


def block(number: int, name: str, *arguments: str) -> None:
    global place
    place = "-".join([f"{number:02}", name, *arguments])
    see("end", lambda: globals()[name](*arguments))


def attempt(read: Callable[[], object]) -> object:
    try:
        return read()
    except Exception as error:
        traceback.print_exc()
        return f"raises {type(error).__name__}"


def see(what: str, read: Callable[[], object]) -> None:
    line = json.dumps([f"{place}: {what}", attempt(read)])
    with open(FOLDER / "seen", "a") as file:
        file.write(line + "\n")


def wait_for(holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_S
    while not holds():
        if time.monotonic() > deadline:
            raise TimeoutError
        time.sleep(0.05)


def meet() -> None:
    """Lets a run beside this one make the same change, before either looks at its own."""
    name = f"reached-{place}"
    (FOLDER / name).touch()
    runs = list(FOLDER.parent.glob("run-*"))
    wait_for(lambda: all((run / name).exists() or (run / "ended").exists() for run in runs))


def write(path: Path, text: str) -> str:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return str(path)


def in_task(read: Callable[[], object]) -> Any:
    return sc.parallelize([0], 1).map(lambda _: read()).collect()[0]


def in_udf(read: Callable[[], object]) -> Any:
    column = udf(lambda _: json.dumps(read()))("id")
    return json.loads(spark.range(0, 1, 1, 1).select(column).collect()[0][0])


def see_everywhere(reads: dict[str, Callable[[], object]]) -> None:
    def read_all() -> object:
        return {name: attempt(read) for name, read in reads.items()}

    see("driver", read_all)
    see("task", lambda: in_task(read_all))
    see("UDF", lambda: in_udf(read_all))


# Sessions and settings


def set_by(way: str) -> list[tuple[str, str]]:
    return list(VARIANT["settings"].get(way, {}).items())


def open_session() -> None:
    global spark, sc
    for key, value in set_by("property"):
        SparkContext.setSystemProperty(key, value)
    conf = SparkConf().setAll(set_by("SparkConf"))
    builder = SparkSession.builder.config(map=dict(set_by("map")))
    if VARIANT["opening"] == "SparkContext":
        SparkContext(conf=conf)
    elif VARIANT["opening"] == "getOrCreate":
        SparkContext.getOrCreate(conf)
    else:
        builder = builder.config(conf=conf)
    for key, value in set_by("builder"):
        builder = builder.config(key, value)
    spark = builder.getOrCreate()
    sc = spark.sparkContext
    write(FOLDER / "jvm.pid", sc._jvm.java.io.File("/proc/self").getCanonicalFile().getName())
    SparkSession.builder.config(map=dict(set_by("laterBuilder"))).getOrCreate()
    for key, value in set_by("set"):
        spark.conf.set(key, value)
    for key, value in set_by("SQL"):
        spark.sql(f"SET {key}={value}")
    for key, value in set_by("SQLContext"):
        SQLContext(sc, spark).setConf(key, value)
    meet()


def in_session(kind: str, work: Callable[[Any], None]) -> None:
    if kind == "thread":
        with ThreadPoolExecutor() as pool:
            pool.submit(lambda: work(SparkSession.builder.getOrCreate())).result()
    elif kind == "batch":
        write(SCRATCH / place / "in/0", "0\n")
        writer = spark.readStream.text(str(SCRATCH / place / "in")).writeStream
        writer = writer.foreachBatch(lambda frame, _: work(frame.sparkSession))
        writer.trigger(availableNow=True).start().awaitTermination()
    else:
        sessions: dict[str, Callable[[], Any]] = {
            "first": lambda: spark,
            "new": spark.newSession,
            "nested": lambda: spark.newSession().newSession(),
            "active": SparkSession.getActiveSession,
            "constructed": lambda: SparkSession(sc),
            "SQLContext": lambda: SQLContext.getOrCreate(sc).sparkSession,
        }
        work(sessions[kind]())


def values(get: Callable[[str], object]) -> object:
    return {key: get(key) for key in KEYS}


def session_settings(kind: str) -> None:
    def read(session: Any) -> None:
        see("conf.get", lambda: values(lambda key: session.conf.get(key, None)))
        see("SET", lambda: values(dict(session.sql("SET").collect()).get))
        # Spark fails to substitute a typed setting that is not set.
        keys = [key for key in KEYS if key.startswith("spark.shop.")]
        query = "select '" + "|".join("${" + key + "}" for key in keys) + "'"
        see("${key}", lambda: dict(zip(keys, session.sql(query).collect()[0][0].split("|"))))

    in_session(kind, read)


def context_settings() -> None:
    see("getConf().get", lambda: values(sc.getConf().get))
    see("getConf().getAll", lambda: values(dict(sc.getConf().getAll()).get))
    see("getConf().contains", lambda: values(sc.getConf().contains))
    see("SparkConf()", lambda: values(SparkConf().get))
    see("getOrCreate().getConf()", lambda: values(SparkContext.getOrCreate().getConf().get))
    see("the JVM's getConf", lambda: values(SparkConf(_jconf=sc._jsc.getConf()).get))
    see("UDF", lambda: in_udf(lambda: values(TaskContext.get().getLocalProperty)))


def reset_settings() -> None:
    session = spark.newSession()
    resets: dict[str, Callable[[str], object]] = {
        "unset": session.conf.unset,
        "RESET key": lambda key: session.sql(f"RESET {key}"),
        "RESET": lambda _: session.sql("RESET"),
    }

    def after(reset: Callable[[str], object], key: str) -> object:
        session.conf.set(key, "changed")
        reset(key)
        return session.conf.get(key, None)

    for name, reset in resets.items():
        for key in ("spark.shop.conf", "spark.shop.builder"):
            see(f"{name}, {key}", partial(after, reset, key))


def wide_settings() -> None:
    """Each observation is named after its setting, since a warning about that excuses it."""
    see("spark.default.parallelism", lambda: sc.parallelize([0]).getNumPartitions())
    see("spark.hadoop.shop.region", lambda: sc._jsc.hadoopConfiguration().get("shop.region"))
    see("spark.executorEnv.SHOP", lambda: in_task(lambda: os.environ.get("SHOP")))


def overwrite_day(kind: str) -> None:
    for day in (1, 2, 3):
        write(DATA / place / f"day={day}/part-old.csv", "old\n")

    def overwrite(session: Any) -> None:
        frame = session.sql(f"select '{word}' as word, 3 as day")
        frame.write.partitionBy("day").csv(str(DATA / place), mode="overwrite")

    in_session(kind, overwrite)


def merge_into_delta() -> None:
    table = SCRATCH / place
    spark.sql("select 1 as id").write.format("delta").save(str(table))
    spark.sql(
        f"merge into delta.`{table}` t using (select 2 as id, '{word}' as added) s "
        "on t.id = s.id when not matched then insert *"
    )
    see("rows", lambda: sorted(spark.read.format("delta").load(str(table)).collect()))


def session_state() -> None:
    see("earlier view", lambda: spark.catalog.tableExists("words"))
    see("earlier function", lambda: spark.catalog.functionExists("own_word"))
    see("earlier property", lambda: sc.getLocalProperty("shop"))
    spark.sql(f"create or replace temp view words as select '{word}' as word")
    spark.udf.register("own_word", lambda: word)
    sc.setLocalProperty("shop", word)
    broadcast, total = sc.broadcast(word), sc.accumulator(0)
    meet()
    see("view and function", lambda: spark.sql("select word, own_word() from words").collect())
    see("property", lambda: in_task(lambda: TaskContext.get().getLocalProperty("shop")))
    see("broadcast", lambda: in_task(lambda: [broadcast.value, total.add(1)]))
    see("accumulator", lambda: total.value)


def stop_and_open() -> None:
    global spark, sc, word
    folder = SCRATCH / place
    write(folder / "0", "first\n")
    # Not as text: Spark's cache never takes two such reads for equal.
    see("before", lambda: spark.read.csv(str(folder), "word string").cache().collect())
    (spark if VARIANT["opening"] == "builder" else sc).stop()
    see("no active session", lambda: SparkSession.getActiveSession() is None)
    write(folder / "1", "second\n")
    word += "2"
    spark = SparkSession.builder.config(map=dict(set_by("afterStop"))).getOrCreate()
    sc = spark.sparkContext
    see("after", lambda: sorted(spark.read.csv(str(folder), "word string").collect()))


# Files, modules and workers


def shipped(name: str) -> str:
    return Path(SparkFiles.get(name)).read_text()


def configurations(folder: str) -> object:
    return {path.name: path.read_text() for path in Path(folder).glob("*config.json")}


def shipped_files() -> None:
    see("beside the script", Path(__file__).with_name("model.txt").read_text)
    see("listFiles", lambda: sorted(Path(uri).name for uri in sc.listFiles if "config.js" in uri))
    see_everywhere({
        "file": lambda: shipped("model.txt"),
        "archive": lambda: shipped("unpacked/inner.txt"),
        "archive without alias": lambda: shipped("more.tar.gz/inner.txt"),
        "relative": Path("model.txt").read_text,
        "below the root": lambda: Path(SparkFiles.getRootDirectory(), "model.txt").read_text(),
        "root's list": lambda: configurations(SparkFiles.getRootDirectory()),
    })
    if not sc.master.startswith("local["):
        see("relative archive", lambda: in_task(Path("unpacked/inner.txt").read_text))


def added_files() -> None:
    folder = SCRATCH / place
    write(folder / "tree/leaf.txt", word)
    archive = shutil.make_archive(str(folder / "late"), "zip", folder / "tree")
    see("addFile", lambda: sc.addFile(write(folder / "added.txt", word)))
    see("addPyFile", lambda: sc.addPyFile(write(folder / "added.py", f"WORD = {word!r}")))
    see("addArchive", lambda: sc.addArchive(f"{archive}#late"))
    see("ADD FILE", lambda: spark.sql(f"ADD FILE '{write(folder / 'sql.txt', word)}'").collect())
    meet()
    see_everywhere({
        "addFile": lambda: shipped("added.txt"),
        "addPyFile": lambda: importlib.import_module("added").WORD,
        "addArchive": lambda: shipped("late/leaf.txt"),
        "ADD FILE": lambda: shipped("sql.txt"),
    })


def modules_and_globals() -> None:
    meet()
    see_everywhere({
        "module": lambda: importlib.import_module("helper").WORD,
        "zipped module": lambda: importlib.import_module("zipped").WORD,
        "module's global": lambda: importlib.import_module("helper").KEPT.setdefault("model", word),
        "library's global": lambda: vars(json).setdefault("shop_model", word),
        "environment": lambda: os.environ.setdefault("SHOP_MODEL", word),
    })


def relative_paths() -> None:
    write(Path("note.txt"), word)
    write(Path(f"{word}.left"), word)
    meet()
    see("Python reads Python's", Path("note.txt").read_text)
    see("list", lambda: sorted(path.name for path in Path().glob("*.left")))
    see("Spark reads Python's", lambda: spark.read.text("note.txt").collect())
    see("an RDD reads Python's", lambda: sc.textFile("note.txt", 1).collect())
    see("Spark reads a shipped file", lambda: spark.read.text("model.txt").collect())


def relative_output() -> None:
    see("write", lambda: spark.sql(f"select '{word}'").write.mode("overwrite").text("out"))
    meet()
    see("Spark reads", lambda: spark.read.text("out").collect())
    see("Python reads", lambda: "".join(path.read_text() for path in Path("out").glob("part-*")))


# Exits


def leave_open() -> None:
    """Python closes them at its exit, but not reliably in a script that has used foreachBatch."""
    import pyarrow.parquet

    table = pyarrow.table({"word": [word]})
    kept = globals()
    kept["text"] = open(DATA / "open.txt", "w")  # noqa: SIM115
    kept["text"].write(word)
    kept["compressed"] = gzip.GzipFile(DATA / "open.gz", "wb")
    kept["compressed"].write(word.encode())
    kept["archive"] = zipfile.ZipFile(DATA / "open.zip", "w")
    kept["archive"].writestr("inner.txt", word)
    kept["parquet"] = pyarrow.parquet.ParquetWriter(DATA / "open.parquet", table.schema)
    kept["parquet"].write_table(table)
    kept["temporary"] = tempfile.TemporaryDirectory(dir=DATA)
    write(Path(kept["temporary"].name, "removed.txt"), word)
    imported = vars(importlib.import_module("helper"))
    imported["compressed"] = gzip.GzipFile(DATA / "imported.gz", "wb")
    imported["compressed"].write(word.encode())


def leave_work() -> None:
    def last_words(name: str) -> None:
        write(DATA / name, spark.sql(f"select '{word}'").collect()[0][0] if spark else word)

    def after_main() -> None:
        threading.main_thread().join()
        last_words("thread.txt")

    atexit.register(last_words, "atexit.txt")
    threading.Thread(target=after_main).start()


# Streams


def hold(row: str) -> str:
    """Keeps the second batch running until the test opens the gate."""
    if row == "1":
        (FOLDER / "held").touch()
        wait_for((STREAM / "gate").exists)
    return f"{row} {shipped('model.txt')}"


def load_and_delete(*waits: str) -> None:
    """Waits for a stream in several ways at once. The first is on the main thread."""
    rows = spark.readStream.option("maxFilesPerTrigger", 1).text(str(STREAM / "in"))
    writer = rows.select(udf(hold)("value")).writeStream.trigger(availableNow=True)
    query = writer.start(str(STREAM / "out"), "text", checkpointLocation=str(STREAM / "checkpoint"))

    def poll(has_ended: Callable[[], object]) -> None:
        wait_for(has_ended)
        if query.exception():
            raise query.exception()

    ways: dict[str, Callable[[], object]] = {
        "awaitTermination": query.awaitTermination,
        "timeout": lambda: wait_for(lambda: query.awaitTermination(1)),
        "awaitAnyTermination": spark.streams.awaitAnyTermination,
        "anyTimeout": lambda: wait_for(lambda: spark.streams.awaitAnyTermination(1)),
        "processAllAvailable": query.processAllAvailable,
        "isActive": lambda: poll(lambda: not query.isActive),
        "active": lambda: poll(lambda: not spark.streams.active),
        "collect": lambda: in_task(lambda: hold("1")),
    }

    def wait(way: str) -> None:
        ways[way]()
        batches = len(list(STREAM.glob("checkpoint/commits/[0-9]*")))
        write(DATA / f"batches after {way}", str(batches))
        for path in STREAM.glob("in/*"):
            path.unlink(missing_ok=True)

    if len(waits) > 1:
        wait_for((FOLDER / "held").exists)
        for way in waits[1:]:
            threading.Thread(target=wait, args=[way]).start()
        # No sign shows that a thread has entered its wait. One that has not must fail as well.
        time.sleep(1)
    (FOLDER / "waiting").touch()
    wait(waits[0])
