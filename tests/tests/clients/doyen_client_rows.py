"""Reads a query whose first column counts from 0. After one batch it waits for a file, if given."""

import os
import sys
import time

from doyen_client import Client

job, *gates = sys.argv[1:]
count = 0
for batch in Client().rows(job).batches():
    if count == 0:
        print("reading", flush=True)
    while not all(map(os.path.exists, gates)):
        time.sleep(0.05)
    assert batch.column(0).to_pylist() == list(range(count, count + batch.num_rows))
    count += batch.num_rows
print(count, "rows in order")
