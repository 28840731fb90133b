package doyen.host

import java.io.File
import java.net.URI
import java.nio.file.{Files, Paths}

import scala.collection.JavaConverters._
import scala.collection.mutable
import scala.util.Try

import com.fasterxml.jackson.databind.ObjectMapper
import org.apache.spark.{SparkContext, SparkFiles}
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.{SharedSparkContext, SubmitInternals}

/**
 * An application of any language in a shared context. It gets a copy of the context's session, so
 * that its SQL settings and temporary views are its own. Python calls it through its gateway.
 */
final class Guest private[host] (shared: Shared, task: Message) {
  private val context = shared.context
  private val submitted = task.map("conf")
  private val reported = mutable.Set.empty[String]

  val session: SparkSession = shared.caches.freshSession()

  /** Adds its files and applies its settings. Returns what its log should say. Throws `Refusal`. */
  def start(): java.util.List[String] = {
    activate()
    val work = new File(task.text("work"))
    task.messages("files").foreach(Guest.add(context, _, isArchive = false, work))
    task.messages("archives").foreach(Guest.add(context, _, isArchive = true, work))
    apply(submitted).asJava
  }

  /** Makes the calling thread use this session. */
  def activate(): Unit = {
    SparkSession.setActiveSession(session)
    context.setLocalProperty(SharedSparkContext.GuestProperty, "true")
  }

  /** Applies the settings of a builder or a `SparkConf`. Returns what its log should say. */
  def configure(settings: java.util.Map[String, String]): java.util.List[String] = {
    // A new SparkConf has all of the context's settings, which must not undo those of the request.
    val chosen = settings.asScala.toMap.filterNot { case (key, value) =>
      submitted.contains(key) && isInEffect(key, value)
    }
    apply(chosen).asJava
  }

  private def isInEffect(key: String, value: String) =
    context.getConf.getOption(key).orElse(sys.props.get(key)).contains(value)

  /** No value is shown, since it may be a secret. */
  private def apply(settings: Map[String, String]): List[String] = synchronized {
    settings.toList.sorted.flatMap {
      case ("spark.app.name", name) =>
        context.setJobDescription(name)
        None
      case (key, value) if Guest.isOfSession(key) =>
        session.conf.set(key, value)
        None
      case (key, value) if isInEffect(key, value) || !reported.add(key) => None
      case (key, _) => Some(s"the setting $key ${Guest.TooLate}")
    }
  }
}

private[doyen] object Guest {
  val TooLate = "has no effect: the shared context is running already. Create the context with " +
    "it, or run the application without a context"

  /** Families of settings that Spark reads at its start and does not declare one by one. */
  private val OfContext = ("spark\\.(master|jars|files|hadoop|hive|driver|executor|executorEnv|" +
    "task|yarn|kubernetes|submit|ui|local|metrics|ssl)(\\..*)?|" +
    "(doyen|python|hadoop|launcher|passthrough)\\..*|" +
    "num-cpu-cores|mem(ory)?-per-node|cp|dependent-jar-uris|context-factory").r

  /** The content behind each name that applications have added. Spark never replaces one. */
  private val contents = mutable.Map.empty[String, String]

  def of(shared: Shared, task: String): Guest =
    new Guest(shared, new Message(new ObjectMapper().readTree(task)))

  def isOfSession(key: String): Boolean =
    !OfContext.pattern.matcher(key).matches && SubmitInternals.isOfSession(key)

  private def add(context: SparkContext, file: Message, isArchive: Boolean, work: File): Unit =
    synchronized {
      val (name, stored) = (file.text("name"), file.optional("path").map(new File(_)))
      val seen = file.optional("alias").getOrElse(name)
      // The name of the driver's copy begins with its SHA-256.
      val content = stored.fold(file.text("uri"))(_.getName.take(64))
      val fetched = if (isArchive || stored.isEmpty) name else seen
      val names = List(fetched, seen).distinct
      for (taken <- names.find(contents.get(_).exists(_ != content))) {
        throw Refusal.loading(
          s"a file named $taken with other content was already added to this context: give " +
            "this one another name, or run the application without a context")
      }
      if (!contents.contains(seen) && new File(work, seen).exists) {
        throw Refusal.loading(
          s"a job has left a file named $seen in this context's working folder: give this one " +
            "another name, or run the application without a context")
      }
      if (!names.forall(contents.contains)) {
        val uri = stored.fold(content)(copy(_, fetched).toURI.toString)
        val fragment = new URI(null, null, seen).getRawFragment
        if (isArchive) context.addArchive(s"$uri#$fragment") else context.addFile(uri)
        names.foreach(contents(_) = content)
        // Applications open these by a relative path. A placed JVM has another working folder.
        val local = Paths.get(SparkFiles.get(if (isArchive) seen else fetched))
        for (folder <- Set(work, new File("").getAbsoluteFile)) {
          Try(Files.createSymbolicLink(new File(folder, seen).toPath, local))
        }
      }
    }

  /** Executors fetch it for as long as the context lives. */
  private def copy(stored: File, name: String): File = {
    val folder = stored.toPath.resolveSibling(s"added-${stored.getName.take(64)}")
    val copy = Files.createDirectories(folder).resolve(name)
    if (!Files.exists(copy)) Files.copy(stored.toPath, copy)
    copy.toFile
  }
}
