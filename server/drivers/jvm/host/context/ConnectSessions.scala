package org.apache.spark.sql.doyen

import scala.collection.JavaConverters._

import org.apache.spark.sql.SparkSession

/**
 * The sessions of Spark Connect's clients. There are none until its service has started.
 *
 * A session's cached data ends with it. The client of Spark 3.5 does not end its session in
 * `stop()`, so there the data stays until Spark ends the session after an idle hour.
 */
object ConnectSessions {
  private val TagPrefix = "doyen-connect-"

  /** Begins the job tag of a client's operation, which the threads of its streams inherit. */
  private val OperationTag = "SparkConnect_OperationTag_"

  /** Spark's own map of `SessionHolder`s. To read its values does not keep a session alive. */
  @volatile private var holders: java.util.Map[AnyRef, AnyRef] = java.util.Collections.emptyMap()

  def cacheOfSpark3(service: AnyRef): AnyRef = Internals.read[AnyRef](service, "userSessionMapping")

  def mapOfSpark4(manager: AnyRef): AnyRef = Internals.read[AnyRef](manager, "sessionStore")

  def install(ofService: java.util.Map[AnyRef, AnyRef]): Unit = holders = ofService

  /** One for each open session. */
  def tags: Set[String] = open.map(tagOf).toSet

  /** That of the session for which the calling thread works. */
  def currentTag: Option[String] = SparkSession.getActiveSession.filter(isOpen).map(tagOf)

  /** Whether a client has sent the statement that the calling thread analyses in this session. */
  def isClient(session: SparkSession): Boolean =
    isOpen(session) || session.sparkContext.getJobTags().exists(_.startsWith(OperationTag))

  private def isOpen(session: SparkSession) = open.exists(_ eq session)

  private def open: Iterator[SparkSession] =
    holders.values.iterator.asScala.map(Internals.read[SparkSession](_, "session"))

  private def tagOf(session: SparkSession) = TagPrefix + Internals.read[String](session, "sessionUUID")
}
