"""Runs checks on a context of a Doyen server, beside a plain Spark with the same settings.

It writes into its working folder. DOYEN_TEST_SEEDS=A..B chooses other seeds (B excluded).
DOYEN_TEST_SHRINK=0 turns shrinking off. DOYEN_TEST_PLAIN_CACHE=FOLDER keeps what spark-submit gives
in the check `runs`, which needs the server on this host.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import cache_lifetimes
import cancellations
import catalog_plugins
import pyspark
import run_generator
import runs
import sequences
import submitted
import surface
import values
from doors import Doyen
from plain import Plain

JAVA_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Duser.timezone=UTC"
SETTINGS = {
    "spark.master": "local[1]",
    "spark.driver.host": "127.0.0.1",
    "spark.driver.extraJavaOptions": JAVA_OPTIONS,
    "spark.ui.enabled": "false",
    "spark.sql.session.timeZone": "UTC",
    "spark.sql.shuffle.partitions": "1",
}
EXECUTORS = {
    "spark.cores.max": "1",
    "spark.executor.memory": "512m",
    "spark.executor.extraJavaOptions": JAVA_OPTIONS,
}
DELTA = {
    "spark.sql.extensions": "io.delta.sql.DeltaSparkSessionExtension",
    "spark.sql.catalog.spark_catalog": "org.apache.spark.sql.delta.catalog.DeltaCatalog",
    "spark.databricks.delta.snapshotPartitions": "1",
}


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    checks = ["caches", "iceberg", "sequences", "values", "submit", "jdbc", "runs"]
    checks += ["surface", "cancellations"]
    parser.add_argument("checks", nargs="+", choices=checks)
    parser.add_argument("--url", required=True)
    parser.add_argument("--gateway", help="HOST:PORT of Spark Connect, for all checks but runs")
    parser.add_argument("--doyen", required=True, help="the program")
    parser.add_argument("--short", action="store_true", help="one seed, and few steps")
    parser.add_argument("--hive", action="store_true")
    parser.add_argument("--delta", metavar="CLASS_PATH")
    parser.add_argument("--iceberg", metavar="JAR")
    parser.add_argument("--master", help="a standalone master with two free cores")
    options = parser.parse_args()
    if "runs" in options.checks and len(options.checks) > 1:
        parser.error("runs makes its own contexts: name no other check with it")
    if "runs" not in options.checks and not options.gateway:
        parser.error("these checks need --gateway")
    return options


def seeds(count: int) -> range:
    first, _, end = os.environ.get("DOYEN_TEST_SEEDS", f"0..{count}").partition("..")
    return range(int(first), int(end))


def check_jdbc(doyen: Doyen) -> None:
    """The command of the book."""
    doyen.query("create table over_jdbc using parquet as select 6 * 7 as n, 'x' as s")
    beeline = [submitted.script("beeline"), "-u", f"jdbc:{doyen.connect_url}"]
    beeline += ["--outputformat=csv2", "-e", "select * from over_jdbc"]
    printed = submitted.output(beeline, Path.cwd(), SPARK_CONNECT_BEELINE="1")
    assert "n,s\n42,x\n" in printed, printed


def check_runs(options: argparse.Namespace, settings: dict[str, str]) -> None:
    began = time.monotonic()
    comparison = runs.Comparison(options.doyen, options.url, settings)
    for seed in seeds(1):
        steps = run_generator.generate(seed, has_delta=bool(options.delta), is_short=options.short)
        comparison.check(f"seed {seed}", steps)
    print(f"runs: agreed in {time.monotonic() - began:.0f} s", flush=True)


def main() -> None:
    options = parse()
    os.environ.update(PYSPARK_PYTHON=sys.executable, no_grpc_proxy="127.0.0.1")
    catalog = "hive" if options.hive else "in-memory"
    settings = {**SETTINGS, "spark.sql.catalogImplementation": catalog}
    formats = ["parquet", "json"] + ["hive"] * options.hive
    if options.delta:
        settings.update(DELTA, **{"spark.jars": options.delta.replace(":", ",")})
        formats = ["delta"]
    if options.iceberg:
        settings.update(catalog_plugins.iceberg_settings(options.iceberg))
    if options.master:
        settings.update(EXECUTORS, **{"spark.master": options.master})
    if options.checks == ["runs"]:
        check_runs(options, settings)
        return
    with ThreadPoolExecutor() as pool:
        starting = pool.submit(Doyen, options.url, options.gateway, settings)
        if {"sequences", "values"} & set(options.checks):
            plain = Plain(settings)
        doyen = starting.result()
    functions = sequences.HIVE_FUNCTIONS if options.hive else []
    if not pyspark.__version__.startswith("3."):
        functions = functions + sequences.SQL_FUNCTIONS
    count, steps = (1, 20) if options.short else (2, 30) if options.delta else (5, 60)
    for check in options.checks:
        began = time.monotonic()
        if check == "sequences":
            sequences.check_known(doyen, plain, formats[0], functions)
            for seed in seeds(count):
                generated = sequences.Generator(seed, formats, functions).steps(steps)
                sequences.check(doyen, plain, f"seed {seed}", generated)
        elif check == "values":
            values.check(doyen, plain, "the extremes", values.extremes())
            for seed in seeds(count * count):
                values.check(doyen, plain, f"seed {seed}", values.generate(seed))
        elif check == "caches":
            cache_lifetimes.check(doyen)
            catalog_plugins.check_instances(doyen)
        elif check == "iceberg":
            catalog_plugins.check_iceberg(doyen)
        elif check == "surface":
            surface.check(doyen, options.doyen, settings)
        elif check == "cancellations":
            cancellations.check(doyen)
        elif check == "submit":
            submitted.check(options.doyen, options.url, SETTINGS)
        else:
            check_jdbc(doyen)
        print(f"{check}: agreed in {time.monotonic() - began:.0f} s", flush=True)


if __name__ == "__main__":
    main()
