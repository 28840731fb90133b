package org.apache.spark.sql.doyen

import java.util.{Collections, WeakHashMap}
import java.util.concurrent.{ConcurrentHashMap, ConcurrentLinkedQueue}

import scala.collection.JavaConverters._

import org.apache.hadoop.conf.Configuration
import org.apache.spark.{JobExecutionStatus, SparkConf, SparkContext, SparkStatusTracker}
import org.apache.spark.scheduler.{SparkListenerApplicationEnd, SparkListenerInterface}
import org.apache.spark.sql.SparkSession
import org.apache.spark.status.api.v1.JobData

/**
 * What one application has of a shared `SparkContext` for itself, until it calls `stop()`.
 * `SharedSparkContext` answers the application's threads from it.
 */
abstract class RunScope(context: SparkContext, job: String) {

  /** Reports that the run differs from one under `spark-submit`. It may throw. */
  def differs(how: String): Unit

  /** The same from another job's thread. It does not throw. */
  def record(how: String): Unit

  /** What `--env` has given the run. */
  def variables: Map[String, String]

  def addFile(path: String, recursive: Boolean): Unit

  def addArchive(path: String): Unit

  def files: Seq[String]

  def archives: Seq[String]

  def stop(): Unit

  val conf: SparkConf = RunScope.outside(context.getConf)

  private val sharedHadoop = RunScope.outside(context.hadoopConfiguration)

  val hadoop: Configuration = new Configuration(sharedHadoop) {
    override def set(key: String, value: String, source: String): Unit = {
      if (key != null && RunScope.isSharedHadoopKey(key)) {
        if (sharedHadoop.getRaw(key) != value || RunScope.changedHadoopKeys.contains(key)) {
          differs(RunScope.sharedHadoopSetting(key))
          RunScope.changedHadoopKeys.add(key)
          sharedHadoop.set(key, value, source)
        }
      }
      super.set(key, value, source)
    }
  }

  @volatile private[doyen] var checkpointFolder = Option.empty[String]

  private[doyen] val persisted =
    Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap[AnyRef, java.lang.Boolean]))

  private[doyen] val listeners = new ConcurrentLinkedQueue[SparkListenerInterface]

  private[doyen] val tracker: SparkStatusTracker = new SparkStatusTracker(context, context.statusStore) {
    // A run that has set no group is in that of its job.
    override def getJobIdsForGroup(group: String): Array[Int] =
      ids(_.jobGroup.getOrElse(job) == Option(group).getOrElse(job))

    override def getJobIdsForTag(tag: String): Array[Int] = ids(_.jobTags.contains(tag))

    override def getActiveJobIds(): Array[Int] = running.filter(isOwn).map(_.jobId).toArray

    override def getActiveStageIds(): Array[Int] =
      super.getActiveStageIds().filter(running.filter(isOwn).flatMap(_.stageIds).toSet)

    private def ids(matches: JobData => Boolean) =
      context.statusStore.jobsList(null).filter(isOwn).filter(matches).map(_.jobId).toArray
  }

  /** Cancels the run's Spark jobs that match; by `all`, if no other job has one. */
  private[doyen] def cancel(matches: JobData => Boolean)(all: => Unit): Unit = {
    ThreadInternals.awaitEvents(context)
    val (own, others) = running.filter(matches).partition(isOwn)
    if (others.isEmpty) all else own.foreach(found => context.cancelJob(found.jobId))
  }

  /** Those of the context and of this session's queries. */
  def listenersOf(session: SparkSession): List[AnyRef] =
    listeners.asScala.toList ++ session.listenerManager.listListeners()

  /** Undoes what the run has changed in the context. */
  def close(): Unit = {
    if (!listeners.isEmpty) ThreadInternals.awaitEvents(context)
    val added = listeners.asScala.toList
    listeners.clear()
    added.foreach(context.removeSparkListener)
    context match {
      case shared: SharedSparkContext => shared.releaseCheckpointFolder(this)
      case _ =>
    }
    added.foreach(_.onApplicationEnd(RunScope.applicationEnd))
  }

  private def running =
    context.statusStore.jobsList(Collections.singletonList(JobExecutionStatus.RUNNING))

  private def isOwn(found: JobData) = found.jobTags.exists(_.contains(job))
}

object RunScope {
  val Remedy = "run the application without a context"

  /** The folder, in the context's working folder, that has those of the scripts. */
  val FoldersName = ".doyen-runs"

  /** Hadoop and Hive read these when they make a client, which the whole JVM then uses. */
  private val SharedHadoopKeys = ("""(?!hive\.exec\.|fs\..*\.impl\.disable\.cache)""" +
    """(fs|dfs|ipc|hadoop|yarn|google|hive|metastore|datanucleus|javax\.jdo)\..*""").r.pattern

  private val changedHadoopKeys = ConcurrentHashMap.newKeySet[String]

  private val isOutside = ThreadLocal.withInitial[Boolean](() => false)

  /** Finds the run for which the calling thread works. */
  @volatile var lookup: () => Option[RunScope] = () => None

  def current: Option[RunScope] = if (isOutside.get) None else lookup()

  /** Does work for the whole context, also on the thread of a run. */
  def outside[T](work: => T): T = {
    val before = isOutside.get
    isOutside.set(true)
    try work
    finally isOutside.set(before)
  }

  def isSharedHadoopKey(key: String): Boolean = SharedHadoopKeys.matcher(key).matches

  def sharedHadoopSetting(key: String): String =
    s"Hadoop's setting $key is not this run's own: all jobs share a file system or metastore " +
      "client, which keeps the settings of its first user. Create the context with " +
      s"spark.hadoop.$key, or $Remedy"

  def concernsAll(method: String): String =
    s"$method concerns all jobs of the shared context: leave it out, or $Remedy"

  private def applicationEnd = SparkListenerApplicationEnd(System.currentTimeMillis)
}
