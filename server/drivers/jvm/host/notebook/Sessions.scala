package doyen.host

import java.net.{URL, URLClassLoader}
import java.util.concurrent.ConcurrentHashMap

import scala.collection.JavaConverters._
import scala.collection.mutable
import scala.util.control.NonFatal

import org.apache.spark.sql.{Dataset, SparkSession}
import org.apache.spark.sql.doyen.{SessionInternals, StreamInternals}

/**
 * The notebook sessions of a context, by the numbers that the driver gives them.
 *
 * Threads and streams that a cell starts go on after it, and their output appears in whichever cell
 * of that language runs then. A cancellation misses Spark jobs on a pool that an earlier cell has
 * started. The end of a session ends its Spark jobs and streams, but no thread of a Scala cell.
 */
private[doyen] final class Sessions(shared: Shared) {
  private val sessions = new ConcurrentHashMap[Long, Session]

  def apply(number: Long, isAttached: Boolean): Session =
    sessions.computeIfAbsent(number, _ => new Session(shared, number, isAttached))

  /** Those of the open sessions. */
  def tags: Set[String] = sessions.values.asScala.map(_.tag).toSet

  def close(number: Long): Unit = Option(sessions.remove(number)).foreach(_.close())
}

/**
 * What the interpreters of one session share. Python calls it through its gateway.
 *
 * @param isAttached
 *   the context is not its own, so it keeps its settings, views and functions apart
 */
final class Session private[host] (shared: Shared, number: Long, isAttached: Boolean) {
  private[host] val tag = s"${Session.TagPrefix}$number"

  /** The named data frames that it has as views. */
  private var views = Map.empty[String, Dataset[_]]

  /** The definitions of those views. One that its user has made under such a name stays. */
  private val definitions = mutable.Map.empty[String, AnyRef]

  @volatile private var lastLoader = Option.empty[AddedJars]

  @volatile private[host] var pythonLog = Option.empty[PythonLog]

  lazy val spark: SparkSession = if (isAttached) shared.session.newSession() else shared.session

  /** Starts a statement on the calling thread. */
  def begin(job: String): Unit = {
    val begun = Jobs.begin(job, None, shared.jars)
    for (log <- pythonLog) begun.report = log.note
    shared.watchWorkingFolders(begun)
    join(job)
    if (isAttached) {
      shared.caches.beforeStatement(spark)
      showNamedFrames()
    }
  }

  /** The statement's code has returned or thrown. */
  def reportLeftFiles(job: String): Unit = Jobs.find(job).foreach(_.reportLeftFiles())

  /** Makes the calling thread work for this statement. */
  def join(job: String): Unit = {
    shared.join(job)
    shared.context.addJobTag(tag)
    SparkSession.setActiveSession(spark)
    showAddedJars()
  }

  /** Spark gives the classes of `ADD JAR` only to the thread that ran it. */
  private[host] def showAddedJars(): Unit = {
    val thread = Thread.currentThread
    val hasJars = SessionInternals.addedJars(spark).getURLs.nonEmpty
    if (hasJars && !thread.getContextClassLoader.isInstanceOf[AddedJars]) {
      thread.setContextClassLoader(withAddedJars(thread.getContextClassLoader))
    }
  }

  /** The same loader for the same parent: Spark 4 caches generated code by it. */
  private[host] def withAddedJars(parent: ClassLoader): ClassLoader =
    lastLoader.filter(_.getParent eq parent).getOrElse {
      val made = new AddedJars(parent, SessionInternals.addedJars(spark))
      lastLoader = Some(made)
      made
    }

  private[host] def close(): Unit = Jobs.background(s"close-session-$number") {
    shared.context.cancelJobsWithTag(tag)
    if (isAttached) {
      for (query <- StreamInternals.queries(spark) if query.sparkSession eq spark) {
        Streams.abort(query, "the stream was cancelled, because its session has ended")
      }
    }
    shared.caches.release()
  }

  private def showNamedFrames(): Unit = synchronized {
    val frames = shared.named.values.flatMap { case (name, value) =>
      NamedStore.frameIn(value).map(name -> _)
    }.toMap[String, Dataset[_]]
    for ((name, old) <- views if !frames.get(name).exists(_ eq old)) {
      for (made <- definitions.remove(name)) {
        if (SessionInternals.view(spark, name).exists(_ eq made)) {
          SessionInternals.forgetView(spark, name)
        }
      }
    }
    for ((name, frame) <- frames if !views.get(name).exists(_ eq frame)) {
      try {
        SessionInternals.inSession(frame, spark).createTempView(s"`${name.replace("`", "``")}`")
        for (made <- SessionInternals.view(spark, name)) definitions.update(name, made)
      } catch {
        case NonFatal(error) =>
          System.err.println(s"doyen: the named data frame $name is no view: ${Errors.title(error)}")
      }
    }
    views = frames
  }
}

/** Finds in the jars that SQL has added what its parent lacks. */
private final class AddedJars(parent: ClassLoader, added: URLClassLoader) extends ClassLoader(parent) {
  override def findClass(name: String): Class[_] =
    if (findResource(name.replace('.', '/') + ".class") != null) added.loadClass(name)
    else throw new ClassNotFoundException(name)

  override def findResource(name: String): URL = added.findResource(name)

  override def findResources(name: String): java.util.Enumeration[URL] = added.findResources(name)
}

private[doyen] object Session {

  /** Begins the tag of the Spark jobs that end with a session. */
  val TagPrefix = "doyen-session-"

  /** Later statements may use the threads that it started, even if it was cancelled. */
  def end(id: String): Unit = for (job <- Jobs.find(id)) {
    job.isCancelled = false
    Jobs.end(job)
  }
}
