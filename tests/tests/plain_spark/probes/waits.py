"""Waits in every way, as a script, a job or a cell. A wait that returns leaves a file."""

import signal
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, Callable

from pyspark.sql import SparkSession


def poll(is_active: Callable[[], object]) -> None:
    while is_active():
        time.sleep(0.1)


def wait(spark: Any, folder: str) -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    writer = spark.readStream.format("rate").load().writeStream
    query = writer.format("noop").trigger(processingTime="1 hour").start()
    slow = spark.sparkContext.parallelize([600], 1).map(time.sleep)
    waits: list[Callable[[], object]] = [
        query.awaitTermination,
        spark.streams.awaitAnyTermination,
        lambda: poll(lambda: not query.awaitTermination(1)),
        lambda: poll(lambda: not spark.streams.awaitAnyTermination(1)),
        lambda: poll(lambda: query.isActive),
        lambda: poll(lambda: spark.streams.active),
        lambda: poll(lambda: query.status["message"] != "Stopped"),
        slow.collect,
        lambda: list(slow.toLocalIterator()),
    ]

    def attempt(number: int) -> None:
        with suppress(Exception):
            waits[number]()
            Path(folder, f"returned-{number}").touch()

    threads = [threading.Thread(target=attempt, args=[number]) for number in range(len(waits))]
    for thread in threads:
        thread.start()
    poll(lambda: len(spark.sparkContext.statusTracker().getActiveJobsIds()) < 2)
    Path(folder, "waiting").touch()
    for thread in threads:
        thread.join()
    time.sleep(600)


class Job:
    def validate(self, spark: Any, runtime: Any, config: Any) -> Any:
        return config.get("input")

    def run_job(self, spark: Any, runtime: Any, folder: str) -> None:
        wait(spark, folder)


if Path(sys.argv[0]).name == "waits.py":
    wait(SparkSession.builder.getOrCreate(), sys.argv[1])
