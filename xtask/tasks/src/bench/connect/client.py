"""Times queries at each URL in turn. Arguments: rows, rounds, URLs.

Prints a line for each round: its milliseconds, as JSON.
"""

from __future__ import annotations

import faulthandler
import json
import os
import sys
import time

from pyspark.sql.connect.session import SparkSession

ROUND_SECONDS_MAX = 120

rows, rounds = int(sys.argv[1]), int(sys.argv[2])
sessions = [SparkSession(connection=url) for url in sys.argv[3:]]
for number in range(rounds):
    faulthandler.dump_traceback_later(ROUND_SECONDS_MAX, exit=True)
    times = [0.0 for _ in sessions]
    # Each goes first equally often, since the JVM keeps getting faster.
    for index in sorted(range(len(sessions)), reverse=number % 2 == 1):
        begun = time.perf_counter()
        table = sessions[index].range(0, rows, 1, min(rows, 8)).toPandas()
        times[index] = (time.perf_counter() - begun) * 1000
        assert len(table) == rows
    print(json.dumps(times), flush=True)
# At Python's exit, a session of PySpark 3.5 may wait for ever for threads that are gone.
os._exit(0)
