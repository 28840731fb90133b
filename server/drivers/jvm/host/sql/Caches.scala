package doyen.host

import java.lang.ref.WeakReference

import scala.collection.mutable
import scala.util.control.NonFatal

import org.apache.hadoop.fs.Path
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.{ConnectSessions, Lookups, OwnedCache}
import org.apache.spark.sql.execution.datasources.FileIndex

/**
 * Keeps what Spark has cached for one job from giving old answers to the next.
 *
 * @param keepsData
 *   cached data frames stay until they are unpersisted
 */
private[doyen] final class Caches(shared: Shared, keepsData: Boolean) {
  private var installed = Option.empty[OwnedCache]

  /**
   * The file lists that were forgotten, by the notebook or job whose variables may have them. It
   * keeps none alive, and each addition removes the references to those that were collected.
   */
  private val forgotten = mutable.WeakHashMap.empty[AnyRef, List[WeakReference[FileIndex]]]

  // What the context's factory has cached stays.
  cache(Set.empty)

  /** The session of a query or an application. */
  def freshSession(): SparkSession = {
    val session = Lookups.freshCopy(shared.session)
    release()
    session
  }

  /** Before a job that works in the context's session. */
  def beforeJob(): Unit = {
    release()
    shared.existingSession.foreach(forget(_, Jobs.known))
  }

  /** Before a statement of an attached session. */
  def beforeStatement(session: SparkSession): Unit = {
    release()
    forget(session, List(session))
  }

  /** Frees the cached data of the jobs and sessions that have ended. */
  def release(): Unit = release(None)

  /** Also frees that of an application that has stopped its Spark. */
  def releaseOf(job: Job): Unit = release(Some(job))

  private def release(stopped: Option[Job]): Unit = attempt("free the cached data of ended jobs") {
    // A job that has started Spark SQL may have cached something before that could be seen.
    def earlyOwners = Jobs.known.map(_.id).toSet ++ shared.sessions.tags + OwnedCache.Ended
    for (found <- cache(earlyOwners) if !keepsData) {
      // Forgets the jobs whose last stream has ended.
      Jobs.active
      found.release { id =>
        Jobs.find(id).exists(!stopped.contains(_)) || shared.sessions.tags(id) ||
        shared.sqlSessions.tags(id) || ConnectSessions.tags(id)
      }
    }
  }

  private def forget(session: SparkSession, users: List[AnyRef]): Unit =
    if (Lookups.hasStarted(session)) {
      val lists = Lookups.forget(session).map(new WeakReference(_))
      for (user <- users if lists.nonEmpty) synchronized {
        val earlier = forgotten.getOrElse(user, Nil).filter(_.get != null)
        forgotten(user) = lists ++ earlier
      }
    }

  private def cache(earlyOwners: => Set[String]): Option[OwnedCache] = synchronized {
    for (session <- shared.existingSession if installed.isEmpty && OwnedCache.exists(session)) {
      def unlessKept(owners: => Set[String]) = if (keepsData) Set.empty[String] else owners
      val made = new OwnedCache(session, () => unlessKept(callers), () => shared.named.frames, relist)
      made.install(unlessKept(earlyOwners))
      installed = Some(made)
    }
    installed
  }

  /** A statement caches for its session, and so does a client of Spark Connect. */
  private def callers: Set[String] = {
    val sessions = shared.context.getJobTags().filter(_.startsWith(Session.TagPrefix))
    val jobs = Ownership.current.toList.flatMap(_.candidates).toSet
    if (sessions.nonEmpty) sessions else if (jobs.nonEmpty) jobs else ConnectSessions.currentTag.toSet
  }

  /** Spark renews only the list that the writer has looked up. Older data frames have others. */
  private def relist(writer: SparkSession, folder: Path): Unit = attempt(s"list $folder again") {
    def isWritten(list: FileIndex) = list != null && list.rootPaths.contains(folder)
    val job = Jobs.current.filter(_ => shared.existingSession.contains(writer))
    val user = job.getOrElse[AnyRef](writer)
    val ofWriter = synchronized {
      val (written, others) = forgotten.getOrElse(user, Nil).partition(at => isWritten(at.get))
      if (written.nonEmpty) forgotten(user) = others
      written.map(_.get)
    }
    val plans = synchronized(installed).toList.flatMap(_.sharedPlans)
    (ofWriter ++ plans.flatMap(Lookups.tableFiles)).filter(isWritten).foreach { list =>
      attempt(s"list $folder again")(list.refresh())
    }
  }

  /** Another job's data frame must not fail this job. */
  private def attempt(what: String)(work: => Unit): Unit =
    try work
    catch {
      case error @ (NonFatal(_) | _: LinkageError | _: StackOverflowError) =>
        System.err.println(s"doyen: cannot $what: ${Errors.title(error)}")
    }
}
