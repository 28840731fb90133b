package org.apache.spark.sql.doyen

import java.io.File
import java.nio.file.{Files, StandardCopyOption}

import scala.util.Try

import org.apache.commons.io.FileUtils
import org.apache.hadoop.conf.Configuration
import org.apache.spark.{SparkConf, SparkContext, SparkException, SparkStatusTracker}
import org.apache.spark.rdd.RDD
import org.apache.spark.scheduler.SparkListenerInterface
import org.apache.spark.sql.SparkSession
import org.apache.spark.status.api.v1.JobData
import org.apache.spark.util.Utils

/**
 * A `SparkContext` on which one job's mistake does not break the others. The threads of an
 * application get their `RunScope`.
 */
class SharedSparkContext(settings: SparkConf)
    extends SparkContext(Warehouse.configure(settings)) {

  private lazy val copies = RunInternals.temporaryFolder(this, "added")

  /** The runs that have set the checkpoint folder, of which Spark has one; the latest first. */
  private var checkpointing = List.empty[RunScope]

  /** The checkpoint folder that the context or a job has set. */
  @volatile private var contextCheckpoints: Option[String] = checkpointDir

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
    case _ => conf.get("spark.app.name")
  }

  private[spark] override def conf: SparkConf = RunScope.current.fold(super.conf)(_.conf)

  override def hadoopConfiguration: Configuration =
    RunScope.current.fold(super.hadoopConfiguration)(_.hadoop)

  override def statusTracker: SparkStatusTracker = RunScope.current.fold(super.statusTracker)(_.tracker)

  override def setCheckpointDir(directory: String): Unit = copies.synchronized {
    val run = RunScope.current
    // Spark's constructor may call this before the fields are set.
    val others = Option(checkpointing).toList.flatten.filterNot(run.contains)
    val how = "two jobs have called setCheckpointDir, and Spark writes the checkpoints of both to " +
      s"the later folder: use localCheckpoint, or ${RunScope.Remedy}"
    if (others.nonEmpty) run.foreach(_.differs(how))
    others.foreach(_.record(how))
    super.setCheckpointDir(directory)
    run.foreach(_.checkpointFolder = checkpointDir)
    if (run.isEmpty) contextCheckpoints = checkpointDir
    checkpointing = run.toList ++ others
  }

  override def getCheckpointDir: Option[String] =
    RunScope.current.fold(super.getCheckpointDir)(_.checkpointFolder.orElse(contextCheckpoints))

  /** If nobody else has a folder, this one stays for jobs that have set none. */
  private[doyen] def releaseCheckpointFolder(run: RunScope): Unit = copies.synchronized {
    checkpointing = checkpointing.filter(_ ne run)
    val folders = checkpointing.flatMap(_.checkpointFolder) ++ contextCheckpoints
    if (folders.nonEmpty) checkpointDir = folders.headOption
  }

  private[spark] override def persistRDD(rdd: RDD[_]): Unit = {
    RunScope.current.foreach(_.persisted.add(rdd))
    super.persistRDD(rdd)
  }

  override def getPersistentRDDs: collection.Map[Int, RDD[_]] = {
    val run = RunScope.current
    super.getPersistentRDDs.filter { case (_, rdd) => run.forall(_.persisted.contains(rdd)) }
  }

  override def addSparkListener(listener: SparkListenerInterface): Unit = {
    val guarded = GuardedListener.wrap(listener)
    for (run <- RunScope.current if guarded ne listener) {
      run.differs(s"a SparkListener gets the events of all jobs of the shared context: ${RunScope.Remedy}")
      run.listeners.add(listener)
    }
    super.addSparkListener(guarded)
  }

  override def removeSparkListener(listener: SparkListenerInterface): Unit = {
    RunScope.current.foreach(_.listeners.removeIf(_ eq listener))
    val added = listenerBus.listeners.toArray(Array.empty[SparkListenerInterface])
    added.find(GuardedListener.unwrap(_) eq listener).foreach(super.removeSparkListener)
  }

  override def addFile(path: String): Unit = addFile(path, recursive = false)

  override def addFile(path: String, recursive: Boolean): Unit =
    RunScope.current.fold(addForAll(path, recursive))(_.addFile(path, recursive))

  override def addArchive(path: String): Unit =
    RunScope.current.fold(super.addArchive(path))(_.addArchive(path))

  override def files: Seq[String] = super.files ++ RunScope.current.toList.flatMap(_.files)

  override def archives: Seq[String] = super.archives ++ RunScope.current.toList.flatMap(_.archives)

  override def listFiles(): Seq[String] = RunScope.current.fold(super.listFiles())(_ => files)

  override def listArchives(): Seq[String] = RunScope.current.fold(super.listArchives())(_ => archives)

  override def addJar(path: String): Unit = {
    val how = "an added jar stays for all jobs, and its classes cannot be replaced: send it with --jars"
    RunScope.current.foreach(_.differs(how))
    super.addJar(path)
  }

  /**
   * Every later task fetches every file that was ever added, and fails if one is gone or if two
   * have the same name. So Spark gets a private copy of a local file, and a failed call leaves
   * nothing behind.
   */
  private def addForAll(path: String, recursive: Boolean): Unit = copies.synchronized {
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
    else RunScope.current.foreach(_.stop())

  override def cancelJobGroup(group: String): Unit =
    cancelOwn(_.jobGroup.contains(group))(super.cancelJobGroup(group))

  override def cancelJobsWithTag(tag: String): Unit =
    cancelOwn(_.jobTags.contains(tag))(super.cancelJobsWithTag(tag))

  /** Two runs of one application use the same groups and tags. */
  private def cancelOwn(matches: JobData => Boolean)(all: => Unit): Unit =
    RunScope.current.fold(all)(_.cancel(matches)(all))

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
    else if (file.getName.startsWith(SharedSparkContext.ShippedPrefix)) file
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

  /** Begins the names of the private copies of applications' files. */
  val ShippedPrefix = "doyen-file-"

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
