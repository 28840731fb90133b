package doyen.host

import scala.collection.mutable

/** Gives each warning about a statement to the job that runs it, once. */
object SqlWarnings {
  private val PerJobMax = 100

  /** By job, and under this object for work without one. */
  private val reported = mutable.WeakHashMap.empty[AnyRef, Set[String]]
  private val collectors = mutable.Map.empty[Job, String => Unit]

  def add(text: String): Unit = {
    val job = Jobs.current
    for (shown <- unlessRepeated(job.getOrElse[AnyRef](this), text)) job match {
      case Some(job) => synchronized(collectors.get(job)).fold(job.warn(shown))(_(shown))
      case None => System.err.println(s"doyen: $shown")
    }
  }

  /** For an application that has the JVM to itself. */
  private[host] def to(output: RunOutput)(text: String): Unit =
    for (shown <- unlessRepeated(output, text) if !output.warn(shown)) {
      System.err.println(s"doyen: $shown")
    }

  /** Meanwhile the job's warnings go to the collector instead of its log. */
  private[host] def collect(job: Job, collector: String => Unit)(work: => Unit): Unit = {
    synchronized(collectors.update(job, collector))
    try work
    finally synchronized(collectors -= job)
  }

  private def unlessRepeated(owner: AnyRef, text: String): Option[String] = synchronized {
    val earlier = reported.getOrElse(owner, Set.empty[String])
    if (earlier(text) || earlier.size > PerJobMax) None
    else {
      reported(owner) = earlier + text
      val last = "further warnings about variables and tables are not shown"
      Some(if (earlier.size < PerJobMax) text else last)
    }
  }
}
