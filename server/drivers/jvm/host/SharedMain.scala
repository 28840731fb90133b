package doyen.host

import java.io.{File, IOException}
import java.util.concurrent.ConcurrentHashMap
import java.util.concurrent.atomic.AtomicReference

import scala.collection.JavaConverters._
import scala.collection.mutable
import scala.util.control.ControlThrowable

/** An application's `main` as a job of a shared context. Make it on the job's thread. */
private[doyen] final class SharedMain(shared: Shared, job: Job, task: Message) {
  private val thread = Thread.currentThread
  private val exitCode = new AtomicReference[Option[Int]](None)

  private val main = {
    val jars = task.messages("jars").map { jar =>
      Upload(jar.text("name"), SharedMain.redirected(jar.text("name"), new File(jar.text("path"))))
    }
    val name = MainMethod.className(task, new File(jars.head.path))
    ClassCheck.check(jars.map(jar => new File(jar.path)), name)
    shared.jobJars.use(job, jars, Some(name), note)
    shared.jobJars.enter(job)
    MainMethod.find(name, thread.getContextClassLoader)
  }
  private val guest = new Guest(shared, task)
  guest.start().asScala.foreach(note)

  /** Returns the job's result. */
  def run(): Any = {
    SharedMain.running.put(job.id, this)
    val error =
      try {
        main.run(task.texts("args"))
        None
      } catch { case error: Throwable => Some(error) }
    synchronized(SharedMain.running.remove(job.id))
    Thread.interrupted()
    // The first exit counts, even if the application has caught what that threw.
    val ending = exitCode.get.map(Ending(_)).getOrElse {
      val described = error.map(Errors.ofJob(_, shared.jars))
      described.foreach(error => System.err.println(error("stack")))
      Ending(described.size, described)
    }
    // As the end of its process would, this ends its streams.
    if (!shared.context.isStopped) Jobs.cancel(shared.context, job.id, SharedMain.StreamsStopMs)
    ending.toJava
  }

  private def exit(code: Int): Unit = synchronized {
    val isFirst = exitCode.compareAndSet(None, Some(code))
    val isRunning = SharedMain.running.containsKey(job.id)
    if (isFirst && isRunning && (Thread.currentThread ne thread)) thread.interrupt()
  }

  private def note(text: String): Unit = System.err.println(s"doyen: $text")
}

private[doyen] object SharedMain {
  private val StreamsStopMs = 3000L
  private val CopySuffix = ".redirected.jar"

  private val running = new ConcurrentHashMap[String, SharedMain]

  /** The jar to load for each of the driver's copies: itself, or its rewritten form. */
  private val loaded = mutable.Map.empty[File, File]

  /** Unwinds the thread that has called `System.exit`. */
  private final class Exit extends ControlThrowable

  Redirects.onExit = { code =>
    current.foreach(_.exit(code))
    throw new Exit
  }

  def currentGuest: Option[Guest] = current.map(_.guest)

  private def current = Jobs.current.flatMap(job => Option(running.get(job.id)))

  private def redirected(name: String, jar: File): String = synchronized {
    for ((old, copy) <- loaded.toList if !old.exists) {
      copy.delete()
      loaded -= old
    }
    def rewrite() =
      try new Redirection(sharesSpark = true).apply(jar, new File(jar.getPath + CopySuffix))
      catch {
        case error: IOException => throw Refusal.loading(s"$name is not a complete jar: $error")
      }
    loaded.getOrElseUpdate(jar, rewrite()).getPath
  }
}
