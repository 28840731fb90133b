package doyen.host

import java.util.concurrent.TimeUnit

import scala.collection.mutable

import org.apache.spark.sql.SparkSession

/** The sessions that queries share by naming them. Each user has their own names. */
private[doyen] final class SqlSessions(shared: Shared) {
  import SqlSessions._

  /** The one that was used longest ago is first. */
  private val sessions = mutable.LinkedHashMap.empty[(String, String), Kept]
  private var made = 0L

  /** Those of the open sessions. */
  @volatile var tags = Set.empty[String]

  /**
   * Makes the calling thread work in this session, for this job.
   *
   * @param resumes
   *   throw if there is no such session
   */
  def enter(user: String, name: String, resumes: Boolean, job: Job): SparkSession = {
    // It takes the lock of the caches, and can take seconds.
    val fresh = if (resumes || synchronized(sessions.contains(user -> name))) None else Some(shared.caches.freshSession())
    val kept = synchronized {
      val found = sessions.remove(user -> name).orElse(fresh.map(open(user, _))).getOrElse {
        throw new doyen.SessionEnded(
          "the statement has not run: its session has ended, after an idle hour or with its context. " +
            "Its settings, current database and temporary views are gone")
      }
      found.jobs = job.id :: found.jobs.filter(Jobs.isRunning)
      found.usedAt = System.nanoTime
      sessions(user -> name) = found
      tags = sessions.values.map(_.tag).toSet
      found
    }
    shared.context.addJobTag(kept.tag)
    kept.spark
  }

  def expire(): Unit = {
    val hasEnded = synchronized {
      val now = System.nanoTime
      for (kept <- sessions.values if kept.isBusy) kept.usedAt = now
      val idle = sessions.filter(now - _._2.usedAt > IdleNanos).keys.toList
      sessions --= idle
      tags = sessions.values.map(_.tag).toSet
      idle.nonEmpty
    }
    if (hasEnded) Jobs.background("end-sql-sessions")(shared.caches.release())
  }

  private def open(user: String, spark: SparkSession): Kept = {
    val own = sessions.filter(_._1._1 == user)
    if (own.size >= OfUserMax) {
      sessions -= own.find(!_._2.isBusy).getOrElse(own.head)._1
    }
    made += 1
    new Kept(spark, s"${Session.TagPrefix}sql-$made")
  }
}

private object SqlSessions {

  /** A further one ends that user's session that was used longest ago. */
  val OfUserMax = 100
  val IdleNanos: Long = TimeUnit.HOURS.toNanos(1)

  final class Kept(val spark: SparkSession, val tag: String) {
    var usedAt = 0L
    var jobs = List.empty[String]

    def isBusy: Boolean = jobs.exists(Jobs.isRunning)
  }
}
