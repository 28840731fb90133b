"""Writes Parquet into the folder of its argument, and aggregates it."""

import sys

from pyspark.sql import SparkSession

spark = SparkSession.builder.appName("orders").getOrCreate()
orders = spark.range(100_000).selectExpr("concat('shop-', id % 20) AS shop", "id % 50 AS amount")
orders.write.parquet(sys.argv[1])
totals = spark.read.parquet(sys.argv[1]).groupBy("shop").sum("amount").collect()
print(len(totals), sum(row[1] for row in totals))
spark.stop()
