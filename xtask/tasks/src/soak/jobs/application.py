"""Prints the sum of a hundred numbers. Arguments: the first number, the ledger."""

import sys

from pyspark.sql import SparkSession

order = int(sys.argv[1])
with open(sys.argv[2], "a") as ledger:
    ledger.write(f"{order}\n")
spark = SparkSession.builder.getOrCreate()
print(f"sum {spark.sparkContext.range(order, order + 100, numSlices=1).sum()}.")
