package doyen.host

import java.io.File
import java.nio.file.{Files, LinkOption, Path, Paths}

import scala.util.Try

/**
 * What an application writes to relative paths after this was made. Under `spark-submit` that would
 * lie in its user's folder.
 *
 * @param fate
 *   says when the working folder is deleted
 */
private[doyen] final class LeftFiles(fate: String) {
  private val ShownMax = 10

  /** Python, Hive and Spark 4 make these for themselves. */
  private val Ignored = Set("__pycache__", "artifacts", "derby.log", "metastore_db")

  private val folder = new File("").getAbsoluteFile
  private val before = names

  def report(warn: String => Unit): Unit = {
    val (shown, more) = (names -- before -- Ignored).toList.sorted.filter(hasFile).splitAt(ShownMax)
    if (shown.nonEmpty) {
      val rest = if (more.isEmpty) "" else s" and ${more.size} more"
      val host = Try(Files.readAllLines(Paths.get("/proc/sys/kernel/hostname")).get(0))
      warn(
        s"the application left ${shown.mkString(", ")}$rest in $folder on " +
          s"${host.getOrElse("its driver's host")}. $fate: to keep output, write it to an " +
          "absolute path or a URI")
    }
  }

  private def names: Set[String] = Option(folder.list()).fold(Set.empty[String])(_.toSet)

  /** True also of a folder that cannot be searched, since it may hold output. */
  private def hasFile(name: String): Boolean = Try {
    val paths = Files.walk(folder.toPath.resolve(name))
    try paths.anyMatch((path: Path) => Files.isRegularFile(path, LinkOption.NOFOLLOW_LINKS))
    finally paths.close()
  }.getOrElse(true)
}
