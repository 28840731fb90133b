"""Follows the log of the job in the first argument, then prints its result."""

import sys

from doyen_client import Client

client = Client()
for line in client.job_log(sys.argv[1], follow=True):
    print(line, end="", flush=True)
print(client.wait(sys.argv[1]).result)
