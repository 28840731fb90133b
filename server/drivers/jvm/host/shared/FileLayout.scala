package doyen.host

import java.nio.file.{Files, Path, Paths}

import com.fasterxml.jackson.databind.ObjectMapper
import org.apache.spark.{SparkFiles, TaskContext}
import org.apache.spark.sql.doyen.SharedSparkContext

/**
 * The links in Spark's folder of files, on the driver and on each executor. Spark has one such
 * folder for a context, so it ships the files of applications under numbered names.
 *
 * {{{
 * doyen-file-7-app.conf                               as Spark has fetched it
 * doyen-runs/RUN/app.conf -> doyen-file-7-app.conf    the root directory of one run
 * app.conf -> doyen-file-7-app.conf                   the latest of that name, for all other code
 * }}}
 *
 * @param runs
 *   for each run, the fetched file behind each of its names
 */
private[doyen] final case class FileLayout(
    version: Long,
    latest: Map[String, String],
    runs: Map[String, Map[String, String]]) {
  import FileLayout._

  def targets: Set[String] = latest.values.toSet ++ runs.values.flatMap(_.values)

  lazy val encoded: String = {
    val listed = runs.toList.map { case (run, files) => Map("run" -> run, "files" -> files) }
    val fields = Map[String, Any]("latest" -> latest, "runs" -> listed)
    s"$version ${Json.writeValueAsString(Channel.toJava(fields))}"
  }

  private def replace(old: FileLayout): Unit = {
    for ((run, files) <- runs if !old.runs.get(run).contains(files)) {
      val folder = Files.createDirectories(rootOf(run))
      for ((name, target) <- files) Folders.link(folder.resolve(name), root.resolve(target))
    }
    for ((name, target) <- latest if !old.latest.get(name).contains(target)) {
      val link = root.resolve(name)
      val isSparks = Folders.exists(link) && !Files.isSymbolicLink(link)
      if (!isSparks) Folders.link(link, root.resolve(target))
    }
    (old.runs.keySet -- runs.keySet).map(rootOf).foreach(Folders.delete)
    for (name <- old.targets -- targets if name.startsWith(FilePrefix)) {
      Folders.delete(root.resolve(name))
    }
  }
}

private[doyen] object FileLayout {

  /** The Spark local property that takes the layout to executors. */
  val Property = "doyen.files"

  val FilePrefix: String = SharedSparkContext.ShippedPrefix

  private lazy val Json = new ObjectMapper

  @volatile private var installed = FileLayout(0, Map.empty, Map.empty)

  def current: FileLayout = installed

  def root: Path = Paths.get(SparkFiles.getRootDirectory()).toAbsolutePath.normalize

  def rootOf(run: String): Path = root.resolve("doyen-runs").resolve(run)

  /** The root directory of the newest run of this job. A run is named `JOB.NUMBER`. */
  def rootOfJob(job: String): Option[Path] = {
    val runs = installed.runs.keys.filter(_.startsWith(s"$job.")).toList
    runs.sortBy(run => (run.length, run)).lastOption.map(rootOf)
  }

  def install(layout: FileLayout): Unit = synchronized {
    if (layout.version > installed.version) {
      layout.replace(installed)
      installed = layout
    }
  }

  /** Spark has fetched the task's files by now. */
  def installFor(task: TaskContext): Unit = for (text <- Option(task.getLocalProperty(Property))) {
    val (version, json) = text.span(_ != ' ')
    if (version.toLong > installed.version) {
      val fields = new Message(Json.readTree(json))
      val runs = fields.messages("runs").map(run => run.text("run") -> run.map("files"))
      install(FileLayout(version.toLong, fields.map("latest"), runs.toMap))
    }
  }
}
