package doyen.host

import java.io.File
import java.nio.file.{Files, Paths}
import java.util.concurrent.CompletableFuture

import scala.collection.mutable
import scala.util.Try

import com.fasterxml.jackson.databind.ObjectMapper
import org.apache.spark.SparkConf
import org.apache.spark.deploy.PythonRunner
import org.apache.spark.sql.doyen.{Internals, SubmitInternals}
import org.apache.spark.util.MutableURLClassLoader

/**
 * In cluster mode: runs one application in the JVM that the cluster manager has placed, before any
 * `SparkContext` exists. The JVM stays until the driver has stored the end, since its container may
 * end with it. So the application's exits are redirected.
 *
 * Unlike under `spark-submit` in client mode, it ends when `main` returns, even if other threads
 * still run. Only the exits in the main jar and `--jars` are redirected; any other makes the job
 * fail without a code. `System.getenv` and a script see the variables of `--env`, but native code
 * does not.
 */
private[doyen] final class PlacedMain(channel: Channel, start: Message) {
  private val SparkStopsWithinMs = 7000L
  private val Killed = Ending(143)

  private val loader = getClass.getClassLoader.asInstanceOf[MutableURLClassLoader]
  private val warnings = mutable.Buffer.empty[String]
  private val conf: SparkConf = SparkSettings.complete(start, loader, warnings += _)

  /** The first of its return, its exit and a kill. */
  private val ending = new CompletableFuture[Ending]
  @volatile private var termination = Option.empty[Termination]
  @volatile private var left = List.empty[LeftFiles]

  /** Until the driver stops the context. Returns the exit code for the cluster manager. */
  def serve(): Int = {
    val none = Map.empty[String, String]
    channel.send(
      "ready",
      "admits_python" -> false,
      "conf" -> none,
      "python_variables" -> none,
      "warnings" -> Nil)
    val commands = Iterator.continually(channel.receive()).takeWhile(_.isDefined).map(_.get)
    for (command <- commands.takeWhile(_.text("command") != "stop")) command.text("command") match {
      case "run" => Jobs.background("application")(run(command))
      case "kill" => ending.complete(Killed)
      case "inspect" =>
        val named = Map[String, Any]("objects" -> Nil, "total" -> 0)
        channel.send("inspected", "progress" -> none, "named" -> named)
      case _ =>
    }
    termination.foreach(_.abort())
    ending.getNow(Killed).code
  }

  private def run(task: Message): Unit = {
    val job = "job" -> task.text("job")
    val output = new RunOutput(task.text("result"))
    EngineLog.run = Some(output)
    for (warning <- task.texts("warnings") ++ warnings) output.warn(warning)
    Redirects.onExit = { code =>
      endByItself(Ending(code))
      while (true) Try(Thread.sleep(Long.MaxValue))
    }
    sys.addShutdownHook {
      val text = "the application's JVM was told to exit, by its cluster manager or by code " +
        "outside the application's jars; its exit code is not known"
      if (!ending.isDone) channel.send("ended", "error" -> Errors.plain("doyen.EngineEnded", text))
    }
    termination = Some(new Termination(task.flag("is_python"), task.number("grace_ms"), output))
    termination.foreach(_.onSignals(() => ()))
    SparkWatch.start(new File(task.text("report")), output)
    channel.send("running", job)
    LeftFiles.addFetched(LeftFiles.workingFolder, task.texts("fetch"))
    // The cluster manager's own logs change in the JVM's working folder.
    left = LeftFiles.added(LeftFiles.workingFolder, LeftFiles.WithCluster) ::
      LeftFiles.written(LeftFiles.workingFolder, LeftFiles.WithCluster)(task.texts("project_names").toSet) ::
      OwnJvm.leftIn(Paths.get(start.text("work")), "That folder is deleted when the run ends")
    Jobs.background("main")(endByItself(outcome(task)))
    val end = ending.get
    if (end eq Killed) termination.foreach(_.stop())
    val stopping = Jobs.background("stop-spark")(SubmitInternals.activeContext.foreach(_.stop()))
    stopping.join(SparkStopsWithinMs)
    left.foreach(_.report(output.warn(_)))
    if (end eq Killed) channel.send("killed", job, "interrupted" -> true)
    else {
      new ObjectMapper().writeValue(new File(task.text("result")), end.toJava)
      channel.send("finished", job)
    }
  }

  /** An application that obeys a signal to this JVM has not finished its work. */
  private def endByItself(end: Ending): Unit =
    if (!termination.exists(_.hasBegun)) ending.complete(end)

  private def outcome(task: Message): Ending =
    try {
      Thread.currentThread.setContextClassLoader(loader)
      Logins.setForApplication(task)
      Console.withOut(System.out)(Console.withErr(System.err)(launch(task)))
      Ending(0)
    } catch {
      case refusal: Refusal => Ending(1, refusal.error)
      case error: Throwable =>
        SubmitInternals.exitCodeOf(error).map(Ending(_)).getOrElse {
          error.printStackTrace()
          Ending(1, Some(Errors.describe(error, !_.startsWith("org.apache.spark."))))
        }
    }

  /** Does for the application's files what `spark-submit` does. */
  private def launch(task: Message): Unit = {
    OwnJvm.addVariables(task.map("env"))
    for (link <- task.texts("links").map(Paths.get(_))) {
      inWorkingFolder(link.getFileName.toString)(Files.createSymbolicLink(link.getFileName, link))
    }
    val (uri, isPython) = (task.text("file"), task.flag("is_python"))
    val file = download(uri).head
    val jars = (if (isPython) Nil else List(file)) ++ task.texts("jars").flatMap(download)
    for (jar <- jars) {
      val copy = File.createTempFile("application-", ".jar")
      copy.deleteOnExit()
      loader.addURL(new Redirection(sharesSpark = false).apply(jar, copy).toURI.toURL)
    }
    append("spark.jars", (if (isPython) Nil else List(uri)) ++ task.texts("jars"))
    append("spark.files", task.texts("files") ++ task.texts("py_files"))
    append("spark.archives", task.texts("archives"))
    for (archive <- sys.props.get("spark.archives").toList.flatMap(_.split(',').toList)) {
      inWorkingFolder(archive.split('#').last) {
        left ++= OwnJvm.unpack(Seq(archive.trim), Internals.download(_, conf).find(_.isFile))
      }
    }
    if (ending.isDone) throw new InterruptedException("the application was killed before its start")
    if (isPython) runScript(task, file)
    else {
      val name = MainMethod.className(task, file)
      ClassCheck.check(jars, name)
      MainMethod.find(name, loader).run(task.texts("args"))
    }
  }

  /** A container's working folder may be read-only. */
  private def inWorkingFolder(name: String)(put: => Unit): Unit =
    for (error <- Try(put).failed; output <- EngineLog.run) {
      output.warn(s"$name is not in the working folder ($error): find it with SparkFiles.get")
    }

  private def runScript(task: Message, script: File): Unit = {
    val packages = task.texts("py_files").flatMap(download).map(_.getPath)
    append("spark.submit.pyFiles", packages)
    if (task.flag("python_is_chosen") || !sys.env.contains("PYSPARK_PYTHON")) {
      sys.props.getOrElseUpdate("spark.pyspark.python", task.text("python"))
    }
    OwnJvm.addVariables(ThrownMain.variables(task))
    // A container of YARN has no Spark installed.
    val pyspark = Option(new File(task.text("pyspark")).listFiles).toList.flatMap(_.toList)
    val path = packages ++ pyspark.map(_.getPath).filter(_.endsWith(".zip"))
    def run(site: String): Unit = PythonRunner.main(
      (script.getPath :: (site :: path).mkString(",") :: task.texts("args")).toArray)
    try EngineLog.run.get.withScriptErrors(run)
    finally ScriptOutput.await()
  }

  private def download(uri: String): Seq[File] = {
    val files = Internals.download(uri, conf).filter(_.isFile)
    if (files.isEmpty) throw Refusal.loading(s"$uri does not exist where the driver runs")
    files
  }

  private def append(key: String, more: Seq[String]): Unit = if (more.nonEmpty) {
    sys.props(key) = (sys.props.get(key).filter(_.nonEmpty).toSeq ++ more).mkString(",")
  }
}
