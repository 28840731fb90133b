package org.apache.spark.sql.doyen

import java.net.URLDecoder

import scala.collection.JavaConverters._
import scala.util.Try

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

  private val UserInTag = (OperationTag + "User_(.*)_Session_.*").r

  /** Whether a gateway has said that the users of sessions are logins. */
  @volatile var haveLogins = false

  /** An open session: its entry in Spark's map. */
  final class Open(key: AnyRef, val holder: AnyRef) {
    val id: String = Internals.read[String](holder, "sessionId")
    val user: String = userName(Internals.read[String](holder, "userId"))

    def isOpen: Boolean = holders.containsKey(key)

    /** Spark 3.5 closes a session that leaves its map. */
    def close(manager: Option[AnyRef => Unit]): Unit = manager.fold[Unit](holders.remove(key))(_(key))
  }

  /** Spark's own map of `SessionHolder`s. To read its values does not keep a session alive. */
  @volatile private var holders: java.util.Map[AnyRef, AnyRef] = java.util.Collections.emptyMap()

  def cacheOfSpark3(service: AnyRef): AnyRef = Internals.read[AnyRef](service, "userSessionMapping")

  def mapOfSpark4(manager: AnyRef): AnyRef = Internals.read[AnyRef](manager, "sessionStore")

  def install(ofService: java.util.Map[AnyRef, AnyRef]): Unit = holders = ofService

  def all: List[Open] = holders.entrySet.asScala.toList.map(entry => new Open(entry.getKey, entry.getValue))

  /** The gateway escapes a login like a URL, but with `~` for `%`. */
  def userName(id: String): String =
    Try(URLDecoder.decode(id.replace("+", "%2B").replace('~', '%'), "UTF-8")).getOrElse(id)

  /** The user whose client has sent the statement that the calling thread runs in this session. */
  def userOf(session: SparkSession): Option[String] =
    session.sparkContext.getJobTags().collectFirst { case UserInTag(id) => userName(id) }.orElse {
      // Spark 4 plans what it caches in a copy of the session.
      lazy val parent = Internals.read[Option[AnyRef]](session, "parentSessionState")
      holders.values.asScala.collectFirst {
        case holder if isSameOrParent(Internals.read[SparkSession](holder, "session"), session, parent) =>
          userName(Internals.read[String](holder, "userId"))
      }
    }

  private def isSameOrParent(open: SparkSession, session: SparkSession, parent: Option[AnyRef]) =
    (open eq session) || parent.exists(_ eq Internals.read[AnyRef](open, "sessionState"))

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
