// In spark-jobserver `logger` is a `val` of two traits. A factory compiled against it has a field,
// and waits for the trait's initialiser to call its setter. A factory compiled against Doyen 0.3
// has neither. So getter and setter are written out here, each with a default.
package spark.jobserver.context

import com.typesafe.config.Config
import doyen.api.Loading
import org.apache.spark.SparkConf
import org.scalactic.Or
import org.slf4j.{Logger, LoggerFactory}
import spark.jobserver.{ContextLike, JobCache, api}
import spark.jobserver.japi.{BaseJavaJob, JavaJob}
import spark.jobserver.util.SparkJobUtils

trait JobContainer {
  def getSparkJob: api.SparkJobBase
}

case class ScalaJobContainer(job: api.SparkJobBase) extends JobContainer {
  def getSparkJob: api.SparkJobBase = job
}

sealed trait LoadingError

case object JobClassNotFound extends LoadingError

case object JobWrongType extends LoadingError

case class JobLoadError(t: Throwable) extends LoadingError

/** Makes the context that the setting `context-factory` asks for, and loads its jobs. */
trait SparkContextFactory {
  type C <: ContextLike
  type J <: JobContainer

  def loadAndValidateJob(
      classPath: Seq[String],
      mainClass: String,
      jobCache: JobCache): J Or LoadingError

  def makeContext(sparkConf: SparkConf, config: Config, contextName: String): C

  def makeContext(config: Config, contextConfig: Config, contextName: String): C = {
    val sparkConf = SparkJobUtils.configToSparkConf(config, contextConfig, contextName)
    makeContext(sparkConf, contextConfig, contextName)
  }

  /** May change the context's settings before the context is made. */
  def updateConfig(config: Config): Config = config

  /** Whether the context admits Python jobs. */
  def runsPython: Boolean = false
}

/** A factory for jobs of the Scala API. */
trait ScalaContextFactory extends SparkContextFactory {
  type J = ScalaJobContainer

  spark$jobserver$context$ScalaContextFactory$_setter_$logger_$eq(LoggerFactory.getLogger(getClass))

  def spark$jobserver$context$ScalaContextFactory$_setter_$logger_$eq(logger: Logger): Unit = ()

  def logger: Logger = LoggerFactory.getLogger(getClass)

  def isValidJob(job: api.SparkJobBase): Boolean

  def loadAndValidateJob(
      classPath: Seq[String],
      mainClass: String,
      jobCache: JobCache): J Or LoadingError =
    Loading.attempt {
      Some(jobCache.getSparkJob(classPath, mainClass).constructor()).filter(isValidJob)
    }
}

/** A factory for jobs of the Java API. */
trait JavaContextFactory extends SparkContextFactory {
  type J = ScalaJobContainer

  spark$jobserver$context$JavaContextFactory$_setter_$logger_$eq(LoggerFactory.getLogger(getClass))

  def spark$jobserver$context$JavaContextFactory$_setter_$logger_$eq(logger: Logger): Unit = ()

  def logger: Logger = LoggerFactory.getLogger(getClass)

  def isValidJob(job: BaseJavaJob[_, _]): Boolean

  def loadAndValidateJob(
      classPath: Seq[String],
      mainClass: String,
      jobCache: JobCache): J Or LoadingError =
    Loading.attempt {
      val job = jobCache.getJavaJob(classPath, mainClass).job.asInstanceOf[BaseJavaJob[Any, Any]]
      if (isValidJob(job)) Some(JavaJob(job)) else None
    }
}
