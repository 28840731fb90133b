package doyen.host

import java.nio.charset.StandardCharsets.{ISO_8859_1, UTF_8}

import scala.collection.mutable
import scala.util.matching.Regex

import org.apache.spark.scheduler.{SparkListener, SparkListenerEvent}
import org.apache.spark.sql.doyen.ConnectSessions

/** A query or command of a client. `status` is as that of a job. */
private final case class ConnectQuery(
    id: String,
    user: String,
    session: String,
    text: String,
    started: Long,
    status: String = "RUNNING",
    ended: Option[Long] = None)

/** Follows the queries of Spark Connect by Spark's events, and writes them to the context's log. */
private final class ConnectQueries extends SparkListener {
  import ConnectQueries._

  /** By their job tags, oldest first. */
  private val queries = mutable.LinkedHashMap.empty[String, ConnectQuery]

  /** By user and session, newest first. */
  def all: Map[(String, String), List[ConnectQuery]] =
    synchronized(queries.values.toList).reverse.groupBy(query => query.user -> query.session)

  def forgetUnless(isOpen: ((String, String)) => Boolean): Unit = synchronized {
    queries --= queries.collect { case (tag, query) if !isOpen(query.user -> query.session) => tag }.toList
  }

  /** For a query that Spark no longer has: it drops events when its queue is full. */
  def forgetRunning(query: ConnectQuery): Unit = synchronized {
    queries --= queries.collect { case (tag, `query`) if query.ended.isEmpty => tag }.toList
  }

  override def onOtherEvent(event: SparkListenerEvent): Unit = {
    def field[T](name: String): T = event.getClass.getMethod(name).invoke(event).asInstanceOf[T]
    event.getClass.getName match {
      case Event("Started") =>
        val user = ConnectSessions.userName(field[String]("userId"))
        val text = summary(field[String]("statementText"))
        val (id, session) = (field[String]("operationId"), field[String]("sessionId"))
        synchronized(queries(field[String]("jobTag")) = ConnectQuery(id, user, session, text, field[Long]("eventTime")))
      case Event(kind) =>
        Ends.get(kind).foreach(end(field[String]("jobTag"), _, field[Long]("eventTime")))
      case _ =>
    }
  }

  private def end(tag: String, status: String, time: Long): Unit = synchronized {
    for (query <- queries.get(tag) if query.ended.isEmpty) {
      queries(tag) = query.copy(status = status, ended = Some(time))
      ConnectClients.log(s"query ${query.id} of ${ConnectClients.shown(query.user)} has ended as $status after ${time - query.started} ms")
      val ended = queries.toList.filter { case (_, other) =>
        other.ended.isDefined && other.session == query.session && other.user == query.user
      }
      queries --= ended.sortBy(_._2.ended).dropRight(EndedMax).map(_._1)
    }
  }
}

private object ConnectQueries {
  private val Event = (Regex.quote(ConnectService.ServicePackage) + "\\.SparkListenerConnectOperation(\\w+)").r

  /** A query is closed without another end if its client has abandoned it. */
  private val Ends = Map("Finished" -> "FINISHED", "Failed" -> "ERROR", "Canceled" -> "KILLED", "Closed" -> "KILLED")

  private val EndedMax = 5
  private val TextCharsMax = 200

  /** In protobuf's text format: Spark 3.5 has the field `sql`, and 4 `query`. */
  private val Sql = """(?m)^\s*sql(?:_command)? \{\s*(?:sql|query): "(.*)$""".r
  private val Operator = """(?m)(?:\A|^\s*(?:root|command|input|left) \{)\s*(?:common \{(?s:.*?)\}\s*)?(\w+) \{""".r
  private val Escape = """\\([0-7]{3}|.)""".r

  /** Of a data frame only the operators are shown, since its options may hold secrets. */
  private def summary(plan: String): String = {
    val sql = Sql.findFirstMatchIn(plan).map(found => unescaped(found.group(1).stripSuffix("\"").take(4 * TextCharsMax)))
    val operators = Operator.findAllMatchIn(plan).map(_.group(1)).filterNot(_.startsWith("sql")).take(8).toList
    (sql.toList ++ operators.reverse).mkString(" | ").trim.replaceAll("\\s+", " ").take(TextCharsMax)
  }

  /** Bytes beyond ASCII are written in octal. */
  private def unescaped(text: String): String = {
    val bytes = Escape.replaceAllIn(text, found => Regex.quoteReplacement(found.group(1) match {
      case "n" | "r" | "t" => " "
      case octal if octal.length == 3 => Integer.parseInt(octal, 8).toChar.toString
      case other => other
    }))
    new String(bytes.getBytes(ISO_8859_1), UTF_8)
  }
}
