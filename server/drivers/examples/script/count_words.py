"""Counts its arguments. It is plain PySpark, so `spark-submit` runs it as `doyen run` does."""

import sys

from pyspark.sql import SparkSession

spark = SparkSession.builder.appName("count words").getOrCreate()
words = spark.createDataFrame([(word,) for word in sys.argv[1:]], "word string")
counts = words.groupBy("word").count()
# In a shared context, later jobs and queries see it as global_temp.counts.
counts.createOrReplaceGlobalTempView("counts")
print(dict(counts.orderBy("word").collect()))
