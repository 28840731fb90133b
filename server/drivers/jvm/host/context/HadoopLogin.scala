package doyen.host

import java.time.Instant
import java.time.temporal.ChronoUnit.SECONDS

import scala.collection.JavaConverters._
import scala.util.Try

import org.apache.hadoop.conf.Configuration
import org.apache.hadoop.security.UserGroupInformation
import org.apache.hadoop.security.token.TokenIdentifier
import org.apache.hadoop.security.token.delegation.AbstractDelegationTokenIdentifier
import org.apache.spark.{SparkConf, SparkContext}
import org.apache.spark.sql.doyen.SubmitInternals

/** What a context holds of a Hadoop with Kerberos, and for how long. */
private[doyen] final class HadoopLogin(context: SparkContext) {
  import HadoopLogin._

  /** When the first of the delegation tokens ends, unless Spark replaces them. */
  val expiry: Option[Instant] =
    if (!UserGroupInformation.isSecurityEnabled || isRenewed) None
    else tokens.map(endOf).reduceOption(_ min _).map(Instant.ofEpochMilli(_).truncatedTo(SECONDS))

  /** A restart must come before jobs fail, also if the clocks of hosts differ. */
  private val lastUseMs = expiry.map(_.toEpochMilli).filter(restartHelps).map { end =>
    end - ((end - context.startTime) / 10).min(MarginMs)
  }

  def isAboutToExpire: Boolean = lastUseMs.exists(_ <= System.currentTimeMillis)

  def describeExpiry: Option[String] = expiry.map { time =>
    val why = if (isProxied) "for a proxy user" else "without spark.kerberos.keytab"
    s"the Hadoop delegation tokens expire at $time, and Spark cannot replace them $why"
  }

  /** Tokens from outside may be renewed there, and the next attempt would get the same ones. */
  private def restartHelps(end: Long): Boolean =
    end > context.startTime && !context.getConf.contains("spark.kubernetes.kerberos.tokenSecret.name")

  private def user = UserGroupInformation.getCurrentUser

  private def isProxied: Boolean = context.getConf.get("spark.proxy.user", "").nonEmpty

  private def isRenewed: Boolean = !isProxied && {
    val conf = context.getConf
    if (conf.get("spark.kerberos.renewal.credentials", "") == "ccache") user.hasKerberosCredentials
    else conf.contains("spark.kerberos.principal")
  }

  /** The thread of `Agent` does not run as the proxy user, and so lacks its tokens. */
  private def tokens: List[AbstractDelegationTokenIdentifier] =
    SubmitInternals.executorCredentials(context).getOrElse(user.getCredentials)
      .getAllTokens.asScala.toList
      .filterNot(token => UnusedByTasks(token.getKind.toString))
      .flatMap(token => Try[TokenIdentifier](token.decodeIdentifier()).toOption)
      .collect { case identifier: AbstractDelegationTokenIdentifier => identifier }

  /** Only YARN extends tokens up to their maximum lifetime. */
  private def endOf(token: AbstractDelegationTokenIdentifier): Long =
    if (context.master == "yarn") token.getMaxDate
    else token.getMaxDate.min(token.getIssueDate + context.hadoopConfiguration.getLong(Interval, DayMs))
}

private[doyen] object HadoopLogin {
  private val Interval = "dfs.namenode.delegation.token.renew-interval"
  private val DayMs = 24 * 3600 * 1000L
  private val MarginMs = 60 * 1000L
  private val UnusedByTasks = Set("RM_DELEGATION_TOKEN", "TIMELINE_DELEGATION_TOKEN")

  /** Before Spark starts, since Hadoop's own error names no remedy. A factory may log in itself. */
  def check(conf: SparkConf, hasFactory: Boolean, warn: String => Unit): Unit = {
    if (!UserGroupInformation.isSecurityEnabled) return
    val user = UserGroupInformation.getCurrentUser
    val real = Option(user.getRealUser)
    val forProxyUsers = "use cluster mode with doyen.cluster-mode.impersonation-keytab"
    val rules = new Configuration().getPropsWithPrefix(s"hadoop.proxyuser.${user.getShortUserName}.")
    for (server <- real.orElse(Some(user).filterNot(_ => rules.isEmpty)) if server.hasKerberosCredentials) {
      warn(s"jobs hold the ticket of ${server.getUserName}, who may impersonate others: $forProxyUsers")
    }
    if (!(user :: real.toList).exists(it => it.hasKerberosCredentials || !it.getTokens.isEmpty)) {
      val remedy =
        if (real.isDefined) s"a proxy user gets no keytab, so $forProxyUsers"
        else "set spark.kerberos.principal and spark.kerberos.keytab, to a user who may not impersonate others"
      val text = s"Hadoop requires Kerberos, and this context has no login: $remedy"
      if (conf.get("spark.master") == "yarn" && !hasFactory) throw new IllegalStateException(text)
      warn(text)
    }
  }
}
