package org.apache.spark.sql.doyen

import java.io.File

import scala.collection.JavaConverters._

import org.apache.hadoop.conf.Configuration
import org.apache.spark.{SparkConf, SparkContext, TaskContext}
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.catalyst.catalog.TemporaryViewRelation
import org.apache.spark.util.{DependencyUtils, Utils}

/** What keeping the runs of a shared context apart needs of Spark beyond its public API. */
object RunInternals {
  private val Options = "initialSessionOptions"
  private val SettingPrefix = "doyen.conf."

  /** Gives these settings to each `newSession()` of the session. */
  def addInitialOptions(session: SparkSession, settings: Map[String, String]): Unit =
    Internals.field(session, Options).set(session, initialOptions(session) ++ settings)

  /** Whether `other` is the session, or comes from its `newSession()`. */
  def isMadeFrom(session: SparkSession, other: SparkSession): Boolean =
    initialOptions(session) eq initialOptions(other)

  /** Their definitions: another object once a view is replaced. */
  def globalViews(session: SparkSession): Seq[TemporaryViewRelation] =
    // On Spark 3.5, the first use of global views connects to the metastore.
    if (Internals.read[AnyRef](session.sharedState, "globalTempViewManager") == null) Nil
    else {
      val views = session.sharedState.globalTempViewManager
      views.listViewNames("*").flatMap(views.get(_))
    }

  /** For `withSettingsOfTask`, in the tasks that the calling thread submits. */
  def passToTasks(context: SparkContext, settings: Map[String, String]): Unit =
    for ((key, value) <- settings) context.setLocalProperty(SettingPrefix + key, value)

  def withSettingsOfTask(conf: SparkConf): SparkConf = Option(TaskContext.get()).fold(conf) { task =>
    val keys = task.getLocalProperties.stringPropertyNames.asScala.filter(_.startsWith(SettingPrefix))
    conf.clone.setAll(keys.map(key => key.stripPrefix(SettingPrefix) -> task.getLocalProperty(key)))
  }

  /** Removes those that the job has set on the calling thread. */
  def resetLocalProperties(context: SparkContext, job: String): Unit = {
    val isSet = (key: String) => !key.startsWith("doyen.") || key.startsWith(SettingPrefix)
    context.getLocalProperties.keySet.removeIf(key => isSet(key.toString))
    context.setJobGroup(job, job, interruptOnCancel = true)
  }

  def temporaryFolder(context: SparkContext, name: String): File =
    Utils.createTempDir(Utils.getLocalDir(context.getConf), name)

  /** The URIs that one with a glob stands for. */
  def matching(uri: String, hadoop: Configuration): Seq[String] =
    Utils.stringToSeq(DependencyUtils.resolveGlobPaths(uri, hadoop))

  /** Copies a file or folder into `folder`. */
  def fetch(uri: String, folder: File, conf: SparkConf, hadoop: Configuration): File =
    Utils.fetchFile(uri.stripSuffix("/"), folder, conf, hadoop, 0, useCache = false, shouldUntar = false)

  /** Tasks that are submitted from now on do not fetch the files and archives of these names. */
  def forget(context: SparkContext, names: Set[String]): Unit =
    for (added <- context.addedFiles.values.toList ++ context.addedArchives.values if names.nonEmpty) {
      added --= added.keys.filter(uri => names(Internals.fileName(uri))).toList
    }

  private def initialOptions(session: SparkSession) =
    Internals.read[Map[String, String]](session, Options)
}
