package doyen.host

import java.io.{File, FileOutputStream}

import scala.collection.mutable
import scala.util.Try
import scala.util.control.NonFatal

import com.fasterxml.jackson.databind.ObjectMapper
import org.apache.spark.sql.{AnalysisException, SparkSession}
import org.apache.spark.sql.catalyst.parser.ParseException
import org.apache.spark.sql.doyen.{ArrowPieces, Lookups, QueryRows, SqlVariables}
import org.apache.spark.sql.execution.command.{ResetCommand, SetCommand}

/**
 * A job that runs SQL statements. The rows of the last one go to the driver, a piece at a time:
 * the driver asks for a piece, and this writes it to a file and says so.
 *
 * The constructor checks the job's configuration, and throws `Refusal`.
 */
private[doyen] final class SqlQuery(shared: Shared, job: Job, request: Message) {
  import SqlQuery._

  private val config = Json.readTree(new File(request.text("config"))).path("doyen")
  if (!config.path("sql").isTextual) {
    throw Refusal.invalid("the job has no query: send it to POST /contexts/<name>/sql")
  }
  // A query with a session has in `sql` what makes an older driver fail.
  private val text = config.path(List("script", "statements").find(config.has).getOrElse("sql")).asText
  private val statements = SqlScript.split(text).toVector
  private val requested = new Message(config.path("session"))
  private val settings = sessionSettings()
  private val parameters = SqlParameters.read(config.path("parameters"))
  private val warnings = mutable.Buffer.empty[String]

  def run(): Unit = SqlWarnings.collect(job, warn) {
    for (name <- parameters.keys if !statements.exists(_.uses(name))) {
      warn(s"no statement uses the parameter $name")
    }
    val kept = requested.optional("name").map { name =>
      shared.sqlSessions.enter(request.text("user"), name, requested.flag("resumes"), job)
    }
    def fresh() = kept.fold(shared.caches.freshSession())(Lookups.freshCopy)
    if (statements.size > 1) parseAll(configured(fresh()))
    val session = configured(kept.getOrElse(fresh()))
    // `ADD JAR` lasts for the context, but Spark gives its classes only to the thread that ran it.
    val added = session.sharedState.jarClassLoader
    if (added.getURLs.nonEmpty) Thread.currentThread.setContextClassLoader(added)
    try statements.indices.foreach { index =>
      if (Thread.interrupted() || job.isCancelled) throw new InterruptedException
      try Summaries.ofStatement(shared.context, job.id, statements(index).text) {
        QueryRows.within(session)(execute(session, index))
      } catch {
        case error @ (NonFatal(_) | _: StackOverflowError) => throw failed(index, index, error)
      }
    } finally Lookups.forget(session)
  }

  /** As in `spark-sql`, a variable is a setting. No value is shown, since it may be a secret. */
  private def sessionSettings(): Map[String, String] = {
    val (ofSpark, variables) = requested.map("variables").partition(_._1.startsWith("spark."))
    val (own, fixed) =
      (requested.map("conf") ++ ofSpark).partition(pair => RunSettings.isOfSession(pair._1))
    for ((key, value) <- fixed if !shared.context.getConf.getOption(key).contains(value)) {
      throw Refusal.invalid(
        s"a query cannot change the setting $key: leave it out, or create the context with it")
    }
    own ++ variables
  }

  private def configured(session: SparkSession): SparkSession = {
    SqlVariables.setEnvironment(session, requested.map("secretEnv"))
    // Unless it is asked to bind them, Spark 4.1 writes parameters into the text. There `5-:n` with
    // -1 begins a comment, and a timestamp loses its offset.
    if (parameters.nonEmpty && session.conf.isModifiable(BindParameters)) {
      session.conf.set(BindParameters, "true")
    }
    for ((key, value) <- settings) {
      try session.conf.set(key, value)
      catch {
        case NonFatal(error) =>
          throw new doyen.QueryFailed(s"the setting $key is invalid: ${error.getMessage}", error)
      }
    }
    session
  }

  /** Finds syntax errors before anything has run. A `SET` may change how later statements parse. */
  private def parseAll(session: SparkSession): Unit = {
    val parser = session.sessionState.sqlParser
    for ((statement, index) <- statements.zipWithIndex) {
      try QueryRows.within(session)(parser.parsePlan(statement.text)) match {
        case set @ SetCommand(Some((_, Some(_)))) => Try(set.run(session))
        case reset: ResetCommand => Try(reset.run(session))
        case _ =>
      } catch {
        // Spark 4.1 has statements that it accepts only with their parameters.
        case error: ParseException
            if parameters.keys.exists(statement.uses) &&
              !error.getMessage.contains("PARSE_SYNTAX_ERROR") =>
        case NonFatal(error) => throw failed(index, 0, error)
      }
    }
  }

  private def execute(session: SparkSession, index: Int): Unit = {
    val statement = statements(index)
    val used = parameters.filter { case (name, _) => statement.uses(name) }
    val execution = session.sql(statement.text, used).queryExecution
    if (index == statements.size - 1) {
      val columns = execution.analyzed.schema
      val pieces = new ArrowPieces(columns, request.number("piece_bytes_max"), send)
      try {
        val limit = QueryRows.Limit(request.number("bytes_max"), request.text("too_large"))
        QueryRows.foreach(shared.context, execution, limit)(pieces.add)
        pieces.finish()
      } finally pieces.close()
    } else if (execution.analyzed.output.nonEmpty && statement.keyword != "SET") {
      val count = QueryRows.count(execution)
      if (count > 0) {
        warn(
          s"statement ${index + 1} (line ${statement.line}) returned $count " +
            s"${if (count == 1) "row" else "rows"}; only the rows of the last statement are kept")
      }
    }
  }

  private def send(piece: ArrowPieces.Piece): Unit = {
    job.pieceRequests.acquire()
    val file = new FileOutputStream(request.text("piece"))
    try piece.bytes.writeTo(file)
    finally file.close()
    shared.channel.send(
      "piece",
      "job" -> job.id,
      "rows" -> piece.rows,
      "is_last" -> piece.isLast,
      "warnings" -> shownWarnings)
  }

  private def shownWarnings: List[String] = {
    val (shown, more) = synchronized(warnings.toList).splitAt(WarningsMax)
    if (more.isEmpty) shown else shown :+ s"the job's log has ${more.size} more"
  }

  private def warn(text: String): Unit = {
    synchronized(warnings += text)
    job.report(text)
  }

  /** @param ran how many statements have run to their end */
  private def failed(index: Int, ran: Int, error: Throwable): Throwable = {
    val line = statements(index).line + (error match {
      case analysis: AnalysisException => analysis.line.fold(0)(_ - 1)
      case _ => 0
    })
    val place = s"statement ${index + 1} of ${statements.size}, line $line"
    val before = ran match {
      case _ if statements.size == 1 => ""
      case 0 => "; no statement ran before it"
      case 1 => "; statement 1 has run"
      case _ => s"; statements 1 to $ran have run"
    }
    val reason = error match {
      case _: StackOverflowError => "it is nested too deeply"
      // Without the plan, and without the line within the statement.
      case analysis: AnalysisException if !analysis.isInstanceOf[ParseException] =>
        analysis.getSimpleMessage.replaceFirst(";( line \\d+)?( pos \\d+)?$", "")
      case _ =>
        val message = Errors.describe(error, _ => false)("message")
        if (!error.isInstanceOf[ParseException]) message
        else message.replaceFirst(" ?\\(line \\d+, pos(ition)? \\d+\\)", "")
    }
    // A failed query has no result for them, and they may name the cause.
    val warned = shownWarnings.map("\nwarning: " + _).mkString
    new doyen.QueryFailed(s"$place$before: ${reason.trim}$warned", error)
  }
}

private[doyen] object SqlQuery {
  val MainClass = "doyen:sql"

  private val Json = new ObjectMapper
  private val WarningsMax = 9
  private val BindParameters = "spark.sql.legacy.parameterSubstitution.constantsOnly"

  /** The driver makes the job's result. */
  def prepare(shared: Shared, job: Job, request: Message): () => Any = {
    val query = new SqlQuery(shared, job, request)
    shared.jobJars.enter(job)
    () => {
      query.run()
      None
    }
  }
}
