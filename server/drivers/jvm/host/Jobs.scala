package doyen.host

import java.util.{Collections, UUID, WeakHashMap}
import java.util.concurrent.ConcurrentHashMap

import scala.collection.JavaConverters._

import org.apache.spark.{JobExecutionStatus, SparkContext, TaskContext}
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.{Internals, SharedSparkContext}
import org.apache.spark.sql.streaming.StreamingQueryListener

/** A job of any language, from its start until nothing of it runs in Spark. */
private[doyen] final class Job(val id: String) {

  /** False once its code has returned. A JVM job may leave streams running. */
  @volatile var isRunning = true

  /** The slots of its jars, in the order of its `cp`. */
  @volatile var slots = List.empty[Int]

  private val streams = new ConcurrentHashMap[AnyRef, () => Option[() => Unit]]

  /** @param stopper how to stop the stream, or `None` once it has ended */
  def addStream(key: AnyRef, stopper: () => Option[() => Unit]): Unit = streams.put(key, stopper)

  def activeStreams: List[() => Unit] = streams.values.asScala.toList.flatMap(_())
}

/** Which job a thread, a task or a stream belongs to. */
private[doyen] object Jobs {
  private val jobs = new ConcurrentHashMap[String, Job]
  private val owners = Collections.synchronizedMap(new WeakHashMap[Thread, String])
  private val inherited = new InheritableThreadLocal[String]

  def begin(id: String): Job = jobs.computeIfAbsent(id, new Job(_))

  def find(id: String): Option[Job] = Option(id).flatMap(id => Option(jobs.get(id)))

  def end(job: Job): Unit = {
    job.isRunning = false
    active
  }

  /** The jobs that run, or whose streams do. Forgets the others. */
  def active: List[Job] = {
    jobs.values.removeIf(job => !job.isRunning && job.activeStreams.isEmpty)
    jobs.values.asScala.toList
  }

  /** Makes what the calling thread submits to Spark part of the job. */
  def join(context: SparkContext, id: String): Unit = {
    // A job may set a group of its own; the tag stays.
    context.setJobGroup(id, id, interruptOnCancel = true)
    context.addJobTag(id)
    context.setLocalProperty(SharedSparkContext.JobProperty, id)
    owners.put(Thread.currentThread, id)
    inherited.set(id)
  }

  def owner(thread: Thread): Option[String] = Option(owners.get(thread))

  /** The job for which the calling thread works. */
  def current: Option[Job] = find(Option(TaskContext.get()) match {
    case Some(task) => task.getLocalProperty(SharedSparkContext.JobProperty)
    case None => inherited.get
  })

  /**
   * Cancels the job's Spark jobs and stops its streams. Returns whether there were any.
   *
   * @param waitMs
   *   how long to wait for each stream, which stops when its own code allows
   */
  def cancel(context: SparkContext, id: String, waitMs: Long = 0): Boolean = {
    val streams = find(id).toList.flatMap(_.activeStreams)
    val stopping = streams.map(stop => background(s"stop a stream of $id")(stop()))
    val tracker = context.statusTracker
    val running = tracker.getActiveJobIds().nonEmpty && tracker.getJobIdsForTag(id).exists { job =>
      tracker.getJobInfo(job).exists(_.status == JobExecutionStatus.RUNNING)
    }
    context.cancelJobsWithTag(id)
    if (waitMs > 0) stopping.foreach(_.join(waitMs))
    running || streams.nonEmpty
  }

  def background(name: String)(work: => Unit): Thread = {
    val thread = new Thread(() => work, name)
    thread.setDaemon(true)
    thread.start()
    thread
  }

  def addQuery(id: UUID): Unit =
    for {
      job <- current
      session <- SparkSession.getActiveSession.orElse(SparkSession.getDefaultSession)
    } {
      job.addStream(id, () => Internals.activeQuery(session, id))
    }
}

/** Spark announces a query on the query's own thread, which has inherited its job. */
final class StreamOwners extends StreamingQueryListener {
  import StreamingQueryListener._

  override def onQueryStarted(event: QueryStartedEvent): Unit = Jobs.addQuery(event.id)

  override def onQueryProgress(event: QueryProgressEvent): Unit = ()

  override def onQueryTerminated(event: QueryTerminatedEvent): Unit = ()
}
