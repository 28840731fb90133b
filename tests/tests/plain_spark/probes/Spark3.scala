package probes

import org.apache.spark.sql.SparkSession

/** Spark 3 has no method that Spark 4 lacks. */
object OfVersion {
  def own(spark: SparkSession): Unit = ()

  def reported(spark: SparkSession): Unit = ()
}
