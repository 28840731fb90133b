"""Follows the log of the job in the first argument, then prints its result."""

import sys

from doyen_client import Client

job = Client().follow(sys.argv[1], on_line=lambda line: print(line, end="", flush=True))
print(job.result)
