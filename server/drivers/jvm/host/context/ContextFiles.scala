package doyen.host

import java.io.{File, IOException}
import java.net.{URI, URLClassLoader}
import java.nio.file.{Files, Paths}

import scala.util.Try

import org.apache.spark.{SparkConf, SparkFiles}
import org.apache.spark.sql.doyen.SessionInternals

/** Puts the files that a context's settings name where its code looks for them. */
private[doyen] object ContextFiles {
  private val Archives = "spark.archives"
  private val Settings = Seq("spark.files", "spark.submit.pyFiles", Archives)

  /**
   * The jars of `spark.jars.packages` that have Python code. `spark-submit` puts them on the path
   * only of an application that is written in Python. It keeps each as `jars/GROUP_NAME-VERSION.jar`.
   */
  def pythonPackages(conf: SparkConf, loader: URLClassLoader): Seq[String] =
    if (SparkSettings.list(conf, "spark.jars.packages").isEmpty) Nil
    else for {
      url <- loader.getURLs.toList if url.toString.matches("""file:.*/jars/[^/]+_[^/]+\.jar""")
      jar <- Try(new Jar(new File(url.toURI), url.getFile)).toOption
      if jar.resources.keys.exists(_.endsWith(".py"))
    } yield jar.file.getPath

  /** Spark takes the alias of a path with a space for a part of the file's name. */
  def entryOf(path: String): String = path.split('#') match {
    case Array(file, alias) => new URI("file", null, file, alias).toString
    case _ => path
  }

  /** The names of the context's own files in Spark's folder. */
  def names(conf: SparkConf): Seq[String] =
    for {
      setting <- Settings
      uri <- SparkSettings.list(conf, setting).map(SessionInternals.uriOf)
      path <- uri.getPath :: Option(uri.getFragment).toList
    } yield new File(path).getName

  /** What is written from now on into the context's unpacked archives. */
  def leftInArchives(conf: SparkConf): List[LeftFiles] = {
    val names = SparkSettings.list(conf, Archives).toList.map(SessionInternals.uriOf).map { uri =>
      new File(Option(uri.getFragment).getOrElse(uri.getPath)).getName
    }
    val fate = "That folder has the context's archives, and is deleted when the context ends"
    if (names.isEmpty) Nil else List(LeftFiles.rewritten(FileLayout.root, fate)(names))
  }

  /**
   * Links files and unpacked archives into the working folders of Python and of this JVM, whose
   * tasks under a `local` master start there. Spark does that only for executors.
   */
  def link(conf: SparkConf, pythonFolder: String, warn: String => Unit): Unit =
    for {
      setting <- Settings
      entry <- SparkSettings.list(conf, setting)
      folder <- Seq(".", pythonFolder)
    } {
      val uri = SessionInternals.uriOf(entry)
      val file = new File(uri.getPath).getName
      val name = Option(uri.getFragment).fold(file)(new File(_).getName)
      val fetched = Paths.get(SparkFiles.get(if (setting == Archives) name else file))
      val link = Paths.get(folder, name)
      try {
        if (Files.exists(fetched) && !Files.exists(link)) {
          // An earlier attempt's link leads nowhere.
          Files.deleteIfExists(link)
          Files.createSymbolicLink(link, fetched)
        }
      } catch {
        case error: IOException =>
          warn(s"$name is not in the working folder ($error): find it with SparkFiles.get")
      }
    }
}
