package doyen.host

import scala.collection.mutable

import org.apache.spark.sql.doyen.ConnectSessions
import org.apache.spark.sql.doyen.ConnectSessions.Open

/** The sessions of Spark Connect as objects: lists and ends them, and knows those that have ended. */
private[doyen] final class ConnectClients {
  import ConnectClients._

  private[host] val queries = new ConnectQueries

  /** How Spark 4 closes a session. */
  @volatile var manager = Option.empty[AnyRef => Unit]

  /** By user and id, each with its start, as of the last look. */
  private var open = Map.empty[(String, String), (Open, Long)]
  private val ended = mutable.LinkedHashSet.empty[(String, String)]

  /** Spark 3.5 has no event for a session that it ends. */
  def look(): Unit = synchronized {
    val now = ConnectSessions.all.map(session => (session.user, session.id) -> session).toMap
    for ((user, id) <- now.keySet -- open.keySet) log(s"session $id of ${shown(user)} has begun")
    for ((user, id) <- open.keySet -- now.keySet) {
      log(s"session $id of ${shown(user)} has ended")
      ended += known(user, id)
      if (ended.size > EndedMax) ended -= ended.head
    }
    open = now.map { case (key, session) => key -> (session -> open.get(key).fold(System.currentTimeMillis)(_._2)) }
    // A session can begin after the list was made.
    lazy val latest = ConnectSessions.all.map(session => session.user -> session.id).toSet
    queries.forgetUnless(key => now.contains(key) || latest(key))
  }

  /** `login` is `None` on a site without logins. Spark 3.5 would begin an empty session in its place. */
  def hasEnded(login: Option[String], id: String): Boolean = synchronized {
    val key = known(login.getOrElse(""), id)
    ended(key) || open.values.exists { case (session, _) =>
      session.id == id && known(session.user, id) == key && !session.isOpen
    }
  }

  /** Those with a running query are first, and all fit into one record of the store. */
  def listed: List[Map[String, Any]] = {
    val ofSessions = queries.all
    val all = synchronized(open.toList).map { case (key, (_, seen)) => (key, seen, ofSessions.getOrElse(key, Nil)) }
    val ordered = all.sortBy { case (key, seen, own) => (own.forall(_.ended.isDefined), -seen, key) }.take(SessionsMax)
    val fitting = ordered.flatMap(_._3).sortBy(_.ended.isDefined).take(QueriesMax).toSet
    for (((user, id), seen, own) <- ordered) yield Map(
      "id" -> id.take(NameCharsMax),
      "user" -> user.take(NameCharsMax),
      "started" -> seen,
      "queries" -> own.filter(fitting).map { query =>
        Map(
          "id" -> query.id.take(NameCharsMax),
          "status" -> query.status,
          "text" -> query.text,
          "started" -> query.started,
          "ended" -> query.ended)
      })
  }

  /** Ends a session, or one of its queries. Returns whether that was there. */
  def stop(command: Message): Boolean = {
    val key = command.text("user") -> command.text("session")
    synchronized(open.get(key)).map(_._1).filter(_.isOpen).exists { session =>
      command.optional("query") match {
        case Some(id) =>
          queries.all.getOrElse(key, Nil).find(query => query.id == id && query.ended.isEmpty).exists { query =>
            val interrupted = ConnectService.call(session.holder, "interruptOperation", id)
            val isFound = interrupted.asInstanceOf[Iterable[_]].nonEmpty
            if (!isFound) queries.forgetRunning(query)
            isFound
          }
        case None =>
          // It waits for the session's streams.
          Jobs.background("end-connect-session") {
            try ConnectService.call(session.holder, "interruptAll")
            finally session.close(manager)
          }
          true
      }
    }
  }
}

private[doyen] object ConnectClients {
  private val EndedMax = 10000
  private val SessionsMax = 100
  private val QueriesMax = 100
  private val NameCharsMax = 255

  /** Names come from clients. */
  def log(text: String): Unit =
    System.err.println("doyen: Spark Connect: " + text.take(1000).replaceAll("\\p{Cntrl}", "?"))

  /** Without logins, a client may give no name. */
  def shown(user: String): String = if (user.isEmpty) "anonymous" else user

  /** Without logins, a gateway does not know the name that a client gives. */
  private def known(user: String, id: String) = (if (ConnectSessions.haveLogins) user else "") -> id
}
