"""Prints the one value of the query in its argument, through Spark Connect at SOAK_URL."""

import os
import sys
import traceback

from pyspark.sql.connect.session import SparkSession

try:
    spark = SparkSession(connection=os.environ["SOAK_URL"])
    print(spark.sql(sys.argv[1]).collect()[0][0], flush=True)
except Exception:
    traceback.print_exc()
# At Python's exit, a session of PySpark 3.5 may wait for ever for threads that are gone.
os._exit(0)
