// Jobs on real libraries, which they reach through Spark and JDBC alone.
package lake

import java.sql.DriverManager

import com.typesafe.config.Config
import org.apache.spark.SparkContext
import org.apache.spark.sql.SparkSession
import spark.jobserver.{SparkJob, SparkJobValid, SparkJobValidation}

case class Order(id: Int, version: String)

abstract class SessionJob extends SparkJob {
  def run(session: SparkSession, config: Config): Any

  def validate(sc: SparkContext, config: Config): SparkJobValidation = SparkJobValid

  def runJob(sc: SparkContext, config: Config): Any =
    run(SparkSession.builder().getOrCreate(), config)
}

/** Appends one row, made on an executor, to `table`. */
object Append extends SessionJob {
  def run(session: SparkSession, config: Config): Any = {
    import session.implicits._
    val (table, format) = (config.getString("table"), config.getString("format"))
    session.sql(s"CREATE TABLE IF NOT EXISTS $table (id INT, version STRING) USING $format")
    val orders = session.createDataset(Seq(config.getInt("id"))).repartition(1)
    orders.map(Order(_, "version-000")).writeTo(table).append()
  }
}

/** Reads `orders` through Spark, and asks for the driver's version on driver and executor. */
object Database extends SessionJob {
  def run(session: SparkSession, config: Config): Any = {
    val url = config.getString("url")
    val options = Map("url" -> url, "dbtable" -> "orders", "driver" -> "org.postgresql.Driver")
    val onDriver = version(url)
    val inTask = session.sparkContext.parallelize(Seq(url), 1).map(version).first()
    val rows = session.read.format("jdbc").options(options).load().collect()
    Map("rows" -> rows.map(_.getString(0)).sorted, "drivers" -> Seq(onDriver, inTask))
  }

  private def version(url: String): String = {
    val connection = DriverManager.getConnection(url)
    try connection.getMetaData.getDriverVersion
    finally connection.close()
  }
}

/** Reads the text files at `path`, after it has written `lines` there if there are any. */
object Text extends SessionJob {
  def run(session: SparkSession, config: Config): Any = {
    val path = config.getString("path")
    if (config.hasPath("lines")) {
      val lines = config.getString("lines").split(' ').toSeq
      session.sparkContext.parallelize(lines, 1).saveAsTextFile(path)
    }
    session.read.textFile(path).collect().sorted
  }
}
