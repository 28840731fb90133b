package doyen.host

import java.nio.file.{Files, LinkOption, Path, StandardCopyOption}
import java.util.UUID

import scala.collection.JavaConverters._

/** File operations that never follow a symbolic link. */
private[doyen] object Folders {
  def exists(path: Path): Boolean = Files.exists(path, LinkOption.NOFOLLOW_LINKS)

  def isFolder(path: Path): Boolean = Files.isDirectory(path, LinkOption.NOFOLLOW_LINKS)

  def names(folder: Path): List[String] = entries(folder).map(_.getFileName.toString)

  /** Unlike a name, a path also leads to a file that the JVM's locale cannot spell. */
  def entries(folder: Path, countMax: Int = Int.MaxValue): List[Path] = {
    val stream = Files.newDirectoryStream(folder)
    try stream.iterator.asScala.take(countMax).toList
    finally stream.close()
  }

  def targetOf(path: Path): Option[Path] =
    if (Files.isSymbolicLink(path)) Some(Files.readSymbolicLink(path)) else None

  /** Replaces an older link, so that a reader finds one of the two. */
  def link(link: Path, target: Path): Unit = if (!targetOf(link).contains(target)) {
    val partial = link.resolveSibling(s".doyen-link-${UUID.randomUUID}")
    move(Files.createSymbolicLink(partial, target), link)
  }

  def move(from: Path, to: Path): Unit =
    Files.move(from, to, StandardCopyOption.ATOMIC_MOVE)

  def delete(path: Path): Unit = {
    if (isFolder(path)) {
      // An archive may have folders that are read-only.
      path.toFile.setWritable(true)
      names(path).foreach(name => delete(path.resolve(name)))
    }
    Files.deleteIfExists(path)
  }
}
