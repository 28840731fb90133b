package doyen.host

import org.apache.spark.{SparkConf, SparkContext}
import org.apache.spark.sql.doyen.SharedSparkContext

/** The Spark application of a context, as its factory made it. */
private[doyen] trait Application {
  def sparkContext: SparkContext

  def admitsPython: Boolean

  /** What Py4J imports for Python jobs, beyond PySpark's own list. */
  def pythonImports: Seq[String] = Nil

  /**
   * Loads and validates a JVM job; the function runs it. Throws `Refusal`.
   *
   * @param configFile
   *   the job's configuration, as JSON
   */
  def prepare(job: Job, classPath: List[String], mainClass: String, configFile: String): () => Any

  /** A spare has got its owner: later jobs get these settings, as JSON. */
  def adopt(contextConfig: String): Unit = ()

  def stop(): Unit
}

/** What an application is made from. `warn` tells the context's creator. */
private[doyen] final case class Setup(
    start: Message,
    conf: SparkConf,
    named: NamedStore,
    jars: JarSet,
    warn: String => Unit)

private[doyen] object Application {
  val PythonFactories = "spark.jobserver.python."

  /** The job API needs two libraries that Spark lacks, so it may not be installed. */
  def create(setup: Setup): Application =
    setup.start.optional("job_api_missing") match {
      case Some(remedy) => new PythonOnly(setup, remedy)
      case None =>
        val constructor = Class.forName("doyen.jobs.JobApplication").getConstructor(classOf[Setup])
        constructor.newInstance(setup).asInstanceOf[Application]
    }

  private final class PythonOnly(setup: Setup, remedy: String) extends Application {
    private val factory = setup.start.optional("factory")
    for (name <- factory if !name.startsWith(PythonFactories)) {
      val message = s"context-factory $name cannot be used: $remedy"
      if (setup.start.flag("factory_is_default")) setup.warn(message)
      else throw new IllegalArgumentException(message)
    }

    private val hive =
      setup.start.optional("hive").fold(factory.exists(_.startsWith(PythonFactories)))(_.toBoolean)

    val sparkContext: SparkContext = SharedSparkContext.session(setup.conf, hive).sparkContext

    def admitsPython: Boolean = true

    def prepare(
        job: Job,
        classPath: List[String],
        mainClass: String,
        configFile: String): () => Any =
      throw Refusal.loading(remedy)

    def stop(): Unit = sparkContext.stop()
  }
}
