package org.apache.spark.sql.doyen

import org.apache.spark.SparkContext
import org.apache.spark.scheduler.{SparkListener, SparkListenerEvent}
import org.apache.spark.sql.{SparkSession, SparkSessionExtensions}
import org.apache.spark.sql.catalyst.plans.logical.LogicalPlan
import org.apache.spark.sql.execution.ui.SparkListenerSQLExecutionEnd

import _root_.doyen.host.{Logins, SqlWarnings}

/** Checks the variables and tables of every statement, whichever kind of job runs it. */
final class SqlChecks extends (SparkSessionExtensions => Unit) {
  override def apply(extensions: SparkSessionExtensions): Unit = {
    extensions.injectParser { (session, parser) =>
      SqlVariables.watch(session, parser, SqlWarnings.add)
      parser
    }
    extensions.injectCheckRule(SqlChecks.rule)
    extensions.injectResolutionRule(Logins.ruleForCommands)
    extensions.injectPlanNormalizationRule(Logins.rule)
  }
}

object SqlChecks {

  /**
   * For a shared context. All its sessions have the extensions of the first. The setting stays as
   * its user wrote it, unless a job is yet to make that session.
   */
  def install(context: SparkContext, first: Option[SparkSession]): Unit = first match {
    case None =>
      val key = "spark.sql.extensions"
      val all = context.conf.getOption(key).toList :+ classOf[SqlChecks].getName
      context.conf.set(key, all.mkString(","))
    case Some(session) =>
      // A factory may have used it.
      if (Lookups.hasStarted(session)) {
        SqlVariables.watch(session, session.sessionState.sqlParser, SqlWarnings.add)
        val analyzer = session.sessionState.analyzer
        val rules: Seq[LogicalPlan => Unit] = analyzer.extendedCheckRules :+ rule(session)
        Internals.field(analyzer, "extendedCheckRules").set(analyzer, rules)
        val state = session.sessionState
        val normalization = state.planNormalizationRules :+ Logins.rule(session)
        Internals.field(state, "planNormalizationRules").set(state, normalization)
      }
      new SqlChecks().apply(Internals.read[SparkSessionExtensions](session, "extensions"))
  }

  /** For an application's own context, whose sessions stay as `spark-submit` gives them. */
  def observe(context: SparkContext, warn: String => Unit): Unit = context.addSparkListener(new SparkListener {
    override def onOtherEvent(event: SparkListenerEvent): Unit = event match {
      case end: SparkListenerSQLExecutionEnd if end.qe != null && end.executionFailure.isEmpty =>
        new TableCheck(end.qe.sparkSession, warn).after(end.qe.analyzed)
      case _ =>
    }
  })

  private def rule(session: SparkSession): LogicalPlan => Unit = {
    val tables = new TableCheck(session, SqlWarnings.add)
    plan => {
      tables.before(plan)
      StreamPaths.check(session, plan)
    }
  }
}
