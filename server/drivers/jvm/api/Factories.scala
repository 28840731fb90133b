package spark.jobserver.context

import com.typesafe.config.{Config, ConfigFactory}
import doyen.api.Contexts
import org.apache.spark.{SparkConf, SparkContext}
import org.apache.spark.api.java.JavaSparkContext
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.SharedSparkContext
import org.apache.spark.streaming.StreamingContext
import org.slf4j.{Logger, LoggerFactory}
import _root_.spark.jobserver.{ContextLike, SparkJob, SparkSessionJob, SparkStreamingJob, api}
import _root_.spark.jobserver.japi.{BaseJavaJob, JSessionJob, JSparkJob, JStreamingJob}
import _root_.spark.jobserver.util.JobserverConfig.STOP_CONTEXT_ON_JOB_ERROR

/** The context of jobs that take a `SparkSession`. */
case class SparkSessionContextLikeWrapper(spark: SparkSession) extends ContextLike {
  def logger: Logger = LoggerFactory.getLogger(getClass)

  def sparkContext: SparkContext = spark.sparkContext

  def stop(): Unit = {
    spark.streams.active.foreach(_.stop())
    spark.stop()
  }
}

class DefaultSparkContextFactory extends ScalaContextFactory {
  type C = SparkContext with ContextLike

  def isValidJob(job: api.SparkJobBase): Boolean =
    job.isInstanceOf[SparkJob] || job.isInstanceOf[api.SparkJob]

  def makeContext(sparkConf: SparkConf, config: Config, contextName: String): C =
    Contexts.plain(sparkConf, config)
}

class SessionContextFactory extends ScalaContextFactory {
  type C = SparkSessionContextLikeWrapper

  def isValidJob(job: api.SparkJobBase): Boolean = job.isInstanceOf[SparkSessionJob]

  def makeContext(sparkConf: SparkConf, config: Config, contextName: String): C =
    SparkSessionContextLikeWrapper(Contexts.session(sparkConf, config)(setupHiveSupport(config, _)))

  protected def setupHiveSupport(config: Config, builder: SparkSession.Builder): Any =
    Contexts.setupHive(config, builder)
}

class StreamingContextFactory extends ScalaContextFactory {
  type C = StreamingContext with ContextLike

  def isValidJob(job: api.SparkJobBase): Boolean = job.isInstanceOf[SparkStreamingJob]

  def makeContext(sparkConf: SparkConf, config: Config, contextName: String): C =
    Contexts.streaming(new SharedSparkContext(sparkConf), config)

  override def updateConfig(config: Config): Config =
    config.withFallback(ConfigFactory.parseString(s"$STOP_CONTEXT_ON_JOB_ERROR = true"))
}

class JavaSparkContextFactory extends JavaContextFactory {
  type C = JavaSparkContext with ContextLike

  def isValidJob(job: BaseJavaJob[_, _]): Boolean = job.isInstanceOf[JSparkJob[_]]

  def makeContext(sparkConf: SparkConf, config: Config, contextName: String): C =
    new JavaSparkContext(new SharedSparkContext(sparkConf)) with ContextLike {
      def sparkContext: SparkContext = sc
    }
}

class JavaSessionContextFactory extends JavaContextFactory {
  type C = SparkSessionContextLikeWrapper

  def isValidJob(job: BaseJavaJob[_, _]): Boolean = job.isInstanceOf[JSessionJob[_]]

  def makeContext(sparkConf: SparkConf, config: Config, contextName: String): C =
    SparkSessionContextLikeWrapper(Contexts.session(sparkConf, config)(setupHiveSupport(config, _)))

  protected def setupHiveSupport(config: Config, builder: SparkSession.Builder): Any =
    Contexts.setupHive(config, builder)
}

class JavaStreamingContextFactory extends JavaContextFactory {
  type C = StreamingContext with ContextLike

  def isValidJob(job: BaseJavaJob[_, _]): Boolean = job.isInstanceOf[JStreamingJob[_]]

  def makeContext(sparkConf: SparkConf, config: Config, contextName: String): C =
    Contexts.streaming(new SharedSparkContext(sparkConf), config)
}
