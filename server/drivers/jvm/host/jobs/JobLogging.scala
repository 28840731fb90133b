package doyen.host

import java.util.concurrent.ConcurrentHashMap

import scala.collection.JavaConverters._

import org.apache.logging.log4j.{Level, Marker}
import org.apache.logging.log4j.core.{Appender, Filter, Logger, LoggerContext}
import org.apache.logging.log4j.core.config.LoggerConfig
import org.apache.logging.log4j.core.filter.AbstractFilter
import org.apache.logging.log4j.message.{Message => LogMessage}

/**
 * Log4j has one configuration for all jobs. This keeps the jobs' appender in it, and undoes what
 * jobs have changed once they have ended.
 *
 * A job's own loggers are those of its organisation, and those whose names have no dot.
 *
 * @param withOwnStreams
 *   runs its argument with the JVM's own `System.out` and `System.err`, for console appenders
 */
private[doyen] final class JobLogging(
    context: LoggerContext,
    newAppender: () => Appender,
    withOwnStreams: (() => Unit) => Unit) {

  private val ownLoggers = new OwnLoggers

  /** The jobs that may have made the last change to a logger, by its name. */
  private val authors = new ConcurrentHashMap[String, List[String]]
  @volatile private var restorer = Option.empty[Thread]

  attach()
  @volatile private var baseline = new Snapshot
  @volatile private var latest = baseline

  // Log4j calls this on the thread that makes the change.
  context.addPropertyChangeListener { _ =>
    attach()
    val (before, now) = (latest, new Snapshot)
    latest = now
    val isReplaced = now.configuration ne before.configuration
    if (!restorer.contains(Thread.currentThread)) Ownership.current match {
      case Some(owner) =>
        if (isReplaced) authors.put(JobLogging.WholeConfiguration, owner.candidates)
        now.differences(before).foreach(authors.put(_, owner.candidates))
      // The site has edited its file.
      case None => if (isReplaced) baseline = now
    }
  }

  /** Returns to the context's own configuration, except for what running jobs have set. */
  def restore(ended: Job): Unit = synchronized {
    val running = Jobs.known.filter(_.isRunning).map(_.id).toSet
    authors.values.removeIf(ids => !ids.exists(running))
    if (!authors.containsKey(JobLogging.WholeConfiguration)) {
      restorer = Some(Thread.currentThread)
      try reset()
      finally restorer = None
    }
    // A level that is set on a `Logger` itself is in no snapshot, and has no known author.
    for (logger <- context.getLoggers.asScala if logger.getLevel != logger.get.getLevel) {
      if (running.isEmpty || ended.ownsLogger(logger.getName)) logger.setLevel(logger.get.getLevel)
    }
  }

  private def reset(): Unit = {
    val wanted = baseline
    val hasStopped = wanted.loggers.values.flatMap(_.appenders.values).exists(_.isStopped)
    if (hasStopped || (context.getConfiguration ne wanted.configuration)) {
      withOwnStreams(() => context.setConfigLocation(wanted.location))
      // The file does not have the level of `spark.log.level`.
      context.getConfiguration.getRootLogger.setLevel(wanted.loggers("").level)
      context.updateLoggers()
      baseline = new Snapshot
    } else {
      val changed = new Snapshot().differences(wanted).filterNot(authors.containsKey)
      changed.foreach(name => resetLogger(name, wanted.loggers.get(name)))
      if (changed.nonEmpty) context.updateLoggers()
    }
  }

  private def resetLogger(name: String, wanted: Option[JobLogging.Settings]): Unit = {
    val configuration = context.getConfiguration
    wanted.fold(configuration.removeLogger(name)) { settings =>
      if (configuration.getLoggerConfig(name).getName != name) {
        configuration.addLogger(name, new LoggerConfig(name, settings.level, settings.isAdditive))
      }
      val logger = configuration.getLoggerConfig(name)
      logger.setLevel(settings.level)
      logger.setAdditive(settings.isAdditive)
      resetAppenders(logger, settings.appenders)
    }
  }

  private def resetAppenders(logger: LoggerConfig, wanted: Map[String, Appender]): Unit = {
    val present = logger.getAppenders.asScala.toMap
    for ((name, appender) <- present if !wanted.get(name).contains(appender)) {
      logger.removeAppender(name)
    }
    for ((name, appender) <- wanted if !present.get(name).contains(appender)) {
      logger.addAppender(appender, null, null)
    }
  }

  private def attach(): Unit = {
    val configuration = context.getConfiguration
    val root = configuration.getRootLogger
    if (!root.getAppenders.containsKey(JobOutput.AppenderName)) {
      val appender = newAppender()
      appender.start()
      root.addAppender(appender, null, null)
    }
    if (!JobOutput.siteConfiguresLogging && configuration.getFilter == null) {
      configuration.addFilter(ownLoggers)
    }
  }

  private final class Snapshot {
    val configuration = context.getConfiguration
    val location = context.getConfigLocation
    val loggers: Map[String, JobLogging.Settings] = {
      val all = configuration.getLoggers.asScala.toMap + ("" -> configuration.getRootLogger)
      all.map { case (name, logger) =>
        val appenders = logger.getAppenders.asScala.toMap
        name -> JobLogging.Settings(logger.getExplicitLevel, logger.isAdditive, appenders)
      }
    }

    def differences(other: Snapshot): Set[String] =
      (loggers.keySet ++ other.loggers.keySet).filter { name =>
        loggers.get(name) != other.loggers.get(name)
      }
  }
}

private object JobLogging {

  /** Stands for a logger's name where a job has replaced the configuration. */
  val WholeConfiguration = "*"

  final case class Settings(level: Level, isAdditive: Boolean, appenders: Map[String, Appender])
}

/** Lets the loggers of jobs log at INFO whatever the root's level, unless they have their own. */
private final class OwnLoggers extends AbstractFilter {
  override def filter(
      logger: Logger,
      level: Level,
      marker: Marker,
      message: LogMessage,
      error: Throwable): Filter.Result = decide(logger, level)

  override def filter(
      logger: Logger,
      level: Level,
      marker: Marker,
      message: Any,
      error: Throwable): Filter.Result = decide(logger, level)

  override def filter(
      logger: Logger,
      level: Level,
      marker: Marker,
      message: String,
      parameters: AnyRef*): Filter.Result = decide(logger, level)

  private def decide(logger: Logger, level: Level): Filter.Result = {
    def followsRoot = logger.get.getName.isEmpty && logger.getLevel == logger.get.getLevel
    def isOwn = Jobs.known.exists(_.ownsLogger(logger.getName))
    if (level.isMoreSpecificThan(Level.INFO) && followsRoot && isOwn) Filter.Result.ACCEPT
    else Filter.Result.NEUTRAL
  }
}
