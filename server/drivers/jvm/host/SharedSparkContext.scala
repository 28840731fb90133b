package org.apache.spark.sql.doyen

import java.io.File
import java.nio.file.{Files, StandardCopyOption}

import scala.util.Try

import org.apache.commons.io.FileUtils
import org.apache.spark.{SparkConf, SparkContext, SparkException}
import org.apache.spark.scheduler.SparkListenerInterface
import org.apache.spark.sql.SparkSession
import org.apache.spark.util.Utils

/** A `SparkContext` on which one job's mistake does not break the others. */
class SharedSparkContext(settings: SparkConf)
    extends SparkContext(Warehouse.configure(settings)) {

  private lazy val copies = Utils.createTempDir(Utils.getLocalDir(getConf), "added")

  /** Whether Spark Connect's sessions may have added artifacts. */
  @volatile private[doyen] var hasConnectSessions = false

  // Spark gives a task outside of any session the artifacts of all sessions.
  private[spark] override def allAddedFiles: Map[String, Long] = ofJobs(addedFiles)

  private[spark] override def allAddedArchives: Map[String, Long] = ofJobs(addedArchives)

  private[spark] override def allAddedJars: Map[String, Long] = ofJobs(addedJars)

  private def ofJobs(bySession: collection.Map[String, Iterable[(String, Long)]]) =
    (if (hasConnectSessions) bySession.get("default").toList else bySession.values).flatten.toMap

  /**
   * A standalone master lists nothing of an application but its name, so it gets the name with the
   * tag. It is told while the scheduler starts; jobs, metrics and the event log see the plain name.
   */
  override def appName: String = sys.props.get(SharedSparkContext.TagProperty) match {
    case Some(tag) if taskScheduler != null && applicationId == null => s"${super.appName} $tag"
    case _ => super.appName
  }

  override def addSparkListener(listener: SparkListenerInterface): Unit =
    super.addSparkListener(GuardedListener.wrap(listener))

  override def removeSparkListener(listener: SparkListenerInterface): Unit = {
    val added = listenerBus.listeners.toArray(Array.empty[SparkListenerInterface])
    added.find(GuardedListener.unwrap(_) eq listener).foreach(super.removeSparkListener)
  }

  override def addFile(path: String): Unit = addFile(path, recursive = false)

  /**
   * Every later task fetches every file that was ever added, and fails if one is gone or if two
   * have the same name. So Spark gets a private copy of a local file, and a failed call leaves
   * nothing behind.
   */
  override def addFile(path: String, recursive: Boolean): Unit = copies.synchronized {
    val uri = Utils.resolveURI(path)
    val local = Some(uri).filter(_.getScheme == "file").map(uri => new File(uri.getPath))
    val before = Internals.addedFiles(this)
    try super.addFile(local.filter(_.isFile).fold(path)(copy(_).getPath), recursive)
    catch {
      case error: Throwable =>
        Internals.forgetFiles(this, Internals.addedFiles(this) -- before)
        throw error
    }
  }

  /** An application may reach this through a library, such as `StreamingContext`. */
  override def stop(exitCode: Int): Unit =
    if (getLocalProperty(SharedSparkContext.GuestProperty) == null) super.stop(exitCode)
    else System.err.println("doyen: stop() has no effect: the context is shared")

  /** Cancels the Spark jobs of the calling job only. */
  override def cancelAllJobs(): Unit =
    Option(getLocalProperty(SharedSparkContext.JobProperty)) match {
      case Some(owner) if owner.startsWith(SharedSparkContext.UnknownOwner) =>
        System.err.println("doyen: cancelAllJobs() has no effect on a thread that jobs share")
      case Some(job) => cancelJobsWithTag(job)
      case None => super.cancelAllJobs()
    }

  private def copy(file: File): File =
    if (sys.props.get(SharedSparkContext.PackagesProperty).contains(file.getParent)) file
    else {
      val copy = new File(copies, file.getName)
      if (!copy.exists) Files.copy(file.toPath, copy.toPath, StandardCopyOption.COPY_ATTRIBUTES)
      if (!FileUtils.contentEquals(file, copy)) {
        throw new SparkException(
          s"a file named ${file.getName} with other content was already added to this context: " +
            "give this one another name")
      }
      copy
    }
}

object SharedSparkContext {

  /** The Spark local property that holds the id of the job. Threads and tasks inherit it. */
  val JobProperty = "doyen.job"

  /** The Spark local property that marks the threads of an application. */
  val GuestProperty = "doyen.application"

  /** How `JobProperty` begins if it lists the jobs that may own the work. */
  val UnknownOwner = "one-of:"

  /** The system property with the attempt's tag, under a standalone master. */
  val TagProperty = "doyen.tag"

  /** The system property with the folder of the driver's own copies of binaries. */
  val PackagesProperty = "doyen.packages"

  def hasHive: Boolean =
    Try(Utils.classForName("org.apache.hadoop.hive.conf.HiveConf", false)).isSuccess

  /** A new context with its session; with Hive if that is wanted and on the class path. */
  def session(conf: SparkConf, hive: Boolean): SparkSession = {
    if (hive && hasHive) conf.setIfMissing("spark.sql.catalogImplementation", "hive")
    SparkSession.builder().sparkContext(new SharedSparkContext(conf)).getOrCreate()
  }
}
