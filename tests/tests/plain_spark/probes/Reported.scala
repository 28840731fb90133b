package probes

import org.apache.avro.Schema
import org.apache.spark.{SparkConf, SparkContext}
import org.apache.spark.scheduler.SparkListener
import org.apache.spark.sql.SparkSession

/** In an exact run, prints each call that is refused. */
object Reported {
  def attempt(name: String)(call: => Any): Unit =
    try call
    catch {
      case error: Exception if error.getClass.getSimpleName == "NotExactException" =>
        println(s"seen $name")
    }

  def main(arguments: Array[String]): Unit = {
    def start(change: SparkConf => SparkConf) = new SparkContext(change(new SparkConf))
    attempt("setMaster")(start(_.setMaster("local[9]")))
    attempt("setJars")(start(_.setJars(Seq("other.jar"))))
    attempt("registerKryoClasses")(start(_.registerKryoClasses(Array(classOf[String]))))
    attempt("registerAvroSchemas")(start(_.registerAvroSchemas(Schema.create(Schema.Type.INT))))
    attempt("setExecutorEnv")(start(_.setExecutorEnv("DAY", "2")))
    attempt("master")(SparkSession.builder().master("local[8]").getOrCreate())
    attempt("enableHiveSupport")(SparkSession.builder().enableHiveSupport().getOrCreate())
    attempt("withExtensions")(SparkSession.builder().withExtensions(_ => ()).getOrCreate())
    val spark = SparkSession.builder().getOrCreate()
    val sc = spark.sparkContext
    attempt("addSparkListener")(sc.addSparkListener(new SparkListener {}))
    attempt("addJar")(sc.addJar("other.jar"))
    attempt("requestExecutors")(sc.requestExecutors(1))
    attempt("requestTotalExecutors")(sc.requestTotalExecutors(1, 0, Map.empty))
    attempt("killExecutor")(sc.killExecutor("9"))
    attempt("killExecutors")(sc.killExecutors(Seq("9")))
    attempt("a file system's setting")(sc.hadoopConfiguration.set("fs.my.key", "secret"))
    attempt("a system property")(System.setProperty("my.property", "set"))
    OfVersion.reported(spark)
    sc.stop()
    attempt("isStopped")(sc.isStopped)
  }
}

object Remembers {
  private var runs = List.empty[String]

  def main(arguments: Array[String]): Unit = runs ::= "one more"
}
