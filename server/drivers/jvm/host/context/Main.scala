package doyen.host

import java.io.File
import java.net.MalformedURLException
import java.nio.file.{Path, Paths}
import java.util.concurrent.atomic.AtomicBoolean

import scala.collection.JavaConverters._
import scala.collection.mutable
import scala.util.Try
import scala.util.control.NonFatal

import org.apache.hadoop.fs.{Path => HadoopPath}
import org.apache.spark.SparkContext
import org.apache.spark.scheduler.{SparkListener, SparkListenerApplicationEnd}
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.{Internals, RunScope, SqlChecks, StreamInternals, Warehouse}
import org.apache.spark.util.MutableURLClassLoader

/** The JVM of one context. It is a Spark application that lives as long as its driver. */
object Main {
  def main(arguments: Array[String]): Unit = sys.exit(run(arguments(0)))

  /** Serves the driver that the file names; returns the exit code. */
  private[host] def run(addressFile: String): Int = {
    val channel = new Channel(addressFile)
    try channel.receive().fold(0) { start =>
      val serve: Option[() => Int] =
        try {
          if (start.flag("application")) Some(new PlacedMain(channel, start)).map(main => () => main.serve())
          else Some(new Host(channel, start)).map(host => () => { host.serve(); 0 })
        } catch {
          case error: Throwable =>
            channel.send("ended", "error" -> startError(error))
            None
        }
      serve.fold(1)(_())
    } finally channel.close()
  }

  private def startError(thrown: Throwable): Map[String, String] = {
    val error = Errors.describe(thrown, _ => false)
    // spark-jobserver's clients know this one by its class.
    if (thrown.isInstanceOf[MalformedURLException]) error
    else error ++ Seq(
      "errorClass" -> "doyen.EngineFailed",
      "message" -> s"Spark did not start: ${error("errorClass")}: ${error("message")}")
  }
}

/** What the jobs of a context share. */
private[doyen] final class Shared(val channel: Channel, setup: Setup) {
  val jars: JarSet = setup.jars
  val named: NamedStore = setup.named
  val namedTimeoutMs: Long = setup.start.number("named_timeout_ms")
  val application: Application = Application.create(setup)
  val context: SparkContext = application.sparkContext
  val jobJars = new JobJars(context, jars, named, new File(setup.start.text("packages")))

  /** The context's working folder. */
  val work: Path = Paths.get(setup.start.text("work")).toRealPath()

  /** When it is deleted. A placed JVM has another working folder than the context. */
  val workFate: String = if (work == LeftFiles.workingFolder) LeftFiles.WithHistory else LeftFiles.WithCluster

  lazy val files: ShippedFiles = RunScope.outside(new ShippedFiles(context, work))

  val sessions = new Sessions(this)
  val sqlSessions = new SqlSessions(this)
  val connectClients = new ConnectClients

  private val ownSession = SparkSession.getDefaultSession
  Logins.areUsed = setup.start.flag("has_logins")
  SqlChecks.install(context, ownSession)

  lazy val session: SparkSession = ownSession.getOrElse(SparkSession.builder().getOrCreate())

  val caches = new Caches(this, keepsData = setup.start.flag("keeps_caches"))

  /** Unlike `session`, it makes none. */
  def existingSession: Option[SparkSession] = ownSession.orElse(SparkSession.getDefaultSession)

  /** Each working folder with its entries that are no job's output. */
  val notOutput: Map[Path, Set[String]] = {
    val warehouse = context.getConf.getOption("spark.sql.warehouse.dir").flatMap { dir =>
      Try(Paths.get(new HadoopPath(dir).toUri.getPath).toAbsolutePath.normalize).toOption
    }
    Set(work, LeftFiles.workingFolder).map { folder =>
      // A placed JVM starts among the cluster manager's logs and the sidecar's files.
      val ofPlace = if (folder == work) Nil else Try(Folders.names(folder)).getOrElse(Nil)
      val ofTables = warehouse.filter(_.getParent == folder).map(_.getFileName.toString)
      folder -> (LeftFiles.OfTables ++ ofTables ++ ofPlace)
    }.toMap
  }

  private val ownConf = context.getConf

  /** For work that has no folder of its own. */
  def watchWorkingFolders(job: Job): Unit =
    job.leftFiles = notOutput.toList.map { case (folder, except) => LeftFiles.changed(folder, workFate, except) } ++
      leftInArchives()

  def leftInArchives(): List[LeftFiles] = ContextFiles.leftInArchives(ownConf)

  /** Makes the calling thread one of the job's. */
  def join(job: String): Unit = {
    Jobs.join(context, job)
    Logins.join(job)
    Streams.forgetFailures()
    // An earlier job may have cleared it while cleaning up.
    ownSession.foreach(SparkSession.setDefaultSession)
  }
}

/** Carries out the driver's commands. */
private final class Host(channel: Channel, start: Message) {
  private val LookEveryMs = 1000L

  private val isEnding = new AtomicBoolean
  private val warnings = mutable.Buffer.empty[String]

  private val shared = {
    val loader = getClass.getClassLoader.asInstanceOf[MutableURLClassLoader]
    val conf = SparkSettings.complete(start, loader, warnings += _)
    val hasFactory = start.optional("factory").exists(!_.startsWith("spark.jobserver."))
    HadoopLogin.check(conf, hasFactory, warnings += _)
    val jars = new JarSet(loader)
    // Spark's threads and serialisers take the loader of the thread that creates them.
    Thread.currentThread.setContextClassLoader(jars.view)
    new Shared(channel, Setup(start, conf, new NamedStore, jars, warnings += _))
  }
  private val context = shared.context
  Jobs.install(context, shared.jars)
  RunProperties.install()
  try WorkingFolder.recover(shared.work)
  catch {
    case NonFatal(error) =>
      warnings += s"files of an earlier attempt may be missing in ${shared.work}: ${Errors.title(error)}"
  }
  private val output = new JobOutput(channel)
  private val jvmJobs = new JvmJobs(shared, output, new Results(start.number("result_bytes_max")))
  private val pythonJobs = new PythonJobs(shared, output)
  private val statements = new Statements(shared, output)
  private val inspection = new Inspection(shared)
  private val connect = new ConnectService(shared)
  private val login = new HadoopLogin(context)
  private val restarts = start.flag("restarts")
  warnings ++= login.describeExpiry.map { expiry =>
    if (restarts) s"$expiry: the context restarts shortly before"
    else s"$expiry: create the context again before, or give it a doyen.restart.policy"
  }
  SparkSettings.addPythonFiles(context)
  for (folder <- start.optional("link_folder")) {
    ContextFiles.link(context.getConf, folder, warnings += _)
  }

  def serve(): Unit = {
    watch()
    channel.send(
      "ready",
      "application_id" -> context.applicationId,
      "url" -> context.uiWebUrl,
      "admits_python" -> shared.application.admitsPython,
      "conf" -> Internals.redacted(context.getConf),
      "python_variables" -> sys.env.filter(_._1.matches("PYSPARK(_DRIVER)?_PYTHON")),
      "tokens_expire_at" -> login.expiry.map(_.toString),
      "table_warnings" -> Warehouse.warnings(context, start.flag("hive_is_default")),
      "warnings" -> warnings.toList)
    val commands = Iterator.continually(channel.receive()).takeWhile(_.isDefined).map(_.get)
    for (command <- commands.takeWhile(_.text("command") != "stop")) {
      try carryOut(command)
      catch {
        case NonFatal(_) if context.isStopped => reportEnd()
        case error: Throwable => end(s"the context's JVM failed: ${Errors.title(error)}")
      }
    }
    isEnding.set(true)
    failStreams()
    shared.application.stop()
    inspection.sendSummaries(isLast = true)
  }

  private def carryOut(command: Message): Unit = command.text("command") match {
    case "run" => jvmJobs.start(command)
    case "kill" =>
      jvmJobs.kill(command.text("job"))
      statements.kill(command.text("job"))
    case "statement" => statements.start(command)
    case "end-statement" => Session.end(command.text("job"))
    case "close-session" => statements.close(command.number("session"))
    case "open" => pythonJobs.open(command.number("process"), new PythonLog(command.text("log")))
    case "report-files" => pythonJobs.reportFiles(command.number("process"), command.text("job"))
    case "close" => pythonJobs.close(command.number("process"))
    case "retire" => pythonJobs.retire(command.text("package"))
    case "piece" => Jobs.find(command.text("job")).foreach(_.pieceRequests.release())
    case "adopt" =>
      shared.application.adopt(command.text("context_config"))
      command.optional("warehouse").foreach(Warehouse.adopt(context, shared.existingSession, _))
    case "login" => Logins.note(command.text("job"), command.optional("user"))
    case "inspect" =>
      shared.sqlSessions.expire()
      inspection.answer(command)
    case "connect" => connect.answer(command)
    case "stop-in-connect" =>
      channel.send("stopped-in-connect", "found" -> shared.connectClients.stop(command))
    case "cancel" =>
      val job = command.text("job")
      channel.send("cancelled", "job" -> job, "active" -> Jobs.cancel(context, job))
  }

  /** The JVM outlives a `SparkContext` that was stopped, so its end must be reported. */
  private def watch(): Unit = {
    StreamInternals.beforeShutdown(() => failStreams())
    context.addSparkListener(new SparkListener {
      override def onApplicationEnd(event: SparkListenerApplicationEnd): Unit = reportEnd()
    })
    // Spark drops events when a queue is full.
    Jobs.background("watch-context") {
      while (!context.isStopped) {
        if (restarts && login.isAboutToExpire) login.describeExpiry.foreach(end)
        Thread.sleep(LookEveryMs)
      }
      reportEnd()
    }
  }

  /** `stop()` waits for listeners, and `System.exit` for `stop()`: the caller is still there. */
  private def reportEnd(): Unit = {
    Streams.failAll(shared.existingSession)
    val stacks = Thread.getAllStackTraces.asScala.toList
    def caller(className: String, method: String) = stacks.find { case (_, frames) =>
      frames.exists(frame => frame.getClassName == className && frame.getMethodName == method)
    }
    def who(thread: Thread, frames: Array[StackTraceElement]) = {
      val own = frames.find(frame => shared.jars.contains(frame.getClassName))
      val job = Jobs.owner(thread).map(id => s"job $id").orElse(own.map(_ => "a job"))
      job.map(_ + own.fold("")(frame => s" at $frame"))
    }
    val exit = caller("java.lang.Shutdown", "exit").map { case (thread, frames) =>
      who(thread, frames).fold(s"Spark's JVM was told to exit by ${thread.getName}") { job =>
        s"System.exit ended Spark's JVM; it was called by $job"
      }
    }
    val stop = for {
      (thread, frames) <- caller("org.apache.spark.SparkContext", "stop")
      job <- who(thread, frames)
    } yield s"Spark ended the application: the shared context was stopped by $job"
    end(exit.orElse(stop).getOrElse("Spark ended the application, as when its cluster kills it"))
  }

  private def failStreams(): Unit = {
    Streams.failAll(shared.existingSession)
    // Code that polls a query must not see it end. A StreamingContext may stop gracefully.
    for (job <- Jobs.known if Jobs.hasStreams(job) && Streams.contextOf(job.id).isEmpty) job.interrupt()
  }

  private def end(message: String): Unit = if (!isEnding.getAndSet(true)) {
    channel.send("ended", "error" -> Errors.plain("doyen.EngineEnded", message))
  }
}
