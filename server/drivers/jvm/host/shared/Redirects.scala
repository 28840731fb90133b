package doyen.host

import java.nio.file.{Files, Path, Paths}
import java.util.Collections

import scala.collection.JavaConverters._

import org.apache.spark.{SparkConf, SparkContext, SparkFiles}
import org.apache.spark.api.java.JavaSparkContext
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.{Internals, RunInternals, RunScope, StreamInternals}
import org.apache.spark.sql.streaming.StreamingQuery

/**
 * What an application calls in place of methods that would concern the whole JVM, in a JVM that is
 * not its own. `Redirection` puts these calls into a copy of its jar. Executors run that copy too.
 */
object Redirects {

  /** It must not return. On an executor, an exit is what it was. */
  @volatile private[host] var onExit: Int => Unit = code => System.exit(code)

  /** What the arguments of a constructor of `SparkContext` add up to. The last comes first. */
  private val pending = ThreadLocal.withInitial[SparkConf](() => new SparkConf)

  def exit(code: Int): Unit = onExit(code)

  def exitOf(runtime: Runtime, code: Int): Unit = onExit(code)

  def addHook(hook: Thread): Unit =
    if (!application.exists(_.hooks.add(hook))) Runtime.getRuntime.addShutdownHook(hook)

  /** For a hook that Scala has already given to the JVM. */
  def moveHook(hook: Thread): Unit = if (removeHook(hook)) addHook(hook)

  def removeHook(hook: Thread): Boolean =
    application.exists(_.hooks.remove(hook)) || Runtime.getRuntime.removeShutdownHook(hook)

  def variable(name: String): String = ownVariables.getOrElse(name, System.getenv(name))

  def variables(): java.util.Map[String, String] =
    if (ownVariables.isEmpty) System.getenv
    else Collections.unmodifiableMap(scalaVariables().asJava)

  def scalaVariables(): Map[String, String] = sys.env ++ ownVariables

  def stop(): Unit = {
    System.err.println("doyen: stop() has no effect on the shared context, only on this run's session")
    Guests.current.foreach(_.stopContext())
  }

  def checkStopped(): Unit = for (guest <- Guests.current if !guest.isStarted) {
    guest.differs(s"isStopped is false after stop(), since the context is shared: ${RunScope.Remedy}")
  }

  def configure(conf: SparkConf): Unit = pending.set(conf.clone)

  def master(master: String): Unit = pending.get.setMaster(master)

  def name(name: String): Unit = pending.get.setAppName(name)

  /** The jars or the environment that a constructor was given. */
  def ignore(argument: AnyRef): Unit = argument match {
    case null | Array() =>
    case items: Iterable[_] if items.isEmpty =>
    case items: java.util.Map[_, _] if items.isEmpty =>
    case _ => tooLate("a jar or a variable among the arguments of SparkContext")
  }

  def tooLate(what: String): Unit = Guests.current.foreach(_.differs(s"$what ${RunSettings.TooLate}"))

  def concernsAll(method: String): Unit =
    Guests.current.foreach(_.differs(RunScope.concernsAll(method)))

  def context(): AnyRef = {
    try Guests.current.foreach(_.startContext(pending.get))
    finally pending.remove()
    SparkContext.getOrCreate()
  }

  def existingContext(): AnyRef =
    if (!Guests.current.exists(_.isStarted)) context()
    else {
      pending.remove()
      SparkContext.getOrCreate()
    }

  def javaContext(): AnyRef = new JavaSparkContext(context().asInstanceOf[SparkContext])

  def session(builder: AnyRef): AnyRef = {
    def plain = builder.getClass.getMethod("getOrCreate").invoke(builder)
    Guests.current.fold[AnyRef](plain)(_.session(Internals.options(builder).asJava))
  }

  /** Spark 4's `create()`. */
  def newSession(builder: AnyRef): AnyRef = Guests.current match {
    case Some(guest) => guest.newSession(Internals.options(builder))
    case None => builder.getClass.getMethod("create").invoke(builder)
  }

  def activeSession(): Option[SparkSession] =
    SparkSession.getActiveSession.filter(_ => Guests.current.forall(_.isStarted))

  def defaultSession(): Option[SparkSession] = Guests.current match {
    case Some(guest) => SparkSession.getDefaultSession.flatMap(_ => guest.scope.defaultSession)
    case None => SparkSession.getDefaultSession
  }

  def activeOrDefault(): AnyRef =
    SparkSession.getActiveSession.orElse(defaultSession()).getOrElse[AnyRef](SparkSession.active)

  def setDefaultSession(session: SparkSession): Unit = Guests.current match {
    case Some(guest) => guest.scope.defaultSession = Option(session)
    case None => SparkSession.setDefaultSession(session)
  }

  /** For the settings of `SparkEnv`. */
  def ownConf(conf: SparkConf): SparkConf =
    Guests.current.fold(RunInternals.withSettingsOfTask(conf))(_.scope.conf)

  def checkNotCancelled(): Unit = {
    Streams.checkNotCancelled()
    application.foreach(_.checkMain())
  }

  def caught(): Unit = application.foreach(_.unwindIfKilled())

  def beforeStop(query: AnyRef): Unit =
    if (application.exists(_.stopsForKill())) Streams.failOwn(query.asInstanceOf[StreamingQuery])

  def beforeStreamingStop(): Unit = if (application.exists(_.stopsForKill())) {
    Guests.currentJob.flatMap(Streams.contextOf).foreach(StreamInternals.fail(_, Streams.JobEnded))
  }

  /** Typesafe Config reads the system properties once for all jobs. */
  def checkConfig(): Unit = for (guest <- Guests.current) {
    for (key <- guest.properties.keys.toList.sorted.find(!_.matches("spark\\.(sql\\..*|app\\.name)"))) {
      guest.differs(
        s"ConfigFactory does not see a run's settings, such as $key: read them from a SparkConf, " +
          s"or ${RunScope.Remedy}")
    }
  }

  def rootDirectory(): String = ownRoot.fold(SparkFiles.getRootDirectory())(_.toString)

  /** Finds the files of other jobs too, unless the run is exact. */
  def file(name: String): String = {
    val ofContext = SparkFiles.get(name)
    ownRoot.map(root => Paths.get(root.toString, name)).fold(ofContext) { own =>
      val isOfOthers = !Files.exists(own) && Files.exists(Paths.get(ofContext))
      if (isOfOthers && Guests.current.forall(_.mayBorrow(name))) ofContext else own.toString
    }
  }

  /** Leads a relative path to the run's own file, if the working folder has another of its name. */
  def path(path: String): String = {
    val name = Option(path).fold("")(_.stripPrefix("./").takeWhile(_ != '/'))
    def isHidden(own: Path) =
      Files.exists(own) && !(Files.exists(Paths.get(name)) && Files.isSameFile(own, Paths.get(name)))
    if (!FileLayout.current.runs.values.exists(_.contains(name))) path
    else ownRoot.filter(root => isHidden(root.resolve(name))).fold(path)(root => s"$root/$path")
  }

  /** An executor must not initialise `SharedMain`, which takes over exits. */
  private def application = Guests.current.flatMap(_ => SharedMain.current)

  private def ownRoot = Guests.currentJob.flatMap(FileLayout.rootOfJob)

  private def ownVariables = Guests.current.fold(Map.empty[String, String])(_.variables)
}
