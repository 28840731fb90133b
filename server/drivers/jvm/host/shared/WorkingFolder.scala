package doyen.host

import java.nio.charset.StandardCharsets.UTF_8
import java.nio.file.{Files, LinkOption, NoSuchFileException, Path}

import scala.collection.JavaConverters._
import scala.collection.mutable

import org.apache.spark.sql.doyen.RunScope

/**
 * The working folder of one script. What the script makes there is its own while it runs, and moves
 * to the context's working folder at its end. It starts with what lies there: with a hard link to
 * each file, and a symbolic link to each folder. Python calls it through its gateway.
 *
 * So the script can read an earlier job's file and append to it. `os.listdir` and `glob` leave that
 * file out, while Spark's globs and child processes see it. Others see a file that the script
 * creates or overwrites only after its end. Of two runs that do so at once the later wins, and its
 * log says where the other file is kept. The folders of a stream are shared from its start, and a
 * view or table on such a sink needs its columns declared.
 *
 * @param shared
 *   the context's working folder
 */
final class WorkingFolder private[host] (shared: Path, job: String) {
  import WorkingFolder._

  private[host] val path: Path = shared.resolve(Runs).resolve(job)

  /** The inode of each entry of the shared folder that the script has got. */
  private val borrowed = mutable.Map.empty[String, String]

  /** Has `borrowed`, for the next JVM if this one dies. */
  private val journal = path.resolveSibling(s"$job.borrowed")

  /** The borrowed files whose names are in the script's text, with when they were last changed. */
  private val mentioned = mutable.Map.empty[String, Long]

  /** Those of them that another script has mentioned while this one ran. */
  private val contested = mutable.Set.empty[String]

  /** The folders that it has taken, and that another script has wanted too. */
  private val entered = mutable.Set.empty[String]

  override def toString: String = path.toString

  /** @param files the script's own, by their names */
  private[host] def open(files: Map[String, Path]): Unit = WorkingFolder.synchronized {
    // An earlier attempt has left this link.
    if (Files.isSymbolicLink(path)) Files.delete(path)
    Files.createDirectories(path)
    for ((name, file) <- files) Folders.link(path.resolve(name), file)
    for (name <- entries(shared) if !ShippedFiles.isLink(shared.resolve(name))) link(name)
    save()
  }

  /** Gives the script the shared folder's entry of this name, unless it has or has had one. */
  def borrow(name: String): Unit = WorkingFolder.synchronized {
    link(name)
    save()
  }

  def mention(name: String): Unit = WorkingFolder.synchronized {
    val file = path.resolve(name).toFile
    if (borrowed.contains(name) && file.isFile) {
      mentioned(name) = file.lastModified
      val users = Guests.all.flatMap(_.folder).filter(_.mentioned.contains(name))
      if (users.size > 1) users.foreach(_.contested += name)
    }
  }

  /** What two scripts have used at once, while one of them changed it. */
  private[host] def changedForBoth: List[String] = WorkingFolder.synchronized {
    entered.toList.sorted ++ contested.toList.sorted.filter { name =>
      val own = path.resolve(name)
      identity(own) == borrowed.get(name) && own.toFile.lastModified != mentioned(name)
    }
  }

  private def link(name: String): Unit = {
    val (own, source) = (path.resolve(name), shared.resolve(name))
    for (key <- identity(source) if !Folders.exists(own) && !borrowed.contains(name)) {
      try {
        if (Files.isRegularFile(source, LinkOption.NOFOLLOW_LINKS)) Files.createLink(own, source)
        else Files.createSymbolicLink(own, source)
        borrowed(name) = key
      } catch { case _: NoSuchFileException => () /* A job has just deleted it. */ }
    }
  }

  /**
   * Swaps a shared folder with the script's link to it, so that the script can delete or move the
   * folder itself. Others still reach it. False if another script has taken it.
   */
  def take(name: String): Boolean = WorkingFolder.synchronized {
    val (own, source) = (path.resolve(name), shared.resolve(name))
    if (Folders.targetOf(own).contains(source) && Folders.isFolder(source)) {
      Files.delete(own)
      Folders.move(source, own)
      Files.createSymbolicLink(source, own)
      borrowed -= name
      save()
    }
    val isLink = Folders.targetOf(own).contains(source)
    val holders = Guests.all.flatMap(_.folder).filter(isLink && _.isTaken(name))
    holders.foreach(_.entered += name)
    holders.isEmpty
  }

  /** Makes the name lead to one folder in both places. False if it does not. */
  private[host] def share(name: String, creates: Boolean): Boolean = WorkingFolder.synchronized {
    val (own, target) = (path.resolve(name), shared.resolve(name))
    borrow(name)
    if (creates && !Folders.exists(own)) Files.createDirectory(own)
    if (Folders.isFolder(own) && !Folders.exists(target)) Files.createSymbolicLink(target, own)
    identity(own).exists(identity(target).contains)
  }

  /** The entries that `close` will set aside, unless the script has simply overwritten them. */
  private[host] def conflicts: List[String] = WorkingFolder.synchronized {
    changed.filter { name =>
      val target = shared.resolve(name)
      val isAsBorrowed = identity(target) == borrowed.get(name)
      val isSurprising =
        if (Folders.exists(path.resolve(name))) !isAsBorrowed
        else isAsBorrowed && Files.isDirectory(target) && movedLink(name).isEmpty
      Files.exists(target) && isSurprising && !isTaken(name) && !ShippedFiles.isLink(target)
    }
  }

  /** What the script has made or changed, under the names that `close` gives it. */
  private[host] def leftFiles(fate: String): LeftFiles =
    LeftFiles.among(path, fate, shownAs = shared) {
      WorkingFolder.synchronized(changed).filterNot(LeftFiles.OfTables)
    }

  /** What is written in place, through its links. Another job may be the writer. */
  private[host] def rewrittenFiles(fate: String, except: Set[String]): LeftFiles =
    LeftFiles.rewritten(shared, fate) {
      WorkingFolder.synchronized(borrowed.keys.toList.diff(changed)).filterNot(except)
    }

  /** Where a displaced entry lies, until the next of its name is displaced. */
  private[host] def aside: Path = shared.resolve(Displaced)

  private[host] def close(): Unit = WorkingFolder.synchronized {
    for (name <- changed if Folders.isFolder(shared.resolve(name)); moved <- movedLink(name)) {
      Files.delete(moved)
      Folders.move(shared.resolve(name), moved)
    }
    for (name <- changed) {
      val (own, target) = (path.resolve(name), shared.resolve(name))
      val isAsBorrowed = identity(target) == borrowed.get(name)
      if (isTaken(name)) Files.delete(target)
      else if (Folders.exists(target) && (Folders.exists(own) || isAsBorrowed)) {
        if (isAsBorrowed && !Folders.isFolder(target)) Files.delete(target)
        else {
          Folders.delete(Files.createDirectories(aside).resolve(name))
          Folders.move(target, aside.resolve(name))
        }
      }
      if (Folders.exists(own)) Folders.move(own, target)
    }
    // Half of a folder would look as if the script had deleted the rest.
    val rest = path.resolveSibling(".doyen-deleted")
    Folders.delete(rest)
    Folders.move(path, rest)
    Seq(rest, journal).foreach(Folders.delete)
    // Views, tables and the logs of streams hold absolute paths into it.
    if (entries(shared).nonEmpty) Files.createSymbolicLink(path, shared)
  }

  /** The names that the script has made, replaced, taken or deleted. */
  private def changed: List[String] =
    (entries(path) ++ borrowed.keys).distinct.filter { name =>
      val own = path.resolve(name)
      val isLent = ShippedFiles.isLink(own) || Folders.targetOf(own).exists { target =>
        target == shared.resolve(name) || target.startsWith(path.getParent) && !target.startsWith(path)
      }
      val known = borrowed.get(name).orElse(identity(shared.resolve(name)))
      isTaken(name) || !isLent && (Files.isSymbolicLink(own) || identity(own) != known)
    }

  /** Where Hadoop or native code has moved the link to a shared folder, meaning the folder. */
  private def movedLink(name: String): Option[Path] = {
    val paths = Files.walk(path)
    try paths.iterator.asScala.find(Folders.targetOf(_).contains(shared.resolve(name)))
    finally paths.close()
  }

  private def save(): Unit = {
    val text = borrowed.map { case (name, inode) => s"$name/$inode/" }.mkString
    Folders.move(Files.write(path.resolveSibling(".doyen-partial"), text.getBytes(UTF_8)), journal)
  }

  private def load(): Unit = {
    val parts = new String(Files.readAllBytes(journal), UTF_8).split('/')
    borrowed ++= parts.grouped(2).collect { case Array(name, inode) => name -> inode }
  }

  private def isTaken(name: String) =
    Folders.targetOf(shared.resolve(name)).contains(path.resolve(name))
}

private[doyen] object WorkingFolder {
  private val Runs = RunScope.FoldersName
  private val Displaced = ".doyen-displaced"

  /** Python, Hive and Spark make these for themselves. */
  private val Ignored = Set("__pycache__", "derby.log", "metastore_db")

  /** Ends the folders that a dead JVM has left, and removes its links to shipped files. */
  def recover(shared: Path): Unit = {
    val runs = shared.resolve(Runs)
    if (Folders.isFolder(runs)) {
      for (job <- Folders.names(runs).sorted if Folders.isFolder(runs.resolve(job))) {
        val folder = new WorkingFolder(shared, job)
        // Without a journal, its script has not begun.
        if (Files.notExists(folder.journal)) Folders.delete(folder.path)
        else {
          folder.load()
          folder.close()
        }
      }
    }
    entries(shared).map(shared.resolve).filter(ShippedFiles.isLink).foreach(Files.delete)
  }

  private def entries(folder: Path): List[String] =
    Folders.names(folder).filterNot(name => Ignored(name) || name.startsWith(".doyen-"))

  private def identity(path: Path): Option[String] =
    if (!Files.exists(path)) None
    else try Some(Files.getAttribute(path, "unix:ino").toString)
    catch { case _: NoSuchFileException => None }
}
