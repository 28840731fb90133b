package org.apache.spark.sql.doyen

import java.util.{Properties, UUID}
import java.util.concurrent.{CancellationException, ConcurrentHashMap}
import java.util.concurrent.atomic.AtomicReference

import scala.collection.JavaConverters._

import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.streaming.{StreamingQuery, StreamingQueryException}
import org.apache.spark.streaming.StreamingContext
import org.apache.spark.util.ShutdownHookManager

/** What ending streams needs of Spark beyond its public API. */
object StreamInternals {
  type Registry = ConcurrentHashMap[UUID, StreamingQuery]

  private val RegistryField = "activeStreamingQueries"

  /** The active queries of all sessions. */
  def queries(session: SparkSession): List[StreamingQuery] =
    if (OwnedCache.exists(session)) registry(session).values.asScala.toList else Nil

  /** Makes Spark keep its active queries in this map. */
  def replaceRegistry(session: SparkSession, replacement: Registry): Unit = {
    val state = session.sharedState
    state.activeQueriesLock.synchronized {
      if (registry(session) ne replacement) {
        replacement.putAll(registry(session))
        Internals.field(state, RegistryField).set(state, replacement)
      }
    }
  }

  /** Every wait for one of `queries` throws once it has stopped. */
  def fail(query: StreamingQuery, why: String): Unit = if (query.exception.isEmpty) {
    val parameters = Map("id" -> s"${query.id}", "runId" -> s"${query.runId}", "message" -> why)
    val cause = new CancellationException(why)
    val error = new StreamingQueryException("", cause, "", "", "STREAM_FAILED", parameters)
    Internals.field(query, "streamDeathCause").set(query, error)
  }

  /** Makes later calls of `awaitAnyTermination` wait, if they would throw this query's error. */
  def forgetFailure(query: StreamingQuery): Unit = {
    val manager = query.sparkSession.streams
    val last = Internals.read[AnyRef](manager, "lastTerminatedQueryException")
    if (last == query.exception) manager.resetTerminated()
  }

  /** Every wait throws once it has stopped. None is woken, so the stop may still be graceful. */
  def fail(streaming: StreamingContext, why: String): Unit = {
    val waiter = Internals.read[AnyRef](streaming, "waiter")
    val error = Internals.field(waiter, "error")
    if (error.get(waiter) == null) error.set(waiter, new CancellationException(why))
  }

  /** With the local properties of the thread that started it. `getActive` would wait for a start. */
  def activeStreamingContext: Option[(StreamingContext, Properties)] = {
    val active = Internals.read[AtomicReference[StreamingContext]](StreamingContext, "activeContext")
    Option(active.get).map { streaming =>
      streaming -> Internals.read[AtomicReference[Properties]](streaming, "savedProperties").get
    }
  }

  /** When the JVM exits, runs this before the hooks that stop streams and Spark. */
  def beforeShutdown(work: () => Unit): Unit =
    ShutdownHookManager.addShutdownHook(ShutdownHookManager.DEFAULT_SHUTDOWN_PRIORITY)(work)

  private def registry(session: SparkSession) =
    Internals.read[Registry](session.sharedState, RegistryField)
}
