package doyen.host

import java.io.{File, IOException}
import java.util.concurrent.{CancellationException, ConcurrentHashMap}
import java.util.concurrent.atomic.AtomicReference

import scala.collection.mutable
import scala.util.control.{ControlThrowable, NonFatal}

import org.apache.spark.sql.doyen.RunScope

/**
 * An application's `main` as a job of a shared context. Make it on the job's thread.
 *
 * When `main` returns, the job waits for its threads that are no daemons, and then runs its
 * shutdown hooks. `System.exit` unwinds the thread, so `finally` blocks and a `catch` of
 * `Throwable` run; the first exit's code counts. After a kill and its hooks, `main` is unwound even
 * if it catches `InterruptedException` or `Exception`.
 */
private[doyen] final class SharedMain(shared: Shared, job: Job, task: Message) {
  private val thread = Thread.currentThread
  private val exitCode = new AtomicReference[Option[Int]](None)
  @volatile private var isTerminated = false
  @volatile private var isHalted = false
  @volatile private var hasStoppedStream = false

  private val copies = task.messages("jars").map { jar =>
    jar.text("name") -> SharedMain.redirected(jar.text("name"), new File(jar.text("path")))
  }
  private val className = MainMethod.className(task, copies.head._2.jar)
  private val ownPrefix = Jar.ownCode(className)
  ClassCheck.check(copies.map(_._2.jar), className)
  private val uploads = copies.map { case (name, copy) => Upload(name, copy.jar.getPath) }
  shared.jobJars.use(job, uploads, Some(className), job.report)
  shared.jobJars.enter(job)

  private val inherited = StaticState.inherited(shared.jars, job, ownPrefix, !shared.context.isLocal)
  private val main = MainMethod.find(className, thread.getContextClassLoader)
  private val guest = new Guest(shared, job, task, ownPrefix)
  private val threads = new RunThreads(thread, shared.jars.contains, guest.isOwnCode)

  val hooks = new RunHooks(guest.isOwnCode)

  /** Call `end` afterwards, also if this throws. */
  def start(): Unit =
    try {
      SharedMain.leftThreads.values.removeIf(!_.exists(_.isAlive))
      if (SharedMain.leftThreads.containsKey(job.id)) {
        throw new IllegalStateException(
          s"threads of the last attempt would work beside this one: end them in main, or ${RunScope.Remedy}")
      }
      guest.start()
      if (inherited.nonEmpty) {
        guest.differs(
          s"static fields keep what an earlier run has put there: ${SharedMain.some(inherited)}. " +
            s"Make them local to main, or ${RunScope.Remedy}")
      }
      for ((name, copy) <- copies if copy.unreadable.nonEmpty) {
        guest.differs(
          s"this Spark cannot read ${SharedMain.some(copy.unreadable)} of $name, so their calls of " +
            s"System.exit would end the context: compile for an older Java, or ${RunScope.Remedy}")
      }
    } catch { case NonFatal(error) => throw Refusal.loading(Errors.messageOf(error)) }

  /** What SIGTERM does to a JVM, before anything is cancelled. */
  def terminate(): Unit = {
    isTerminated = true
    val graceMs = task.number("grace_ms")
    if (!hooks.runWithin(graceMs)) job.warn(Termination.tooSlow(graceMs))
    isHalted = true
  }

  /** A JVM would have halted by now, so `main` must not catch the end of its wait and go on. */
  def unwindIfKilled(): Unit = {
    val isKilled = (isHalted || hasStoppedStream) && (Thread.currentThread eq thread)
    if (isKilled && guest.isOwnCode(RunProperties.caller)) Redirects.exit(SharedMain.KilledCode)
  }

  /** The calling thread stops a stream. Returns whether for a kill of which `main` knows nothing. */
  def stopsForKill(): Boolean = {
    val isForKill = isTerminated && (Thread.currentThread ne thread)
    if (isForKill) hasStoppedStream = true
    isForKill
  }

  /** Throws if `main` polls its streams after that. */
  def checkMain(): Unit =
    if (hasStoppedStream && (Thread.currentThread eq thread)) {
      throw new CancellationException(Streams.JobEnded)
    }

  def end(): Unit =
    try guest.reportLeftFiles()
    finally guest.end()

  /** Returns the job's result. */
  def run(): Any = {
    SharedMain.running.put(job.id, this)
    val error =
      try {
        main.run(task.texts("args"))
        None
      } catch { case error: Throwable => Some(error) }
    val described = error.filter(_ => exitCode.get.isEmpty).map(Errors.ofJob(_, shared.jars))
    described.foreach(error => System.err.println(error("stack")))
    val thrown = described.map(_ => new ThrownMain(task, job.warn))
    threads.await { () =>
      exitCode.get.isDefined || isTerminated || thrown.exists(_.isOverdue(threads.nonDaemons))
    }
    hooks.run()
    synchronized(SharedMain.running.remove(job.id))
    Thread.interrupted()
    // As the end of its process would, this ends its streams.
    if (!shared.context.isStopped) Jobs.cancel(shared.context, job.id, Jobs.StreamsStopMs)
    if (!isTerminated) guest.awaitListeners()
    val left = threads.interruptLeft()
    if (left.nonEmpty) {
      SharedMain.leftThreads.put(job.id, left)
      guest.record(
        s"these threads run on after the application: ${SharedMain.some(left.map(_.getName))}. " +
          s"End them in main, or ${RunScope.Remedy}")
    }
    // The first exit counts, even if the application has caught what that threw.
    val ending = exitCode.get.fold(Ending(described.size, described))(Ending(_))
    val violation = Option(guest.finish()).map(Errors.plain(classOf[NotExactException].getName, _))
    (if (ending.code == 0 && violation.isDefined) Ending(1, violation) else ending).toJava
  }

  private def exit(code: Int): Unit = synchronized {
    val isFirst = exitCode.compareAndSet(None, Some(code))
    val isRunning = SharedMain.running.containsKey(job.id)
    if (isFirst && isRunning && (Thread.currentThread ne thread)) thread.interrupt()
  }
}

private[doyen] object SharedMain {
  private val KilledCode = 143
  private val ShownMax = 5
  private val CopySuffix = ".redirected.jar"

  private val running = new ConcurrentHashMap[String, SharedMain]

  /** The threads that ended runs have left, by their job. */
  private val leftThreads = new ConcurrentHashMap[String, List[Thread]]

  /** The jar to load for each of the driver's copies: itself, or its rewritten form. */
  private val loaded = mutable.Map.empty[File, Copy]

  private final case class Copy(jar: File, unreadable: List[String])

  /** Unwinds the thread that has called `System.exit`. */
  private final class Exit extends ControlThrowable

  Redirects.onExit = { code =>
    current.foreach(_.exit(code))
    throw new Exit
  }

  def current: Option[SharedMain] = Jobs.current.flatMap(job => Option(running.get(job.id)))

  private def some(names: List[String]): String = {
    val (shown, more) = names.splitAt(ShownMax)
    shown.mkString(", ") + (if (more.isEmpty) "" else s" and ${more.size} more")
  }

  private def redirected(name: String, jar: File): Copy = synchronized {
    for ((old, copy) <- loaded.toList if !old.exists) {
      copy.jar.delete()
      loaded -= old
    }
    val redirection = new Redirection(sharesSpark = true)
    def rewrite() =
      try Copy(redirection(jar, new File(jar.getPath + CopySuffix)), redirection.unreadable)
      catch {
        case error: IOException => throw Refusal.loading(s"$name is not a complete jar: $error")
      }
    loaded.getOrElseUpdate(jar, rewrite())
  }
}
