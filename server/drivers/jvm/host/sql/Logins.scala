package doyen.host

import java.util.concurrent.{CompletableFuture, TimeUnit, TimeoutException}

import scala.collection.mutable

import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.catalyst.CurrentUserContext
import org.apache.spark.sql.catalyst.expressions.{CurrentUser, Literal}
import org.apache.spark.sql.catalyst.plans.logical.{Command, LogicalPlan, ParsedStatement, WithCTE}
import org.apache.spark.sql.catalyst.rules.Rule
import org.apache.spark.sql.catalyst.trees.TreePattern.CURRENT_LIKE
import org.apache.spark.sql.doyen.ConnectSessions

/**
 * Makes `current_user()` the login of whoever runs a query.
 *
 * In a shared context a rule replaces it after the analysis, and before Spark looks into its cache. So
 * a view has the name of its reader, and no user gets rows that were cached for another. The default of
 * a column is computed earlier, from Spark's own thread-local name, so that is set too.
 */
object Logins {

  /** Beyond those of the jobs that run, for threads that outlive their job. */
  private val RememberedMax = 10000

  /** A Python process gets its job on another channel than this JVM. */
  private val ArrivesWithinS = 30L

  @volatile private[host] var areUsed = false

  /** `None` for a job without a login. */
  private val ofJobs = mutable.LinkedHashMap.empty[String, CompletableFuture[Option[String]]]

  /** For a JVM that runs one application. The threads that this one starts inherit it. */
  private[host] def setForApplication(task: Message): Unit =
    task.optional("login").foreach(CurrentUserContext.CURRENT_USER.set)

  private[host] def note(job: String, login: Option[String]): Unit = entry(job).complete(login)

  /** The calling thread begins to work for this job. */
  private[host] def join(job: String): Unit = if (areUsed) setForThread(of(job))

  /** The threads of Spark Connect join nothing, so this rule of the analysis sets their name. */
  def ruleForCommands(session: SparkSession): Rule[LogicalPlan] = new Rule[LogicalPlan] {
    override def apply(plan: LogicalPlan): LogicalPlan = {
      val writes = plan.isInstanceOf[Command] || plan.isInstanceOf[ParsedStatement] || plan.isInstanceOf[WithCTE]
      if (areUsed && ConnectSessions.haveLogins && writes) {
        ConnectSessions.userOf(session).foreach(CurrentUserContext.CURRENT_USER.set)
      }
      plan
    }
  }

  private def setForThread(login: Option[String]): Unit =
    login.fold(CurrentUserContext.CURRENT_USER.remove())(CurrentUserContext.CURRENT_USER.set)

  def rule(session: SparkSession): Rule[LogicalPlan] = new Rule[LogicalPlan] {
    override def apply(plan: LogicalPlan): LogicalPlan =
      if (!areUsed || !plan.containsPattern(CURRENT_LIKE)) plan
      else {
        lazy val login = current(session)
        plan.transformDownWithSubqueries { case node =>
          node.transformExpressions { case user: CurrentUser => login.map(Literal(_)).getOrElse(user) }
        }
      }
  }

  /** Throws if it cannot be known, since a view may filter rows by it. */
  private def current(session: SparkSession): Option[String] =
    ConnectSessions.userOf(session) match {
      case Some(user) => Some(user).filter(_ => ConnectSessions.haveLogins)
      case None =>
        Ownership.current.toList.flatMap(_.candidates).map(of).distinct match {
          case Nil => None
          case List(only) => only
          case _ => throw unknown("a thread pool runs this query, and jobs of several users use that pool")
        }
    }

  private def of(job: String): Option[String] =
    try entry(job).get(ArrivesWithinS, TimeUnit.SECONDS)
    catch { case _: TimeoutException => throw unknown(s"job $job has ended long ago") }

  private def entry(job: String): CompletableFuture[Option[String]] = synchronized {
    if (ofJobs.size > RememberedMax) ofJobs.keysIterator.find(Jobs.find(_).isEmpty).foreach(ofJobs -= _)
    ofJobs.getOrElseUpdate(job, new CompletableFuture)
  }

  private def unknown(why: String) = new IllegalStateException(s"current_user() is not known: $why")
}
