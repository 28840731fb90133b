// Context factories as sites write them for spark-jobserver.
package site

import com.typesafe.config.{Config, ConfigFactory}
import org.apache.spark.{SparkConf, SparkContext}
import org.apache.spark.sql.SparkSession
import org.scalactic.{Every, Good, Or}
import spark.jobserver.{ContextLike, SparkSessionJob, api}
import spark.jobserver.api.{JobEnvironment, ValidationProblem}
import spark.jobserver.context._
import spark.jobserver.japi.BaseJavaJob
import spark.jobserver.python._
import spark.jobserver.util.{JobserverConfig, SparkJobUtils}

class OwnScala extends ScalaContextFactory {
  type C = ContextLike

  def isValidJob(job: api.SparkJobBase): Boolean = true

  def makeContext(conf: SparkConf, config: Config, name: String): C = ???
}

class OwnJava extends JavaContextFactory {
  type C = ContextLike

  def isValidJob(job: BaseJavaJob[_, _]): Boolean = true

  def makeContext(conf: SparkConf, config: Config, name: String): C = ???
}

class Session extends SessionContextFactory {
  override def updateConfig(config: Config): Config = ConfigFactory
    .parseString("""
      num-cpu-cores = 3, hadoop.site.key = updated, stop-context-on-job-error = true
      spark.sql.streaming.streamingQueryListeners = site.Listener""")
    .withFallback(config)

  override protected def setupHiveSupport(config: Config, builder: SparkSession.Builder): Any = {
    logger.info("no Hive here")
    val isWanted = config.getBoolean(JobserverConfig.IS_SPARK_SESSION_HIVE_ENABLED)
    builder.config("spark.site.hive", isWanted)
    builder.withExtensions(_ => sys.props("site.extended") = "yes")
  }
}

class Listener extends org.apache.spark.sql.streaming.StreamingQueryListener {
  import org.apache.spark.sql.streaming.StreamingQueryListener._

  def onQueryStarted(event: QueryStartedEvent): Unit = ()

  def onQueryProgress(event: QueryProgressEvent): Unit = ()

  def onQueryTerminated(event: QueryTerminatedEvent): Unit = ()
}

class JavaSession extends JavaSessionContextFactory {
  override protected def setupHiveSupport(config: Config, builder: SparkSession.Builder): Any =
    builder.config("spark.site.hook", "java")
}

/** Reports what `Session` has made of its context. */
object Report extends SparkSessionJob {
  type JobData = Config
  type JobOutput = Any

  def validate(
      session: SparkSession,
      runtime: JobEnvironment,
      config: Config): Config Or Every[ValidationProblem] = Good(config)

  def runJob(session: SparkSession, runtime: JobEnvironment, config: Config): Any = {
    val conf = session.sparkContext.getConf
    val streaming = new StreamingContextFactory().updateConfig(ConfigFactory.empty)
    Map[String, Any](
      "loggers" -> Seq(new OwnScala().logger, new OwnJava().logger, new JavaSession().logger)
        .map(_.getName),
      "hook" -> Seq(conf.get("spark.site.hive"), sys.props("site.extended")),
      "catalog" -> session.conf.get("spark.sql.catalogImplementation"),
      "context" -> session.sparkContext.getClass.getSimpleName,
      "cores" -> conf.get("spark.cores.max"),
      "hadoop" -> session.sparkContext.hadoopConfiguration.get("site.key"),
      "listeners" -> conf.get("spark.sql.streaming.streamingQueryListeners"),
      "defaults in Spark" -> conf.contains("spark.session.hive.enabled"),
      "streams stop" -> streaming.getBoolean(JobserverConfig.STOP_CONTEXT_ON_JOB_ERROR),
      "own names" -> SparkJobUtils.removeProxyUserPrefix("a", Seq("a~x", "a~~b~y", "z"), true))
  }
}

object Greeter {
  def greet(): String = "hello"
}

class PythonSession extends PythonSessionContextFactory {
  override def py4JImports: Seq[String] = super.py4JImports :+ "site.Greeter"

  override protected def setupHiveSupport(config: Config, builder: SparkSession.Builder): Any =
    builder.config("spark.site.hook", "python")
}

class OwnPythonContext(val sparkContext: SparkContext, val config: Config)
    extends PythonContextLike
    with DefaultContextLikeImplementations {
  def contextType: String = config.getString("type")

  override lazy val pythonExecutable: String = "python2"

  override def setupTasks(): Unit = {
    logger.info(s"Python's path is $pythonPath")
    SparkSession.builder().getOrCreate().conf.set("spark.site.hook", "tasks")
  }

  def stop(): Unit = sparkContext.stop()
}

class OwnPython extends PythonContextFactory {
  type C = OwnPythonContext

  def py4JImports: Seq[String] = PythonContextFactory.sqlContextImports :+ "site.*"

  override def buildJob(packagePath: String, modulePath: String): PythonJob[C] =
    super.buildJob(packagePath, s"site.$modulePath")

  protected def doMakeContext(sc: SparkContext, config: Config, name: String): C =
    new OwnPythonContext(sc, config)
}

/** Its superclass is one that spark-jobserver has dropped. */
class Outdated extends SQLContextFactory
