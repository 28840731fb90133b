package doyen.host

import java.io.{OutputStream, PrintStream}
import java.nio.charset.StandardCharsets.{ISO_8859_1, UTF_8}
import java.util.concurrent.ConcurrentHashMap

import scala.util.control.NonFatal

import org.apache.logging.log4j.LogManager
import org.apache.logging.log4j.core.{LogEvent, Logger}
import org.apache.logging.log4j.core.appender.AbstractAppender
import org.apache.logging.log4j.core.config.Property
import org.apache.logging.log4j.core.layout.PatternLayout
import org.apache.logging.log4j.util.PropertiesUtil
import org.apache.spark.sql.doyen.ThreadInternals

/**
 * Sends what the threads of a JVM job or of any application print or log to that job's log. All
 * else goes to the engine's log. It must be made after the `SparkContext`, which in Spark 4
 * configures Log4j again.
 */
private[doyen] final class JobOutput(channel: Channel) {
  private val ChunkBytes = 32 * 1024

  /** The jobs whose logs are open, each with whether it has the pointer to the context's log. */
  private val captured = new ConcurrentHashMap[String, java.lang.Boolean]

  /** The applications among them. */
  private val runs = new ConcurrentHashMap[String, (Job, RunOutput)]
  private val (engineOut, engineLog) = (System.out, System.err)
  private val out = printStream(new Router(StandardStream.Out, isConsole = false))
  private val err = printStream(new Router(StandardStream.Err, isConsole = false))

  /** `Console.out` of all threads: whose output it is, is decided at each write. */
  private val console = printStream(new Router(StandardStream.Out, isConsole = true))

  setStreams(out, err)
  ThreadInternals.setDefaultConsole(console)
  private val logging = LogManager.getRootLogger match {
    case root: Logger => Some(new JobLogging(root.getContext, () => new Appender, withOwnStreams))
    case _ => None // The site has replaced Log4j.
  }

  /** Runs the job's code. */
  def capture[T](job: Job)(work: => T): T = {
    captured.put(job.id, false)
    try Console.withOut(console)(Console.withErr(err)(work))
    finally captured.remove(job.id)
  }

  /** Sends an application's output, notes and warnings to its pipes, until `restore`. */
  def separate(job: Job, result: String): RunOutput = {
    val run = new RunOutput(result)
    Option(runs.put(job.id, job -> run)).foreach(earlier => close(earlier._2))
    captured.put(job.id, false)
    job.report = text => if (!run.note(text)) noteInContext(s"job ${job.id}: $text")
    job.warn = text => if (!run.warn(text)) noteInContext(s"job ${job.id}: $text")
    run
  }

  /** Adds a line of Doyen's own to the job's log. */
  def note(job: String, text: String): Unit = if (!runOf(job).exists(_.note(text))) {
    val line = s"doyen: $text\n".getBytes(UTF_8)
    send(job, StandardStream.Err, line, 0, line.length)
  }

  /** Adds a line of Doyen's own to the context's log. */
  def noteInContext(text: String): Unit = engineLog.println(s"doyen: $text")

  /** Undoes what ended jobs did to the standard streams and to Log4j. */
  def restore(ended: Job): Unit = {
    for (run <- runOf(ended.id) if runs.remove(ended.id, ended -> run)) {
      captured.remove(ended.id)
      close(run)
    }
    setStreams(out, err)
    try logging.foreach(_.restore(ended))
    catch { case NonFatal(error) => engineLog.println(s"cannot restore the logging: $error") }
  }

  private def runOf(job: String): Option[RunOutput] = Option(runs.get(job)).map(_._2)

  private def close(run: RunOutput): Unit = Jobs.background("close-output")(run.close())

  /** Only an application has Python workers of its own. */
  private def owner: Option[Owner] = JobOutput.ownerOfWorkers match {
    case Some(known @ Owner.Known(id)) if runs.containsKey(id) => Some(known)
    case Some(_) => None
    case None => Ownership.current
  }

  private def printStream(router: Router): PrintStream = new PrintStream(router, true, "UTF-8") {
    // A job that closes a writer on `System.out` would silence all others.
    override def close(): Unit = flush()
  }

  private def setStreams(out: PrintStream, err: PrintStream): Unit = {
    System.setOut(out)
    System.setErr(err)
  }

  /** Log4j searches the context class loader for its file, and a job's jar may have one. */
  private def withOwnStreams(work: () => Unit): Unit = {
    val loader = Thread.currentThread.getContextClassLoader
    Thread.currentThread.setContextClassLoader(ClassLoader.getSystemClassLoader)
    setStreams(engineOut, engineLog)
    try work()
    finally {
      setStreams(out, err)
      Thread.currentThread.setContextClassLoader(loader)
    }
  }

  /** The job whose log gets the calling thread's output. Those that may miss it are told once. */
  private def target(stream: StandardStream): Option[String] = owner.flatMap {
    case Owner.Known(id) => Some(id).filter(captured.containsKey)
    case Owner.Unknown(likely, _) =>
      if (stream == StandardStream.Out) likely.flatMap(runOf).foreach(_.reportSharedThread())
      for (id <- likely if captured.replace(id, false, true)) {
        note(
          id,
          s"output of the thread ${Thread.currentThread.getName} and of others like it is in the " +
            "context's log: they may work for other jobs too")
      }
      None
  }

  private def send(
      job: String,
      stream: StandardStream,
      bytes: Array[Byte],
      offset: Int,
      length: Int): Unit = runOf(job).fold(sendMerged(job, bytes, offset, length)) { run =>
    if (!run.write(stream, bytes, offset, length)) engineLog.write(bytes, offset, length)
  }

  /** One character a byte, since a write may end inside a UTF-8 sequence. */
  private def sendMerged(job: String, bytes: Array[Byte], offset: Int, length: Int): Unit =
    for (start <- 0 until length by ChunkBytes) {
      val text = new String(bytes, offset + start, ChunkBytes.min(length - start), ISO_8859_1)
      channel.send("output", "job" -> job, "bytes" -> text)
    }

  private final class Router(stream: StandardStream, isConsole: Boolean) extends OutputStream {
    override def write(byte: Int): Unit = write(Array(byte.toByte), 0, 1)

    override def write(bytes: Array[Byte], offset: Int, length: Int): Unit = {
      val cell = CellOutput.current
      if (isConsole) cell.foreach(_.write(bytes, offset, length))
      cell.map(_.job).orElse(target(stream)) match {
        case Some(job) => send(job, stream, bytes, offset, length)
        case None => engineLog.write(bytes, offset, length)
      }
    }
  }

  private final class Appender
      extends AbstractAppender(JobOutput.AppenderName, null, null, true, Property.EMPTY_ARRAY) {
    private val layout =
      PatternLayout.newBuilder().withPattern("%d{ISO8601} %p %c{1}: %m%n%ex").build()

    override def append(event: LogEvent): Unit = for (job <- target(StandardStream.Err)) {
      val line = layout.toSerializable(event).getBytes(UTF_8)
      send(job, StandardStream.Err, line, 0, line.length)
    }
  }
}

private[doyen] object JobOutput {
  val AppenderName = "job"

  /** Spark's threads that copy the output of Python workers inherit it from their first task. */
  private val taskOwner = new InheritableThreadLocal[Option[Owner]] {
    override def initialValue(): Option[Owner] = None
  }

  def onTaskStart(): Unit = taskOwner.set(Ownership.current)

  /** Whose Python workers the calling thread reads, under a local master. */
  private def ownerOfWorkers: Option[Owner] =
    taskOwner.get.filter(_ => Thread.currentThread.getName.matches("std(out|err) reader for .*"))

  val siteConfiguresLogging: Boolean = {
    def has(name: String) = ClassLoader.getSystemResource(name) != null
    // Every `HADOOP_CONF_DIR` has a `log4j.properties`, which Log4j 2 ignores by default.
    def readsLog4j1 = PropertiesUtil.getProperties.getBooleanProperty("log4j1.compatibility")
    has("log4j2.properties") || has("log4j2.xml") || (has("log4j.properties") && readsLog4j1) ||
    sys.props.keys.exists(_.matches("log4j2?\\.configuration(File)?"))
  }

  /** Spark's default level fills the log with lines about each task. */
  def defaultLevel: Option[String] = if (siteConfiguresLogging) None else Some("WARN")
}
