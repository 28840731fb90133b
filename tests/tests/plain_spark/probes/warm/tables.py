"""Writes and reads a table of Hive and one of Delta."""

from pyspark.sql import SparkSession

spark = (
    SparkSession.builder.enableHiveSupport()
    .config("spark.sql.extensions", "io.delta.sql.DeltaSparkSessionExtension")
    .config("spark.sql.catalog.spark_catalog", "org.apache.spark.sql.delta.catalog.DeltaCatalog")
    .config("spark.databricks.delta.snapshotPartitions", "1")
    .getOrCreate()
)
spark.sql("create table of_hive stored as textfile as select id from range(4)")
spark.sql("create table of_delta using delta as select * from of_hive")
print("tables:", [row.tableName for row in spark.sql("show tables").collect()])
print("sum:", spark.sql("select sum(id) from of_delta").collect()[0][0])
