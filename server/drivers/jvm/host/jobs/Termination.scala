package doyen.host

import java.io.File
import java.nio.charset.StandardCharsets.ISO_8859_1
import java.nio.file.{Files, Paths}
import java.util.concurrent.{CancellationException, CountDownLatch, TimeUnit}
import java.util.concurrent.atomic.AtomicBoolean

import scala.collection.JavaConverters._
import scala.util.Try

import org.apache.spark.sql.doyen.SubmitInternals
import sun.misc.Signal

/**
 * Stops an application that has a JVM of its own: first its code, and only then Spark. A plain JVM
 * stops both at once, so that no handler can finish a batch, and a wait may return as if the work
 * were done. Create it after Doyen's own shutdown hooks, and before the application starts.
 *
 * @param onOverdue
 *   is called if the application outlasts its grace period
 */
private[doyen] final class Termination(
    isScript: Boolean,
    graceMs: Long,
    output: RunOutput,
    onOverdue: () => Unit = () => ()) {
  private val LookEveryMs = 50L

  /** Spark needs what their hooks close. Its own hooks are run by Hadoop's. */
  private val Platform =
    Seq("java.util.logging.", "org.apache.derby.", "org.apache.hadoop.", "org.apache.logging.")

  private val begun = new AtomicBoolean
  private val done = new CountDownLatch(1)

  // `main` may exit as soon as a hook has stopped its stream, while that hook still runs.
  sys.addShutdownHook(if (hasBegun) done.await())
  private val earlierHooks = hooks.toSet

  def hasBegun: Boolean = begun.get

  /** Also true while the JVM exits by itself: it has then taken all hooks. */
  def isEnding: Boolean = hasBegun || hooks.isEmpty

  /** Makes the signals that end a JVM call `first`, stop the application, and exit. */
  def onSignals(first: () => Unit): Unit = for (name <- Seq("TERM", "INT", "HUP")) {
    try Signal.handle(
      new Signal(name),
      (signal: Signal) =>
        try {
          first()
          stop()
        } finally System.exit(128 + signal.getNumber))
    catch {
      case _: IllegalArgumentException =>
        output.warn(s"SIG$name gives no grace period: remove the JVM's option -Xrs")
    }
  }

  /** Returns when the script or the class's hooks have ended, or the grace period has. */
  def stop(): Unit =
    if (begun.getAndSet(true)) done.await()
    else try {
      val deadline = System.nanoTime + TimeUnit.MILLISECONDS.toNanos(graceMs)
      val isRunning = if (isScript) signalScript("TERM") else startHooks()
      while (isRunning() && deadline - System.nanoTime > 0) Thread.sleep(LookEveryMs)
      if (isRunning()) {
        output.warn(Termination.tooSlow(graceMs))
        onOverdue()
      }
      abort()
    } finally done.countDown()

  /** Keeps the application from taking Spark's stop for the end of its work. */
  def abort(): Unit =
    if (isScript) signalScript("KILL")
    else if (SubmitInternals.activeContext.isDefined) failStreamingWaits()

  /** Actions and queries fail when Spark stops, but a `StreamingContext` ends its waits normally. */
  private def failStreamingWaits(): Unit = {
    val streaming = Class.forName("org.apache.spark.streaming.StreamingContext")
    for (active <- streaming.getMethod("getActive").invoke(null).asInstanceOf[Option[AnyRef]]) {
      val waiter = streaming.getMethod("waiter").invoke(active)
      val error = new CancellationException("the application was told to stop")
      waiter.getClass.getMethod("notifyError", classOf[Throwable]).invoke(waiter, error)
    }
  }

  /** The result tells whether one still runs. */
  private def startHooks(): () => Boolean = {
    val own = hooks.filterNot(hook => earlierHooks(hook) || isOfPlatform(hook))
    // A JVM that exits already runs them itself.
    val taken = own.filter(hook => Try(Runtime.getRuntime.removeShutdownHook(hook)).getOrElse(false))
    taken.foreach(_.start())
    () => taken.exists(_.isAlive)
  }

  private def hooks: List[Thread] = {
    val owner = Class.forName("java.lang.ApplicationShutdownHooks")
    owner.synchronized {
      val all = OwnJvm.field[java.util.Map[Thread, Thread]](owner, "hooks", null)
      Option(all).toList.flatMap(_.keySet.asScala.toList)
    }
  }

  private def isOfPlatform(hook: Thread): Boolean = {
    // Java 19 has moved the field.
    val task = Try(OwnJvm.field[AnyRef](classOf[Thread], "target", hook)).getOrElse {
      val holder = OwnJvm.field[AnyRef](classOf[Thread], "holder", hook)
      OwnJvm.field[AnyRef](holder.getClass, "task", holder)
    }
    val name = Option(task).getOrElse(hook).getClass.getName
    Platform.exists(prefix => name.startsWith(prefix))
  }

  /**
   * The result tells whether it still runs. `PythonRunner` keeps its process to itself, and Java 8
   * cannot list a JVM's children.
   */
  private def signalScript(signal: String): () => Boolean = {
    val self = Files.readSymbolicLink(Paths.get("/proc/self"))
    // A process may end at any time.
    def read(pid: String, file: String) =
      Try(new String(Files.readAllBytes(Paths.get("/proc", pid, file)), ISO_8859_1)).getOrElse("")
    def isChild(pid: String) = read(pid, "status").contains(s"\nPPid:\t$self\n")
    def runsScript(pid: String) =
      read(pid, "environ").contains("PYSPARK_GATEWAY_PORT=") ||
        read(pid, "cmdline").split(0.toChar).lift(1).exists(_.endsWith(".py"))
    val all = new File("/proc").list().toList.filter(_.forall(_.isDigit))
    val scripts = all.filter(pid => isChild(pid) && runsScript(pid))
    for (pid <- scripts) new ProcessBuilder("/bin/sh", "-c", s"kill -$signal $pid").start().waitFor()
    () => scripts.exists(isChild)
  }
}

private[doyen] object Termination {
  def tooSlow(graceMs: Long): String =
    s"the application did not stop within $graceMs ms: raise --grace-period"
}
