"""Times queries at each URL in turn. Arguments: rows, rounds, URLs. Prints milliseconds as JSON."""

from __future__ import annotations

import json
import sys
import time

from pyspark.sql.connect.session import SparkSession

rows, rounds = int(sys.argv[1]), int(sys.argv[2])
sessions = [SparkSession(connection=url) for url in sys.argv[3:]]
times: list[list[float]] = [[] for _ in sessions]
for number in range(rounds):
    # Each goes first equally often, since the JVM keeps getting faster.
    for index in sorted(range(len(sessions)), reverse=number % 2 == 1):
        begun = time.perf_counter()
        table = sessions[index].range(0, rows, 1, min(rows, 8)).toPandas()
        times[index].append((time.perf_counter() - begun) * 1000)
        assert len(table) == rows
print(json.dumps(times))
