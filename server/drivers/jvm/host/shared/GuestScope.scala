package doyen.host

import java.io.File
import java.nio.file.{Files, Path}

import scala.collection.concurrent.TrieMap

import org.apache.spark.SparkException
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.{Internals, RunInternals, RunScope, SessionInternals}

/**
 * The session, settings and files of an application, from one start of Spark until its `stop()`.
 *
 * @param name
 *   that of its root directory in the `FileLayout`
 */
private[doyen] final class GuestScope(shared: Shared, guest: Guest, val name: String)
    extends RunScope(shared.context, guest.job.id) {
  import ShippedFiles.{Archive, Kind, Plain}

  /** The name under which Spark ships each of its files. */
  val targets: TrieMap[String, String] = TrieMap.empty

  private val listed = TrieMap.empty[String, Kind]

  /** A copy of the context's session. */
  val session: SparkSession = RunScope.outside(shared.caches.freshSession())

  /** What a class gets from `getDefaultSession`. */
  @volatile var defaultSession = Option.empty[SparkSession]

  private val viewsBefore = RunInternals.globalViews(session)

  shared.files.open(name)
  guest.watch(LeftFiles.added(root, "That folder is SparkFiles' root, and is deleted after the run"))
  // A cached local file system would resolve relative paths in the context's working folder.
  if (guest.folder.isDefined) hadoop.setBoolean("fs.file.impl.disable.cache", true)

  def root: Path = FileLayout.rootOf(name)

  def differs(how: String): Unit = guest.differs(how)

  def record(how: String): Unit = guest.record(how)

  def variables: Map[String, String] = guest.variables

  def stop(): Unit = guest.stopContext()

  /** As the settings with which a `SparkContext` is made. */
  def setInContext(settings: Map[String, String]): Unit = {
    for ((key, value) <- settings) {
      conf.set(key, value)
      if (key.startsWith(RunSettings.HadoopPrefix)) {
        hadoop.set(key.stripPrefix(RunSettings.HadoopPrefix), value)
      }
    }
    setInSessions(settings)
  }

  /** As the options with which a session is made: its `newSession()` has them too. */
  def setInSessions(settings: Map[String, String]): Unit = {
    for ((key, value) <- settings) session.sessionState.conf.setConfString(key, value)
    RunInternals.addInitialOptions(session, settings)
  }

  /** One of `--files` or `--archives`. */
  def addSubmitted(file: Message, kind: Kind): Unit = {
    val alias = file.optional("alias")
    file.optional("path") match {
      case Some(path) => add(new File(path), file.text("name"), alias, kind)
      case None =>
        for (uri <- RunInternals.matching(file.text("uri"), hadoop)) {
          fetch(uri, alias, kind, recursive = false)
        }
    }
  }

  /** Other runs must not import it, so it is not published. */
  def addModule(file: Message): Unit = {
    val fileName = file.text("name")
    val target = shared.files.add(name, new File(file.text("path")), fileName, List(fileName), Plain)
    targets(fileName) = target
    listed(fileName) = Plain
  }

  def addFile(path: String, recursive: Boolean): Unit = addPath(path, Plain, recursive)

  def addArchive(path: String): Unit = addPath(path, Archive, recursive = false)

  def files: Seq[String] = uris(Plain)

  def archives: Seq[String] = uris(Archive)

  override def close(): Unit = {
    val made = RunInternals.globalViews(session).filterNot(view => viewsBefore.exists(_ eq view))
    // Its working folder and its next start still use these files.
    guest.keepFiles(name, GuestScope.anyExists(shared.session, made))
    if (shared.context.isLocal && made.isEmpty) Internals.stopIdlePythonDaemons(0, name)
    super.close()
  }

  private def uris(kind: Kind) =
    listed.toList.collect { case (file, `kind`) => s"file:${root.resolve(file)}" }

  private def addPath(path: String, kind: Kind, recursive: Boolean): Unit = {
    val isRelative = !path.matches("(?s)/.*|[A-Za-z][\\w+.-]*:.*")
    val resolved = guest.folder.filter(_ => isRelative).fold(path)(folder => s"$folder/$path")
    val uri = SessionInternals.uriOf(resolved)
    val alias = Option(uri.getFragment).filter(_ => kind == Archive)
    fetch(uri.toString.takeWhile(_ != '#'), alias, kind, recursive)
  }

  /** What a URI names may have changed since the last run, so each run fetches it. */
  private def fetch(uri: String, alias: Option[String], kind: Kind, recursive: Boolean): Unit =
    if (uri.startsWith("local:")) guest.job.report(s"$uri is not shipped: every host has it")
    else {
      val folder = Files.createTempDirectory(shared.files.scratch, "fetched")
      try {
        val file = RunInternals.fetch(uri, folder.toFile, conf, hadoop)
        if (file.isDirectory && kind == Plain && !recursive) {
          throw new SparkException(s"Added file $uri is a directory and recursive is not turned on.")
        }
        add(file, file.getName, alias, kind)
      } finally Folders.delete(folder)
    }

  private def add(source: File, fileName: String, alias: Option[String], kind: Kind): Unit = {
    val seen = alias.getOrElse(fileName)
    require(!seen.contains("/") && !seen.matches("\\.{0,2}"), s"'$seen' is not the name of a file")
    if (listed.contains(seen)) {
      // As in Spark, the first content stays.
      val isSame = ShippedFiles.hasSameBytes(source, root.resolve(seen).toFile)
      if (!isSame) guest.job.report(s"$seen was added already, and keeps its content")
    } else {
      // Spark knows a file by its own name, and YARN by its alias.
      val names = if (kind == Archive) List(seen) else List(seen, fileName).distinct
      val target = shared.files.add(name, source, fileName, names.filterNot(listed.contains), kind)
      listed(seen) = kind
      targets(seen) = target
      watch(seen, FileLayout.root.resolve(target))
      publish(seen, target)
    }
  }

  private def watch(file: String, fetched: Path): Unit = {
    val when = "when another of that name replaces it, or the context ends"
    guest.watch(
      if (Folders.isFolder(fetched)) LeftFiles.inArchive(fetched, file, when)
      else LeftFiles.written(fetched.getParent, s"That is the shipped file $file, which is deleted $when") {
        _ == fetched.getFileName.toString
      })
  }

  /** A class shares the JVM's working folder, so it keeps its names there while it runs. */
  private def publish(file: String, target: String): Unit = {
    val isHeld = Guests.all.exists { other =>
      (other ne guest) && other.folder.isEmpty && other.scope.targets.get(file).exists(_ != target)
    }
    if ((isHeld || !shared.files.publish(file, target)) && guest.folder.isEmpty) {
      differs(
        s"another job's file is named $file in the JVM's working folder, and Spark or a library " +
          s"may read that one by a relative path: use SparkFiles.get, or ${RunScope.Remedy}")
    }
  }
}

private object GuestScope {

  /** The function outlives the run, so it must hold nothing else of it. */
  private def anyExists(session: SparkSession, views: Seq[AnyRef]): () => Boolean =
    () => RunInternals.globalViews(session).exists(view => views.exists(_ eq view))
}
