package doyen.host

import scala.concurrent.duration.DurationLong

/**
 * A `main` has thrown, but threads keep its application from ending. Under `spark-submit` that
 * lasts as long as they do. `script_site.py` does the same for a script.
 *
 * @param task
 *   the application's
 */
private[doyen] final class ThrownMain(task: Message, warn: String => Unit) {
  private val WarnAfterMs = 2000L
  private val ShownMax = 5

  private val isSupervised = task.flag("supervised")
  private val graceMs = task.number("grace_ms")
  private val warnAt = (if (isSupervised) WarnAfterMs.min(graceMs) else WarnAfterMs).millis.fromNow
  private val endAt = graceMs.millis.fromNow
  private var hasWarned = false

  /** Call it repeatedly while threads remain. True once the attempt must end without them. */
  def isOverdue(remaining: => List[Thread]): Boolean = {
    if (!hasWarned && warnAt.isOverdue()) {
      hasWarned = true
      val (shown, more) = remaining.map(_.getName).sorted.splitAt(ShownMax)
      val names = shown.mkString(", ") + (if (more.isEmpty) "" else s" and ${more.size} more")
      val outcome =
        if (isSupervised) s"This attempt ends after the grace period of $graceMs ms"
        else "The job runs until they end or it is killed"
      if (shown.nonEmpty) {
        warn(s"main has thrown, but these threads remain: $names. $outcome: end them, or make them daemons")
      }
    }
    hasWarned && isSupervised && endAt.isOverdue()
  }
}

private[doyen] object ThrownMain {

  /** Tells `script_site.py` of a supervised script's grace period. */
  def variables(task: Message): Map[String, String] =
    if (task.flag("supervised")) Map("DOYEN_SUPERVISED_GRACE_MS" -> task.text("grace_ms")) else Map.empty
}
