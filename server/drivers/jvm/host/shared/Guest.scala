package doyen.host

import java.lang.reflect.Proxy
import java.nio.file.Paths
import java.util.concurrent.{ConcurrentHashMap, ConcurrentLinkedQueue, CountDownLatch, TimeUnit}
import java.util.concurrent.atomic.AtomicLong

import scala.collection.JavaConverters._
import scala.collection.concurrent.TrieMap
import scala.util.control.NonFatal

import org.apache.hadoop.fs.FileSystem
import org.apache.spark.SparkConf
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.{RunInternals, RunScope, SharedSparkContext, ThreadInternals}

/** Ends a run that has the setting `doyen.application.exact`. */
final class NotExactException(message: String) extends IllegalStateException(message)

/**
 * One run of an application of any language in a shared context. It starts and stops Spark as under
 * `spark-submit`, and each start gives it a `GuestScope`. Python calls it through its gateway.
 *
 * What Spark cannot keep apart is reported: as a warning, or in an exact run as a failure. Such a
 * run is refused if the cause is known before its start. Otherwise the call throws
 * `NotExactException`, and the run fails even if it catches that.
 *
 * @param ownPrefix
 *   that of the classes which its author has written, or calls through
 */
final class Guest private[host] (
    shared: Shared,
    private[host] val job: Job,
    task: Message,
    ownPrefix: String) {
  import Guest._

  private val context = shared.context
  private val isPython = task.optional("script").isDefined
  private val isSeparable = context.isInstanceOf[SharedSparkContext]
  private val defaultName = task.text("main_class")
  private val submitted = Map(NameKey -> defaultName) ++ task.map("conf")
  private val contextConf = context.getConf
  private val reported = ConcurrentHashMap.newKeySet[String]
  private val kept = TrieMap.empty[String, () => Boolean]
  private val ended = new CountDownLatch(1)
  private val left = new ConcurrentLinkedQueue[LeftFiles]

  @volatile private var exact = submitted.get(RunSettings.Exact).exists(RunSettings.isExact)
  @volatile private var violation = Option.empty[String]
  @volatile private var isEnding = false
  @volatile private var state: State = Prepared

  /** What `--env` has given it. */
  private[host] val variables = task.map("env")

  /** The system properties that it has set or removed for itself. */
  private[host] val properties = TrieMap.empty[String, Option[String]]

  /** A JVM has one working folder, so only a script has its own. */
  private[host] val folder: Option[WorkingFolder] =
    if (isPython && isSeparable) Some(new WorkingFolder(shared.work, job.id)) else None

  @volatile private[host] var scope: GuestScope = newScope()

  /** Gives it its files and settings. Call `end` afterwards, also if this throws. */
  def start(): Unit = {
    job.isApplication = true
    Guests.add(this)
    Streams.guardCheckpoints(shared.session)
    activate()
    if (!isSeparable) {
      differs(
        "the context's factory makes a SparkContext of its own, so all jobs share its getConf, " +
          s"addFile, Hadoop settings and working folder: use another factory, or ${RunScope.Remedy}")
    }
    val settings = accepted(submitted)
    for ((key, value) <- settings if key.startsWith("spark.")) properties(key) = Some(value)
    scope.setInContext(settings)
    for (name <- variables.keys.toList.sorted if !isPython || RunSettings.isOfProcess(name)) {
      differs(
        s"only the application's own code sees the variable $name: Spark's JVM and Python have " +
          s"started without it. If they or their libraries need it, ${RunScope.Remedy}")
    }
    addFiles()
    val files = scope.targets.map { case (name, target) => name -> FileLayout.root.resolve(target) }
    folder.foreach(_.open(files.toMap))
    job.leftFiles = folder.map(_.rewrittenFiles(shared.workFate, shared.notOutput(shared.work))).toList ++
      shared.leftInArchives()
    folder.fold(shared.watchWorkingFolders(job))(own => watch(own.leftFiles(shared.workFate)))
  }

  /** For the folder that has a script's copy. */
  def watchScriptFolder(path: String): Unit =
    watch(LeftFiles.added(Paths.get(path), "That folder has the script, and is deleted after the run"))

  /** For the folder of an unpacked package. */
  def watchPackage(path: String, name: String): Unit =
    watch(LeftFiles.inArchive(Paths.get(path), name, "when no job uses it"))

  /** Its end reports these. */
  private[host] def watch(files: LeftFiles): Unit = left.add(files)

  /** Makes the calling thread use this run's session. */
  def activate(): Unit = {
    SparkSession.setActiveSession(scope.session)
    context.setLocalProperty(SharedSparkContext.GuestProperty, "true")
  }

  def isStarted: Boolean = state == Started || state == WithSession

  /** Asks for a file that another job has shipped or is writing. An exact run does not get it. */
  def mayBorrow(name: String): Boolean = !exact && {
    record(s"$name is another job's file: send this run its own with --files, or use an absolute path")
    true
  }

  def hasSession: Boolean = state == WithSession

  def isExact: Boolean = exact

  /** The working folders of the other scripts, one a line. */
  def otherFolders: String = Guests.all.filter(_ ne this).flatMap(_.folder).mkString("\n")

  def rootDirectory: String = scope.root.toString

  /** Whether a path without a scheme is one of this host. */
  def readsLocalFiles: Boolean = FileSystem.getDefaultUri(scope.hadoop).getScheme == "file"

  /** For a stream, whose paths must be the same in every run. Returns whether that is possible. */
  def shareFolder(name: String, creates: Boolean): Boolean = folder.exists(_.share(name, creates)) || {
    differs(
      s"$name is not a folder that this run shares with the next, so a stream's checkpoint does " +
        "not fit it: use an absolute path")
    false
  }

  /** Null if it works in the context's folder. */
  def workingFolder: WorkingFolder = folder.orNull

  /** In place of `new SparkContext(conf)`. */
  def startContext(conf: SparkConf): Unit = synchronized {
    if (state == Stopped) {
      scope = newScope()
      state = Prepared
      addFiles()
    }
    // A new SparkConf has all of the context's settings, which must not undo those of its session.
    val settings = accepted(conf.getAll.toMap.filter { case (key, value) =>
      submitted.contains(key) || !isInEffect(key, value)
    })
    scope.setInContext(settings)
    if (state == Prepared) state = Started
    activate()
    settings.get(NameKey).filter(_ != defaultName).foreach(context.setJobDescription)
    if (!isPython) RunInternals.passToTasks(context, settings)
  }

  /** In place of a builder's `getOrCreate()`. */
  def session(options: java.util.Map[String, String]): SparkSession = synchronized {
    val chosen = options.asScala.toMap
    if (!isStarted) startContext(new SparkConf().setAll(chosen))
    val own = accepted(chosen)
    if (state == Started) scope.setInSessions(own)
    if (scope.defaultSession.isEmpty) scope.defaultSession = Some(scope.session)
    state = WithSession
    // A stream has a copy of its session. A pool's thread may have inherited another run's.
    val isInStream = context.getLocalProperty("sql.streaming.queryId") != null
    val active =
      SparkSession.getActiveSession.filter(isInStream || RunInternals.isMadeFrom(scope.session, _))
    val session = active.orElse(scope.defaultSession).getOrElse(scope.session)
    SparkSession.setActiveSession(session)
    for ((key, value) <- own) session.sessionState.conf.setConfString(key, value)
    session
  }

  /** In place of a builder's `create()`. */
  private[host] def newSession(options: Map[String, String]): SparkSession = synchronized {
    if (state != WithSession) session(options.asJava)
    else {
      val made = scope.session.newSession()
      RunInternals.addInitialOptions(made, accepted(options))
      made
    }
  }

  /** In place of `stop()`: its next start of Spark gets nothing of this one. */
  def stopContext(): Unit = {
    // Not under the lock: a stream may need that to end its batch.
    Jobs.stopWork(context, job.id, Jobs.StreamsStopMs)
    awaitListeners()
    synchronized {
      if (state != Stopped) {
        state = Stopped
        scope.defaultSession = None
        shared.caches.releaseOf(job)
        closeScope()
        RunInternals.resetLocalProperties(context, job.id)
        checkSessionSettings()
      }
    }
  }

  /** Spark's `stop()` returns only when the listeners have had all events. */
  private[host] def awaitListeners(): Unit = if (isStarted && !context.isStopped) {
    val ofStreams = if (job.hasStreamed) scope.session.streams.listListeners().toList else Nil
    val listens = (scope.listenersOf(scope.session) ++ ofStreams).map(_.getClass).exists { kind =>
      Proxy.isProxyClass(kind) || kind.getName.endsWith(PythonListener) || job.hasClass(kind.getName)
    }
    if (listens && !ThreadInternals.deliversEvents(context, ListenersWithinS * 1000)) {
      record(
        s"the context's listeners are still busy after $ListenersWithinS s, so those of this run " +
          s"may miss their last events: make them faster, or ${RunScope.Remedy}")
    }
  }

  /** Reports that the run differs from one under `spark-submit`. An exact run fails. */
  def differs(how: String): Unit = {
    record(how)
    if (exact) throw new NotExactException(failure(how))
  }

  /** Its code has ended. Returns why it has failed whatever its exit code, or null. */
  def finish(): String = {
    isEnding = true
    checkSessionSettings()
    if (RunProperties.haveDefaultsChanged) {
      record(
        "a job has changed the JVM's default time zone or locale, which all jobs share: set " +
          s"spark.sql.session.timeZone instead, or ${RunScope.Remedy}")
    }
    if (!RunProperties.isInstalled) {
      record(
        "a job has called System.setProperties, so all runs share their spark.* properties until the " +
          s"context restarts: use setProperty instead, or ${RunScope.Remedy}")
    }
    for (own <- folder; name <- own.changedForBoth) {
      record(s"$name has changed while this run shared it with another: give each run its own")
    }
    violation.map(failure).orNull
  }

  /** Names what `end` deletes or moves. Call it however the run has ended, once nothing of it writes. */
  private[host] def reportLeftFiles(): Unit = {
    for (own <- folder; name <- own.conflicts) {
      // The run itself has done what it does under spark-submit.
      job.warn(
        s"this run's end replaces $name in the context's working folder. What another job had " +
          s"there is set aside in ${own.aside}: to keep output, write it to an absolute path")
    }
    left.forEach(_.report(job.warn))
  }

  /** As `differs`, but an exact run fails only at its end. */
  private[host] def record(how: String): Unit = {
    if (reported.add(how)) job.warn(how)
    if (exact && violation.isEmpty) violation = Some(how)
  }

  private[host] def isOwnCode(className: String): Boolean = className.startsWith(ownPrefix)

  /** The files of a closed scope stay until the run ends, and then while `isNeeded`. */
  private[host] def keepFiles(scope: String, isNeeded: () => Boolean): Unit = kept(scope) = isNeeded

  private[host] def beginEnding(): Unit = isEnding = true

  private[host] def awaitIfEnding(): Unit =
    if (isEnding && !Guests.current.contains(this)) ended.await(EndsWithinS, TimeUnit.SECONDS)

  /** Its work in Spark has ended. */
  private[host] def end(): Unit =
    try {
      Guests.remove(this)
      if (state != Stopped) closeScope()
      try for (own <- folder if Folders.isFolder(own.path)) own.close()
      finally for ((name, isNeeded) <- kept) shared.files.close(name, isNeeded)
    } catch {
      case NonFatal(error) =>
        System.err.println(s"doyen: cannot clean up after job ${job.id}: ${Errors.title(error)}")
    } finally ended.countDown()

  private def newScope() = new GuestScope(shared, this, s"${job.id}.${starts.incrementAndGet()}")

  private def closeScope(): Unit =
    try scope.close()
    catch { case NonFatal(error) => job.report(s"stop() has failed: ${Errors.title(error)}") }

  private def addFiles(): Unit = {
    task.messages("files").foreach(scope.addSubmitted(_, ShippedFiles.Plain))
    task.messages("archives").foreach(scope.addSubmitted(_, ShippedFiles.Archive))
    task.messages("packages").foreach(scope.addModule)
  }

  /** Those that it can have for itself. It is told of the others, without their secret values. */
  private def accepted(settings: Map[String, String]): Map[String, String] = {
    if (settings.get(RunSettings.Exact).exists(RunSettings.isExact)) exact = true
    val (own, others) = (settings - RunSettings.Exact).partition { case (key, _) =>
      RunSettings.isOfRun(key, isPython)
    }
    val late = others.toList.sorted.collect {
      case (key, value) if !isInEffect(key, value) => s"the setting $key ${RunSettings.TooLate}"
    }
    late.foreach(record)
    late.headOption.foreach(differs)
    own
  }

  private def isInEffect(key: String, value: String) =
    contextConf.getOption(key).contains(value) || RunProperties.initial.getProperty(key) == value

  /** Spark passes a session's settings to Hadoop. */
  private def checkSessionSettings(): Unit = {
    val ofContext = shared.session.sessionState.conf.getAllConfs
    for ((key, value) <- scope.session.sessionState.conf.getAllConfs) {
      if (key.startsWith("fs.") && RunScope.isSharedHadoopKey(key) && !ofContext.get(key).contains(value)) {
        record(RunScope.sharedHadoopSetting(key))
      }
    }
  }
}

private[doyen] object Guest {
  private val NameKey = "spark.app.name"
  private val EndsWithinS = 10L
  private val ListenersWithinS = 30L
  private val PythonListener = ".PythonStreamingQueryListenerWrapper"

  private val starts = new AtomicLong

  private sealed trait State
  private case object Prepared extends State
  private case object Started extends State
  private case object WithSession extends State
  private case object Stopped extends State

  private def failure(how: String) = s"${RunSettings.Exact} is set, and $how"
}
