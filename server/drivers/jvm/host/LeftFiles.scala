package doyen.host

import java.nio.file.{Files, LinkOption, NoSuchFileException, Path, Paths}
import java.nio.file.attribute.FileTime

import scala.util.Try
import scala.util.control.NonFatal

import org.apache.spark.sql.doyen.TableCheck

/**
 * What a user's code has written into a folder that is deleted later. Under `spark-submit` that
 * would lie in its user's folder.
 *
 * @param fate
 *   says when the folder is deleted
 * @param find
 *   gives the paths within the folder
 */
private[doyen] final class LeftFiles private (folder: Path, fate: String, find: () => List[String]) {
  private val ShownMax = 10

  /** @param subject begins the sentence, which goes on with the files */
  def report(warn: String => Unit, subject: String = "the application left"): Unit =
    try {
      val (shown, more) = find().sorted.splitAt(ShownMax)
      if (shown.nonEmpty) {
        val rest = if (more.isEmpty) "" else s" and ${more.size} more"
        val host = Try(Files.readAllLines(Paths.get("/proc/sys/kernel/hostname")).get(0))
        warn(
          s"$subject ${shown.mkString(", ")}$rest in $folder on " +
            s"${host.getOrElse("its driver's host")}. $fate: to keep output, write it to an " +
            "absolute path or a URI")
      }
    } catch { case NonFatal(error) => warn(s"cannot look for output in $folder ($error). $fate") }
}

private[doyen] object LeftFiles {
  val WithHistory = "That folder is deleted after spark.jobserver.dao-cleanup-after, by default 72 hours"
  val WithCluster = "The cluster manager deletes that folder, at once or after its own time"

  /** In a context's working folder. `TableCheck` warns of what goes there. */
  val OfTables: Set[String] = Set("spark-warehouse", TableCheck.DroppedTables)

  /** Python, Hive, Hadoop, Spark 4 (in `artifacts`) and Doyen make these for themselves. */
  private val Ignored =
    """__pycache__|derby\.log|metastore_db|\..*\.crc|spark-\p{XDigit}{8}(-\p{XDigit}+){4}|\.doyen-.*""".r

  def workingFolder: Path = Paths.get("").toAbsolutePath

  /** These entries of the folder, if they have a file. */
  def among(folder: Path, fate: String, shownAs: Path)(names: => List[String]): LeftFiles =
    new LeftFiles(shownAs, fate, () => names.filter(name => hasFile(folder.resolve(name))))

  /** The entries that the folder gets from now on. */
  def added(folder: Path, fate: String, except: Set[String] = Set.empty): LeftFiles = {
    def names = entries(folder).map(nameOf)
    val before = Try(names.toSet ++ except)
    among(folder, fate, folder)(names.filterNot(before.get))
  }

  /** The files that are written after `since`, at any depth of the entries that are watched. */
  def written(folder: Path, fate: String, since: Long = System.currentTimeMillis)(
      isWatched: String => Boolean): LeftFiles = {
    def isLater(path: Path, time: String) =
      Files.getAttribute(path, time, LinkOption.NOFOLLOW_LINKS).asInstanceOf[FileTime].toMillis > since
    // An archive may date its files in the future, and a copy or a move may keep an old date.
    def below(path: Path, parentIsNew: Boolean): List[Path] = unlessGone(List.empty[Path]) {
      if (Folders.isFolder(path)) {
        val isNew = isLater(path, "lastModifiedTime")
        entries(path).flatMap(below(_, isNew))
      } else {
        val isWritten = isLater(path, "unix:ctime") && (parentIsNew || isLater(path, "lastModifiedTime"))
        if (isWritten && isFile(path)) List(path) else Nil
      }
    }
    def all = entries(folder).filter(path => isWatched(nameOf(path))).flatMap(below(_, false))
    new LeftFiles(folder, fate, () => all.map(folder.relativize(_).toString))
  }

  /** For the folder of an unpacked archive. */
  def inArchive(folder: Path, name: String, fate: String): LeftFiles =
    written(folder, s"That folder is the archive $name, and is deleted $fate")(_ => true)

  private def entries(folder: Path): List[Path] =
    unlessGone(List.empty[Path])(Folders.entries(folder)).filterNot { path =>
      Ignored.pattern.matcher(nameOf(path)).matches
    }

  private def nameOf(path: Path) = path.getFileName.toString

  private def isFile(path: Path) = Files.isRegularFile(path, LinkOption.NOFOLLOW_LINKS)

  /** True also of what cannot be searched, or named in the JVM's locale, since it may hold output. */
  private def hasFile(path: => Path): Boolean =
    Try(isFile(path) || Folders.isFolder(path) && entries(path).exists(hasFile(_))).getOrElse(true)

  private def unlessGone[T](otherwise: T)(read: => T): T =
    try read
    catch { case _: NoSuchFileException => otherwise }
}
