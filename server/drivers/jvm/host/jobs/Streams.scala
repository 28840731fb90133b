package doyen.host

import java.util.{Collections, UUID, WeakHashMap}
import java.util.concurrent.{CancellationException, ConcurrentLinkedQueue}

import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.StreamInternals
import org.apache.spark.sql.streaming.{StreamingQuery, StreamingQueryListener}
import org.apache.spark.streaming.StreamingContext

/**
 * Ends streams from outside. Spark's `stop()` lets every wait return as if the stream had read all
 * of its input, so each stream is marked as failed first.
 *
 * So `awaitTermination`, `awaitAnyTermination`, `processAllAvailable` and the waits of a
 * `StreamingContext` throw. For code that polls, so do `isActive`, `status` and `streams.active`,
 * in Python and in applications. A second stream on a checkpoint is refused if the first belongs to
 * an application. Otherwise it takes over, as in Spark, and the first one's wait throws.
 */
private[doyen] object Streams {
  val JobEnded = "the stream was cancelled, because its job was killed or has ended"
  private val ContextEnded = "the stream was cancelled, because its context is stopping"
  private val TakenOver = "the stream was cancelled, because another job has taken over its checkpoint"

  private val owners = Collections.synchronizedMap(new WeakHashMap[StreamingQuery, Job])

  /** Queries whose failure their session may still remember. Each new job empties it. */
  private val failed = new ConcurrentLinkedQueue[StreamingQuery]

  @volatile private var isContextEnding = false

  def abort(query: StreamingQuery, why: String): Unit = {
    fail(query, why)
    query.stop()
  }

  def abort(streaming: StreamingContext): Unit = {
    StreamInternals.fail(streaming, JobEnded)
    streaming.stop(stopSparkContext = false, stopGracefully = false)
  }

  /** Before the context stops, for whichever reason. */
  def failAll(session: Option[SparkSession]): Unit = {
    isContextEnding = true
    session.toList.flatMap(StreamInternals.queries).foreach(StreamInternals.fail(_, ContextEnded))
    for ((streaming, _) <- StreamInternals.activeStreamingContext) {
      StreamInternals.fail(streaming, ContextEnded)
    }
  }

  /** For code that polls whether its streams are active: throws if they were ended from outside. */
  def checkNotCancelled(): Unit =
    if (isContextEnding) throw new CancellationException(ContextEnded)
    else if (Jobs.current.exists(_.isCancelled)) throw new CancellationException(JobEnded)
    else if (Jobs.current.exists(_.hasLostStream)) throw new CancellationException(TakenOver)

  /** For a stream that a killed application stops itself: its other threads must not go on. */
  def failOwn(query: StreamingQuery): Unit =
    StreamInternals.queries(query.sparkSession).filter(_.runId == query.runId).foreach(fail(_, JobEnded))

  /** Jobs share a session, and the `awaitAnyTermination` of a new one must not end at once. */
  def forgetFailures(): Unit = failed.removeIf { query =>
    val hasEnded = !StreamInternals.queries(query.sparkSession).contains(query)
    if (hasEnded) StreamInternals.forgetFailure(query)
    hasEnded
  }

  /** The `StreamingContext` that this job has started. */
  def contextOf(job: String): Option[StreamingContext] =
    StreamInternals.activeStreamingContext.collect {
      case (streaming, properties) if Owner.of(properties).contains(Owner.Known(job)) => streaming
    }

  /** From here on, no job takes over another's checkpoint in silence. */
  def guardCheckpoints(session: SparkSession): Unit =
    StreamInternals.replaceRegistry(session, Registry)

  /** Call it on the query's thread. */
  def register(run: UUID): Unit =
    for (session <- SparkSession.getActiveSession.orElse(SparkSession.getDefaultSession)) {
      guardCheckpoints(session)
      def active = StreamInternals.queries(session).find(_.runId == run)
      for (query <- active; job <- Jobs.current) owners.put(query, job)
      for (owner <- Ownership.current.toList; job <- owner.candidates.flatMap(Jobs.find)) {
        job.addStream(run, () => active.map(query => () => abort(query, JobEnded)), owner)
      }
    }

  private def fail(query: StreamingQuery, why: String): Unit = {
    if (query.exception.isEmpty) failed.add(query)
    StreamInternals.fail(query, why)
  }

  private object Registry extends StreamInternals.Registry {
    override def put(id: UUID, query: StreamingQuery): StreamingQuery = {
      Jobs.current.foreach(owners.put(query, _))
      super.put(id, query)
    }

    /** Spark asks before it starts a query, and stops the one that it gets. */
    override def get(id: Any): StreamingQuery = {
      val query = super.get(id)
      for (owner <- Option(owners.get(query)) if owner.isRunning && !Jobs.current.contains(owner)) {
        if (owner.isApplication && !owner.isCancelled) {
          throw new IllegalStateException(
            s"job ${owner.id} runs a stream on the same checkpoint: kill that job first, or use " +
              "another checkpointLocation")
        }
        fail(query, TakenOver)
        owner.hasLostStream = true
        owner.interrupt()
      }
      query
    }
  }
}

/** Spark announces a query on the query's own thread, which has inherited its job. */
final class StreamOwners extends StreamingQueryListener {
  import StreamingQueryListener._

  override def onQueryStarted(event: QueryStartedEvent): Unit = Streams.register(event.runId)

  override def onQueryProgress(event: QueryProgressEvent): Unit = ()

  override def onQueryTerminated(event: QueryTerminatedEvent): Unit = ()
}
