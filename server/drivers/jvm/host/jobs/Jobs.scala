package doyen.host

import java.util.{Collections, WeakHashMap}
import java.util.concurrent.{ConcurrentHashMap, Semaphore}
import java.util.concurrent.atomic.AtomicLong

import scala.collection.JavaConverters._
import scala.collection.mutable

import org.apache.spark.SparkContext
import org.apache.spark.scheduler.{SparkListener, SparkListenerJobStart}
import org.apache.spark.sql.doyen.{RunScope, ThreadInternals}

/**
 * A job of any language, from its start until nothing of it runs in Spark.
 *
 * @param mainClass
 *   that of a Scala or Java job
 */
private[doyen] final class Job(val id: String, val mainClass: Option[String], jars: JarSet) {

  /** False once its code has returned. A JVM job may leave streams running. */
  @volatile var isRunning = true

  /** True once nothing of it may run in Spark any more. */
  @volatile var isCancelled = false

  @volatile var isApplication = false

  /** Another job has taken over the checkpoint of one of its streams. */
  @volatile var hasLostStream = false

  /** Interrupts its code, if that runs in this JVM. */
  @volatile var interrupt: () => Unit = () => ()

  /** The slots of its jars, in the order of its `cp`. */
  @volatile var slots = List.empty[Int]

  /** Writes a line to its log, from any thread. */
  @volatile var report: String => Unit = (_: String) => ()

  /** The same, and adds the text to the warnings in an application's report. */
  @volatile var warn: String => Unit = (text: String) => report(text)

  /** What is written in the context's working folder. Jobs that overlap cannot be told apart there. */
  @volatile var leftFiles = List.empty[LeftFiles]

  /** The resources of which its log says that their reader's job is in doubt. */
  val doubts: java.util.Set[String] = ConcurrentHashMap.newKeySet[String]

  /** A permit for each piece of a query's rows that the driver has asked for. */
  val pieceRequests = new Semaphore(0)

  private val streams = new ConcurrentHashMap[AnyRef, (Owner, () => Option[() => Unit])]

  /** `com.acme.` for `com.acme.jobs.Main`, and `reports.` for `reports.daily.Main`. */
  private val loggerPrefix = mainClass.map { name =>
    val segments = Jar.packageOf(name).split('.')
    val count =
      if (name.startsWith("org.apache.")) segments.length
      else if (segments(0).length > 3) 1
      else 2
    segments.take(count).mkString("", ".", ".")
  }

  /** Its code has returned or thrown. */
  def reportLeftFiles(): Unit = leftFiles.foreach(_.report(warn, "this job, or one beside it, left"))

  /** @param stopper how to stop the stream, or `None` once it has ended */
  def addStream(
      key: AnyRef,
      stopper: () => Option[() => Unit],
      owner: Owner = Owner.Known(id)): Unit = streams.put(key, owner -> stopper)

  /** Each with its owner, which may be another job, and how to stop it. */
  def activeStreams: List[(Owner, () => Unit)] =
    streams.values.asScala.toList.flatMap { case (owner, stopper) => stopper().map(owner -> _) }

  def hasStreamed: Boolean = !streams.isEmpty

  def hasClass(name: String): Boolean = jars.reaches(slots, name)

  def isMainClass(name: String): Boolean = mainClass.contains(name.takeWhile(_ != '$'))

  /** Its organisation's, and those with a plain name: libraries name theirs after classes. */
  def ownsLogger(name: String): Boolean = loggerPrefix.exists { prefix =>
    s"$name.".startsWith(prefix) || name.nonEmpty && name.indexOf('.') < 0
  }
}

/** The jobs of the context, and how their work in Spark is ended. */
private[doyen] object Jobs {

  /** How long the end of a job waits for each of its streams. */
  val StreamsStopMs = 3000L

  private val CancelledIdsMax = 10000
  private val EndsMax = 1000

  private val jobs = new ConcurrentHashMap[String, Job]
  private val owners = Collections.synchronizedMap(new WeakHashMap[Thread, String])
  private val finished = new AtomicLong

  /** The latest jobs that were cancelled and have ended. Their threads may live on. */
  private val cancelledIds = mutable.LinkedHashSet.empty[String]

  /** When the latest jobs ended. */
  private val ends = mutable.LinkedHashMap.empty[String, Long]

  /** Call it once, on the thread that starts the threads of jobs. */
  def install(context: SparkContext, jars: JarSet): Unit = {
    Ownership.install(context, jars)
    GlobalPool.install()
    context.addSparkListener(new SparkListener {
      override def onJobStart(event: SparkListenerJobStart): Unit =
        Owner.of(event.properties) match {
          case Some(Owner.Known(id)) if cancelledIds.synchronized(cancelledIds(id)) =>
            context.cancelJob(event.jobId, s"because job $id has ended")
          case _ =>
        }
    })
  }

  def begin(id: String, mainClass: Option[String], jars: JarSet): Job = {
    // A supervised application begins again under its id.
    cancelledIds.synchronized(cancelledIds -= id)
    find(id).filterNot(_.isRunning).foreach(jobs.remove(id, _))
    jobs.computeIfAbsent(id, new Job(_, mainClass, jars))
  }

  def find(id: String): Option[Job] = Option(id).flatMap(id => Option(jobs.get(id)))

  def end(job: Job): Unit = {
    if (job.isCancelled) cancelledIds.synchronized {
      cancelledIds += job.id
      if (cancelledIds.size > CancelledIdsMax) cancelledIds -= cancelledIds.head
    }
    else finished.incrementAndGet()
    ends.synchronized {
      ends(job.id) = System.currentTimeMillis
      if (ends.size > EndsMax) ends -= ends.head._1
    }
    job.isRunning = false
    active
  }

  def isRunning(id: String): Boolean = find(id).exists(_.isRunning)

  /** For listeners, which get their events late. */
  def wasRunning(id: String, time: Long): Boolean =
    isRunning(id) || ends.synchronized(ends.get(id).exists(time <= _))

  /** How many jobs have ended that may leave work behind. */
  def finishedCount: Long = finished.get

  /** The jobs that run, or whose streams do. Forgets the others. */
  def active: List[Job] = {
    jobs.values.removeIf(job => !job.isRunning && job.activeStreams.isEmpty)
    known
  }

  /** The jobs that were active at the last look. It takes no lock, so loggers may call it. */
  def known: List[Job] = jobs.values.asScala.toList

  def isActive(job: Job): Boolean = jobs.get(job.id) eq job

  /** Makes what the calling thread submits to Spark part of the job. */
  def join(context: SparkContext, id: String): Unit = {
    Ownership.join(id)
    // A job may set a group of its own; the tag stays.
    context.setJobGroup(id, id, interruptOnCancel = true)
    owners.put(Thread.currentThread, id)
  }

  def owner(thread: Thread): Option[String] = Option(owners.get(thread))

  /** The job for which the calling thread works, if that is known. */
  def current: Option[Job] = of(Ownership.current)

  def of(owner: Option[Owner]): Option[Job] =
    owner.collect { case Owner.Known(id) => id }.flatMap(find)

  /**
   * Cancels the job's Spark jobs and stops its streams. Returns whether there were any. Work with
   * an unknown owner ends only when no job that may own it wants it any more.
   *
   * @param waitMs
   *   how long to wait for each stream, which stops when its own code allows
   */
  def cancel(context: SparkContext, id: String, waitMs: Long = 0): Boolean = {
    find(id).foreach(_.isCancelled = true)
    stopWork(context, id, waitMs)
  }

  /** As `cancel`, but the job may start new work. */
  def stopWork(context: SparkContext, id: String, waitMs: Long): Boolean = RunScope.outside {
    def ends(owner: Owner) =
      owner.candidates.contains(id) && !owner.candidates.filter(_ != id).exists(wantsWork)
    val queries = find(id).toList.flatMap(_.activeStreams).filter(stream => ends(stream._1))
    val streams = queries.map(_._2) ++ Streams.contextOf(id).map(found => () => Streams.abort(found))
    val stopping = streams.map(stop => background(s"stop a stream of $id")(stop()))
    val tags = ThreadInternals.runningTags(context).filter(tag => ends(Owner.parse(tag)))
    (tags + id).foreach(tag => context.cancelJobsWithTag(tag))
    if (waitMs > 0) stopping.foreach(_.join(waitMs))
    tags.nonEmpty || streams.nonEmpty
  }

  def hasStreams(job: Job): Boolean = job.activeStreams.nonEmpty || Streams.contextOf(job.id).nonEmpty

  /** The other jobs for whose sake work goes on that may be this cancelled job's. */
  def sharingWork(context: SparkContext, job: Job): List[String] = {
    ThreadInternals.awaitEvents(context)
    val inSpark = ThreadInternals.runningTags(context).toList.map(Owner.parse)
    val work = inSpark ++ job.activeStreams.map(_._1) ++ Ownership.busyPoolThreads
    val shared = work.collect {
      case owner: Owner.Unknown if owner.likely.contains(job.id) => owner
    }
    shared.flatMap(_.candidates).distinct.filter(wantsWork)
  }

  private def wantsWork(id: String) = find(id).exists(!_.isCancelled)

  def background(name: String)(work: => Unit): Thread = {
    val thread = new Thread(() => work, name)
    thread.setDaemon(true)
    thread.start()
    thread
  }
}
