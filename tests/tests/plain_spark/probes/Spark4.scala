package probes

import org.apache.spark.sql.SparkSession

/** The methods that Spark 3 lacks. */
object OfVersion {
  import Own.see
  import Reported.attempt

  def own(spark: SparkSession): Unit = {
    val sc = spark.sparkContext
    see("read only", sc.getReadOnlyConf.get("spark.my.given"))
    sc.addJobTags(Set("my-c", "my-d"))
    sc.removeJobTags(Set("my-c"))
    see("tags", sc.getJobTags().filter(_.startsWith("my")))
    val made = SparkSession.builder().config("spark.my.made", "yes").create()
    see("created", Seq(made, spark).map(_.conf.getOption("spark.my.made")))
  }

  def reported(spark: SparkSession): Unit = {
    attempt("cancelJobGroupAndFutureJobs")(spark.sparkContext.cancelJobGroupAndFutureJobs("group"))
    attempt("addArtifact")(spark.addArtifact("other.jar"))
    attempt("addArtifacts")(spark.addArtifacts(new java.net.URI("file:/other.jar")))
    attempt("remote")(SparkSession.builder().remote("local").getOrCreate())
    attempt("connect")(SparkSession.builder().connect().getOrCreate())
  }
}
