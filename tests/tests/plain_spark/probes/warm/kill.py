"""Kills its own job as the button in Spark's UI does behind a server: with a GET."""

from __future__ import annotations

import re
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.request import urlopen

from pyspark import SparkContext

sc: Any = SparkContext.getOrCreate()
print(sc._jvm.System.getProperty("java.home"))
job = ThreadPoolExecutor().submit(sc.parallelize([600], 1).foreach, time.sleep)
page = ""
while "kill-link" not in page:
    assert not job.done(), job.result()
    time.sleep(0.2)
    page = urlopen(f"{sc.uiWebUrl}/jobs/").read().decode()
# Spark 4.3 has a form with a token.
tokens = re.findall(r'name="csrfToken" value="([^"]+)"', page)
query = "".join(f"&csrfToken={token}" for token in tokens[:1])
try:
    urlopen(f"{sc.uiWebUrl}/jobs/job/kill/?id=0{query}").close()
    assert "cancelled" in str(job.exception(60))
finally:
    sc.stop()
