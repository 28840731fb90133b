package doyen.host

import scala.concurrent.duration.{Deadline, DurationLong}

import org.apache.spark.sql.doyen.Internals

/** The shutdown hooks of a class in a shared context, which run at its end and not at the JVM's. */
private[doyen] final class RunHooks(isOwnCode: String => Boolean) {
  private var hooks = List.empty[Thread]
  private var haveStarted = false
  @volatile private var deadline = Option.empty[Deadline]

  /** False for the hook of a library or a static initialiser: later runs need what that closes. */
  def add(hook: Thread): Boolean = synchronized {
    val isStatic = new Throwable().getStackTrace.exists(_.getMethodName == "<clinit>")
    val isOwn = !isStatic && isOwnCode(RunProperties.caller)
    if (isOwn && haveStarted) throw new IllegalStateException("Shutdown in progress")
    if (isOwn) hooks = (hook :: hooks).distinct
    isOwn
  }

  def remove(hook: Thread): Boolean = synchronized {
    val isOwn = hooks.contains(hook)
    hooks = hooks.filter(_ ne hook)
    isOwn
  }

  /** Starts them once, and waits for them. */
  def run(): Unit = {
    val started = synchronized {
      if (!haveStarted) hooks.foreach(_.start())
      haveStarted = true
      hooks
    }
    while (started.exists(_.isAlive) && deadline.forall(_.hasTimeLeft())) RunThreads.pause()
  }

  /** Also limits a wait that has begun. Returns whether they have ended. */
  def runWithin(graceMs: Long): Boolean = {
    deadline = Some(graceMs.millis.fromNow)
    run()
    !synchronized(hooks).exists(_.isAlive)
  }
}

/** The threads that a class in a shared context has started, found by the group of its `main`. */
private[doyen] final class RunThreads(
    main: Thread,
    isJobClass: String => Boolean,
    isOwnCode: String => Boolean) {

  /**
   * Waits for those that are no daemons, as a JVM does. An idle pool does not count, and it takes
   * several looks to tell it from one that is between two tasks.
   */
  def await(isOver: () => Boolean): Unit = {
    var idleLooks = 0
    while (idleLooks < RunThreads.Looks && !isOver() && nonDaemons.nonEmpty) {
      val isBusy = nonDaemons.exists { thread =>
        val classes = classesOf(thread)
        classes.exists(isJobClass) ||
        thread.getState == Thread.State.RUNNABLE && classes.forall(_.matches("(java|jdk|scala)\\..*"))
      }
      idleLooks = if (isBusy) 0 else idleLooks + 1
      RunThreads.pause()
    }
  }

  def nonDaemons: List[Thread] = all.filterNot(_.isDaemon)

  /** Interrupts those in the application's own code. Returns those that go on. */
  def interruptLeft(): List[Thread] = {
    def left = all.filter { thread =>
      val classes = classesOf(thread)
      // The thread of a pool or of Spark may work for another run by now.
      classes.reverse.find(_ != classOf[Thread].getName).exists(isOwnCode)
    }
    left.foreach(_.interrupt())
    for (_ <- 1 to RunThreads.Looks if left.nonEmpty) RunThreads.pause()
    val scheduling = all.filter { thread =>
      !thread.isDaemon && thread.getState == Thread.State.TIMED_WAITING &&
      classesOf(thread).exists(_.matches("java.util.(TimerThread|.*DelayedWorkQueue)"))
    }
    left ++ scheduling
  }

  private def classesOf(thread: Thread) = thread.getStackTrace.toList.map(_.getClassName)

  private def all: List[Thread] =
    Internals.threads.toList.filter { thread =>
      (thread ne main) && main.getThreadGroup.parentOf(thread.getThreadGroup)
    }
}

private object RunThreads {
  private val Looks = 5
  private val LookEveryMs = 20L

  /** An exit or a kill interrupts it, and the caller's condition then says so. */
  def pause(): Unit =
    try Thread.sleep(LookEveryMs)
    catch { case _: InterruptedException => }
}
