package org.apache.spark.sql.doyen

import java.io.File

import scala.collection.concurrent.TrieMap

import org.apache.spark.{JobArtifactSet, SparkContext}
import org.apache.spark.sql.{SparkSession, SparkSessionExtensions}
import org.apache.spark.util.Utils

/** What Spark Connect's sessions need of Spark beyond its public API, to run beside jobs. */
object ConnectInternals {

  /** Keeps the artifacts of sessions from the tasks of jobs. */
  def separateArtifacts(context: SparkContext): Unit = context match {
    case shared: SharedSparkContext => shared.hasConnectSessions = true
    case _ =>
  }

  /**
   * On Spark 3.5 the tasks of a session get only the jars that it has added. They also need those
   * of the context, and `jar`, which is Spark Connect's own.
   */
  def shareJars(session: SparkSession, jar: Option[File]): Unit = {
    val context = session.sparkContext
    if (!context.isLocal) {
      jar.foreach(file => context.addJar(file.getPath))
      val paths = context.jars.map(Utils.resolveURI(_).getPath) ++ jar.map(_.getPath)
      val names = paths.map(new File(_).getName).toSet
      val jars = context.allAddedJars.filter { case (uri, _) => names(Internals.fileName(uri)) }
      // A check rule runs on the session's thread before each of its queries.
      Internals.read[SparkSessionExtensions](session, "extensions").injectCheckRule { _ => _ =>
        for (state <- JobArtifactSet.getCurrentJobArtifactState) {
          context.addedJars.getOrElseUpdate(state.uuid, TrieMap.empty[String, Long]) ++= jars
        }
      }
    }
  }

  /** A session of Spark 4 whose `newSession()`s each have artifacts of their own, unlike jobs. */
  def isolatingSession(session: SparkSession): SparkSession = {
    val base = session.newSession()
    val options = Internals.field(base, "initialSessionOptions")
    val isolation = Seq("enabled", "alwaysApplyClassloader")
      .map(name => s"spark.sql.artifact.isolation.$name" -> "true")
    options.set(base, options.get(base).asInstanceOf[Map[String, String]] ++ isolation)
    base
  }
}
