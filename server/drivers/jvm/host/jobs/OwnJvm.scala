package doyen.host

import java.io.File
import java.nio.file.{Files, Path, Paths}
import java.util.TimeZone

import org.apache.spark.sql.doyen.{SessionInternals, SubmitInternals}

/** Prepares a JVM that belongs to one application, before that starts. */
private[doyen] object OwnJvm {
  private val Environment = "java.lang.ProcessEnvironment"

  /**
   * Adds to `System.getenv`, and to what later child processes inherit. Variables that the cluster
   * manager gave this JVM would show in its UI, and reach Doyen's sidecar.
   */
  def addVariables(variables: Map[String, String]): Unit = {
    def wrap(kind: String, text: String): AnyRef = {
      val valueOf = Class.forName(Environment + "$" + kind).getMethod("valueOf", classOf[String])
      valueOf.setAccessible(true)
      valueOf.invoke(null, text)
    }
    for ((name, value) <- variables) environment.put(wrap("Variable", name), wrap("Value", value))
    // The JVM has read this one at its start.
    variables.get("TZ").foreach(zone => TimeZone.setDefault(TimeZone.getTimeZone(zone)))
  }

  /** Adds variables for the duration of `work`. */
  def withVariables(variables: Map[String, String])(work: => Unit): Unit = {
    val before = new java.util.HashMap[AnyRef, AnyRef](environment)
    addVariables(variables)
    try work
    finally {
      environment.clear()
      environment.putAll(before)
    }
  }

  private def environment =
    field[java.util.Map[AnyRef, AnyRef]](Class.forName(Environment), "theEnvironment", null)

  /**
   * Unpacks each archive that has an alias, and links it into the working folder under that name.
   *
   * @param fetch
   *   gives the file of a URI without its alias, if this host has or can get it
   * @return
   *   what the application writes into them
   */
  def unpack(archives: Seq[String], fetch: String => Option[File]): List[LeftFiles] =
    for {
      entry <- archives.toList
      alias <- Option(SessionInternals.uriOf(entry).getFragment).toList
      // YARN and Kubernetes unpack those of the context's settings themselves.
      link <- List(Paths.get(new File(alias).getName)) if !Files.exists(link)
      archive <- fetch(entry.takeWhile(_ != '#'))
    } yield {
      val content = SubmitInternals.unpacked(archive).toPath
      // An earlier attempt's link leads nowhere.
      Files.deleteIfExists(link)
      Files.createSymbolicLink(link, content)
      LeftFiles.inArchive(content, link.toString, "when the run ends")
    }

  /** What the application writes into the driver's working folder, which has its uploads. */
  def leftIn(work: Path, fate: String): List[LeftFiles] = {
    // The driver has linked each upload to its own copy.
    val (uploads, others) = Folders.entries(work).partition { file =>
      Files.isRegularFile(file) && Files.getAttribute(file, "unix:nlink").asInstanceOf[Int] > 1
    }
    def names(files: List[Path]) = files.map(_.getFileName.toString).toSet
    List(
      LeftFiles.added(work, fate),
      LeftFiles.written(work, fate)(names(others)),
      LeftFiles.written(work, "An uploaded file is deleted when the run ends")(names(uploads)))
  }

  /** A private field. Spark's own options open `java.lang`. */
  def field[T](owner: Class[_], name: String, of: AnyRef): T = {
    val found = owner.getDeclaredField(name)
    found.setAccessible(true)
    found.get(of).asInstanceOf[T]
  }
}
