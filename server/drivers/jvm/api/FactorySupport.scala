// What the built-in factories share. It is not part of the job API.
package doyen.api

import scala.collection.JavaConverters._

import com.typesafe.config.{Config, ConfigFactory, ConfigList, ConfigUtil}
import org.apache.spark.{SparkConf, SparkContext}
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.{Internals, SharedSparkContext}
import org.apache.spark.streaming.{Milliseconds, StreamingContext}
import org.scalactic.{Bad, Good, Or}
import spark.jobserver.ContextLike
import spark.jobserver.api.SparkJobBase
import spark.jobserver.context._

/** The settings that the context was launched with, and what its factory has changed. */
object LaunchSettings {
  @volatile private var chosen = Set.empty[String]
  @volatile private var launched = Map.empty[String, String]

  /** `withDefaults` is what the factory gets: `settings` over spark-jobserver's defaults. */
  def remember(settings: Config, withDefaults: Config): Unit = {
    chosen = flatten(settings).keySet
    launched = flatten(withDefaults)
  }

  def get(key: String): Option[String] = launched.get(key)

  def changed(config: Config): Map[String, String] =
    flatten(config).filterNot { case (key, value) => get(key).contains(value) }

  /** Without the defaults, which are there to be read and must not override Spark's own files. */
  def chosenOrChanged(config: Config): Map[String, String] =
    flatten(config).filter { case (key, _) => chosen(key) } ++ changed(config)

  /** By dotted path, since a key may be quoted in whole or in part. */
  def flatten(config: Config): Map[String, String] =
    config.entrySet.asScala.toSeq.map { entry =>
      val text = entry.getValue match {
        case list: ConfigList => list.unwrapped.asScala.mkString(",")
        case value => value.unwrapped.toString
      }
      ConfigUtil.splitPath(entry.getKey).asScala.mkString(".") -> text
    }.toMap

  /** The settings that begin with `prefix`, with `to` in its place. */
  def below(settings: Map[String, String], prefix: String, to: String): Map[String, String] =
    settings.collect {
      case (key, value) if key.startsWith(prefix) => (to + key.stripPrefix(prefix), value)
    }
}

/** The contexts that the built-in factories make. */
object Contexts {
  /** For a factory that passes on other settings than it got. */
  private val Defaults = ConfigFactory.parseString("""
    spark.session.hive.enabled = true
    streaming { batch_interval = 1000, stopGracefully = true, stopSparkContext = true }""")

  def plain(conf: SparkConf, config: Config): SparkContext with ContextLike =
    new SharedSparkContext(withHadoop(conf, config)) with ContextLike {
      def sparkContext: SparkContext = this
    }

  def session(conf: SparkConf, config: Config)(setup: SparkSession.Builder => Any): SparkSession = {
    val builder = SparkSession.builder()
    setup(builder)
    // The builder would make a plain `SparkContext`.
    val complete = withHadoop(conf, config).setAll(Internals.options(builder))
    Internals.session(builder, new SharedSparkContext(complete))
  }

  /** A catalog that the context's settings or Spark's files name stays. */
  def setupHive(config: Config, builder: SparkSession.Builder): Unit = {
    val isWanted = config.withFallback(Defaults).getBoolean("spark.session.hive.enabled")
    val catalog = "spark.sql.catalogImplementation"
    val isChosen = sys.props.contains(catalog) || LaunchSettings.changed(config).contains(catalog)
    if (isWanted && !isChosen && SharedSparkContext.hasHive) builder.enableHiveSupport()
  }

  def streaming(context: SparkContext, config: Config): StreamingContext with ContextLike = {
    val settings = config.withFallback(Defaults).getConfig("streaming")
    val interval = Milliseconds(settings.getLong("batch_interval"))
    new StreamingContext(context, interval) with ContextLike {
      def stop(): Unit =
        stop(settings.getBoolean("stopSparkContext"), settings.getBoolean("stopGracefully"))
    }
  }

  /** Spark already has the `hadoop.*` of the launch. */
  private def withHadoop(conf: SparkConf, config: Config): SparkConf =
    conf.setAll(LaunchSettings.below(LaunchSettings.changed(config), "hadoop.", "spark.hadoop."))
}

/** Turns the outcome of loading a job into the answer of a factory. */
object Loading {
  def attempt(load: => Option[SparkJobBase]): ScalaJobContainer Or LoadingError =
    try load.fold[ScalaJobContainer Or LoadingError](Bad(JobWrongType))(job =>
      Good(ScalaJobContainer(job)))
    catch {
      case _: ClassNotFoundException => Bad(JobClassNotFound)
      case error: Throwable => Bad(JobLoadError(error))
    }
}
