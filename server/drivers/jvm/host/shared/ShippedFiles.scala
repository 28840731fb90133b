package doyen.host

import java.io.{File, IOException}
import java.net.URI
import java.nio.file.{Files, Path, Paths}

import scala.collection.mutable

import org.apache.commons.io.FileUtils
import org.apache.spark.SparkContext
import org.apache.spark.sql.doyen.{Internals, RunInternals, RunScope}

/**
 * Ships the files and archives of a context's applications, and keeps their `FileLayout`. Equal
 * content is shipped once, and stays while a run has it or it is the latest of its name.
 *
 * It also stays while a global view that such a run has made exists.
 *
 * @param work
 *   the context's working folder
 */
private[doyen] final class ShippedFiles(context: SparkContext, work: Path) {
  import ShippedFiles._

  val scratch: Path = RunInternals.temporaryFolder(context, "shipped").toPath
  private val placeholders = new Placeholders(context)
  private val shipped = mutable.Map.empty[String, Shipped]
  private var count = 0L

  /** Runs that have ended, each with whether a view may still read its files. */
  private val ended = mutable.Map.empty[String, () => Boolean]

  /** A placed JVM has another working folder than the context. */
  private val workingFolders = Set(work, Paths.get("").toAbsolutePath)

  /** Gives a run its root directory, with the files of the context's settings. */
  def open(run: String): Unit = update { layout =>
    val names = ContextFiles.names(context.getConf)
    val fetched = names.filter(name => Files.exists(FileLayout.root.resolve(name)))
    layout.copy(runs = layout.runs.updated(run, fetched.zip(fetched).toMap))
  }

  /** Adds a file or folder to a run under these names. Returns the name that Spark ships. */
  def add(run: String, source: File, fileName: String, names: Seq[String], kind: Kind): String =
    synchronized {
      val target = RunScope.outside(ship(source, fileName, kind))
      val links = names.map(_ -> target)
      update(layout => layout.copy(runs = layout.runs.updated(run, layout.runs(run) ++ links)))
      target
    }

  /** Lets all code of the context find it by its name. False if other content has that name. */
  def publish(name: String, target: String): Boolean = synchronized {
    // Executors would fail to fetch a file of the context or of a job over other content.
    val isSparks = Internals.addedFiles(context).exists(Internals.fileName(_) == name)
    if (!isSparks) update(layout => layout.copy(latest = layout.latest.updated(name, target)))
    val file = FileLayout.root.resolve(target)
    val links = workingFolders.filter(Files.isWritable(_)).map(_.resolve(name))
    for (link <- links if !isSparks && (!Files.exists(link) || isLink(link))) {
      Folders.link(link, file)
    }
    (links + FileLayout.root.resolve(name)).forall { link =>
      Files.exists(link) && (Files.isSameFile(link, file) || hasSameBytes(link.toFile, file.toFile))
    }
  }

  def close(run: String, isNeeded: () => Boolean): Unit = update { layout =>
    ended(run) = isNeeded
    val unneeded = ended.keys.filterNot(ended(_)()).toList
    ended --= unneeded
    layout.copy(runs = layout.runs -- unneeded)
  }

  private def update(change: FileLayout => FileLayout): Unit = synchronized(RunScope.outside {
    val layout = change(FileLayout.current).copy(version = FileLayout.current.version + 1)
    val unused = (shipped.keySet.toSet -- layout.targets).flatMap(shipped.remove(_)).map(_.source)
    RunInternals.forget(context, unused.map(_.getName))
    FileLayout.install(layout)
    if (unused.nonEmpty) placeholders.replace(unused)
  })

  private def ship(source: File, fileName: String, kind: Kind): String =
    if (source.isDirectory) {
      val archive = Files.createTempFile(scratch, "folder", ".tgz").toFile
      try ship(pack(source, archive), s"$fileName.tgz", Archive)
      finally Files.delete(archive.toPath)
    } else {
      val known = shipped.collectFirst {
        case (target, Shipped(copy, `fileName`, `kind`, state))
            if hasSameBytes(source, copy) && stateOf(target) == state =>
          target
      }
      known.getOrElse {
        count += 1
        val target = s"${FileLayout.FilePrefix}$count-$fileName"
        val copy = Files.copy(source.toPath, scratch.resolve(target)).toFile
        val uri = new URI("file", null, copy.getPath, null).toString
        try if (kind == Archive) context.addArchive(uri) else context.addFile(uri)
        catch {
          case error: Throwable =>
            // Every later task would fail on it.
            RunInternals.forget(context, Set(target))
            throw error
        }
        // A local executor has the driver's folder, and would unpack an archive over itself.
        if (context.isLocal) RunInternals.forget(context, Set(target))
        shipped(target) = Shipped(copy, fileName, kind, stateOf(target))
        target
      }
    }

  private def stateOf(target: String): AnyRef = LeftFiles.fingerprint(FileLayout.root.resolve(target))

  private def pack(folder: File, archive: File): File = {
    val tar = new ProcessBuilder("tar", "-czhf", archive.getPath, ".").directory(folder)
    if (tar.inheritIO().start().waitFor() != 0) {
      throw new IOException(s"tar cannot pack the folder $folder: see the context's log")
    }
    archive
  }
}

private[doyen] object ShippedFiles {
  sealed trait Kind
  case object Plain extends Kind
  case object Archive extends Kind

  /** @param state that of the fetched copy when it was new; a run may change that copy */
  private final case class Shipped(source: File, fileName: String, kind: Kind, state: AnyRef)

  /** Whether it is a link to a file that an application has shipped. */
  def isLink(path: Path): Boolean =
    Folders.targetOf(path).exists(target => s"${target.getFileName}".startsWith(FileLayout.FilePrefix))

  def hasSameBytes(one: File, other: File): Boolean =
    one.isFile && other.isFile && FileUtils.contentEquals(one, other)
}
