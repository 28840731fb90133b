package doyen.host

import java.io.File
import java.lang.instrument.Instrumentation
import java.nio.file.{Files, Paths}

import scala.collection.JavaConverters._
import scala.util.Try
import scala.util.control.NonFatal

import com.fasterxml.jackson.databind.ObjectMapper
import org.apache.spark.{SparkConf, SparkContext, SparkFiles}
import org.apache.spark.scheduler.{SparkListener, SparkListenerApplicationEnd}
import org.apache.spark.sql.doyen.{Internals, SessionInternals, SqlChecks, SubmitInternals}

/** A Java agent in the `spark-submit` of an application. */
object Agent {
  private val LookEveryMs = 100L

  def premain(options: String, instrumentation: Instrumentation): Unit = {
    for (file <- sys.props.remove("doyen.agent")) prepare(read(file), _ => ())
    if (sys.props.contains(WarmJvm.AddressProperty)) WarmJvm.install(instrumentation)
  }

  private[host] def read(file: String): Message =
    new Message(new ObjectMapper().readTree(new File(file)))

  /** The last step before `SparkSubmit.main`, in a cold JVM and in a warm one. */
  private[host] def prepare(task: Message, onContext: SparkContext => Unit): Unit = {
    val output = new RunOutput(task.text("report"))
    task.texts("warnings").foreach(output.warn)
    sys.props ++= task.map("settings")
    Logins.setForApplication(task)
    val lost = task.map("env").filter { case (name, value) => System.getenv(name) != value }
    if (lost.nonEmpty) OwnJvm.addVariables(lost)
    for (site <- task.optional("python_site")) {
      val path = site +: sys.env.get("PYTHONPATH").toSeq
      OwnJvm.addVariables(ThrownMain.variables(task) + ("PYTHONPATH" -> path.mkString(":")))
    }
    // The application's builder may turn the UI on, so it cannot be turned off instead.
    SparkSettings.confineUi(
      new SparkConf(false).setMaster("local"),
      task.flag("proxies_ui"),
      { why =>
        System.err.println(s"Error: $why")
        sys.exit(1)
      })
    try {
      val file = (uri: String) => new File(SessionInternals.uriOf(uri).getPath)
      // Spark reports a missing one, unless only executors need it.
      for (left <- OwnJvm.unpack(task.texts("archives"), uri => Some(file(uri)).filter(_.isFile))) {
        SubmitInternals.beforeUnpackedAreDeleted(() => left.report(output.warn(_)))
      }
    } catch {
      case NonFatal(error) =>
        System.err.println(s"Error: an archive of the application cannot be unpacked: $error")
        sys.exit(1)
    }
    SparkWatch.start(new File(task.text("report")), output, onContext)
    LeftFiles.addFetched(LeftFiles.workingFolder, task.texts("fetch"))
    val left = OwnJvm.leftIn(LeftFiles.workingFolder, LeftFiles.WithHistory)
    sys.addShutdownHook {
      ScriptOutput.await()
      // The keeper reports what is written after this.
      Try(Files.write(Paths.get(".doyen-reported"), Array[Byte]('\n')))
      left.foreach(_.report(output.warn(_)))
    }
    val terminated = new File(task.text("terminated"))
    val onOverdue: () => Unit = () => Try(Files.write(terminated.toPath, Array[Byte]('\n')))
    val termination = new Termination(task.flag("is_python"), task.number("grace_ms"), output, onOverdue)
    termination.onSignals(() => terminated.createNewFile())
    Thread.currentThread.setUncaughtExceptionHandler { (main: Thread, error: Throwable) =>
      // This prints the trace, or calls the application's default handler.
      try main.getThreadGroup.uncaughtException(main, error)
      finally awaitThreads(main, new ThrownMain(task, output.warn(_)), termination)
    }
  }

  private def awaitThreads(main: Thread, thrown: ThrownMain, termination: Termination): Unit =
    Jobs.background("await-threads") {
      def remaining = Internals.threads.toList.filter { thread =>
        !thread.isDaemon && (thread ne main) && thread.getName != "DestroyJavaVM"
      }
      while (!termination.isEnding) {
        if (thrown.isOverdue(remaining)) System.exit(1)
        Thread.sleep(LookEveryMs)
      }
    }
}

/** `PythonRunner` returns when the script has ended, and not when its output is copied. */
private[doyen] object ScriptOutput {
  val ThreadName = "redirect output"

  /** A child of the script may keep the pipe open. */
  private val EndsWithinMs = 5000L

  /** The driver holds a writer back for half as long at a time. */
  private val WritesWithinMs = 60000L

  def await(): Unit = {
    val threads = Thread.getAllStackTraces.keySet.asScala
    for (thread <- threads if thread.getName == ThreadName) {
      thread.join(EndsWithinMs)
      if (thread.getStackTrace.exists(_.getMethodName == "write")) thread.join(WritesWithinMs)
    }
  }
}

/** Tells the driver of the first `SparkContext`. A listener would be lost to a builder's setting. */
private[doyen] object SparkWatch {
  private val LookEveryMs = 20L

  /** Spark 4 fetches the files of each session into a folder that has its id. */
  private val OfSession = """\p{XDigit}{8}(-\p{XDigit}+){4}"""

  def start(
      report: File,
      output: RunOutput,
      onContext: SparkContext => Unit = _ => ()): Unit = Jobs.background("watch-spark") {
    var found = SubmitInternals.activeContext
    while (found.isEmpty) {
      Thread.sleep(LookEveryMs)
      found = SubmitInternals.activeContext
    }
    for (context <- found) {
      onContext(context)
      val status = Try(new ApplicationStatus(context, new File(s"$report.status")))
      if (status.isSuccess) {
        SqlChecks.observe(context, SqlWarnings.to(output))
        watchSparkFiles(context, output)
      }
      val login = new HadoopLogin(context)
      login.describeExpiry.foreach(output.warn)
      val fields = Map[String, AnyRef](
        "applicationId" -> context.applicationId,
        "url" -> context.uiWebUrl.orNull,
        "tokens_expire_at" -> login.expiry.map(_.toString).orNull,
        "conf" -> Internals.redacted(context.getConf).asJava)
      new ObjectMapper().writeValue(report, fields.asJava)
      status.foreach(_.follow())
    }
  }

  /** Spark waits for its listeners before it deletes that folder. */
  private def watchSparkFiles(context: SparkContext, output: RunOutput): Unit = {
    val root = Paths.get(SparkFiles.getRootDirectory())
    context.addSparkListener(new SparkListener {
      override def onApplicationEnd(event: SparkListenerApplicationEnd): Unit = {
        val fetched = SubmitInternals.fetchedNames(context)
        val fate = "That folder is SparkFiles' root, and is deleted when Spark stops"
        LeftFiles
          .written(root, fate, SubmitInternals.fetchedAt(context)) { name =>
            !fetched(name) && !name.matches(OfSession)
          }
          .report(output.warn(_))
      }
    })
  }
}

/** Keeps the summary of an application in a file. Throws if the context has stopped. */
private final class ApplicationStatus(context: SparkContext, file: File) extends SparkListener {
  private val LookEveryMs = 1000L

  private val summaries = new Summaries(context, (_, _) => Some("application"), _ => true)
  private var summary = Option.empty[Map[String, Any]]
  context.addSparkListener(summaries)
  context.addSparkListener(this)

  def follow(): Unit = while (!context.isStopped) {
    write()
    Thread.sleep(LookEveryMs)
  }

  /** Spark waits for its listeners when it stops. */
  override def onApplicationEnd(event: SparkListenerApplicationEnd): Unit = write()

  private def write(): Unit = synchronized {
    val hasStopped = context.isStopped
    val changed = summaries.take(hasStopped).headOption.map(_._2)
    summary = changed.orElse(summary)
    // The driver removes the file when the job has ended.
    if ((changed.isDefined || hasStopped) && file.exists) {
      val fields = Map[String, Any]("summary" -> summary, "has_stopped" -> hasStopped)
      Try(new ObjectMapper().writeValue(file, Channel.toJava(fields)))
    }
  }
}
