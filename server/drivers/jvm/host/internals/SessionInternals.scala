package org.apache.spark.sql.doyen

import java.io.{File, InputStream}
import java.net.{URI, URLClassLoader}
import java.nio.channels.Channels

import scala.reflect.internal.util.AbstractFileClassLoader
import scala.tools.nsc.interpreter.IMain
import scala.util.Try

import org.apache.spark.{SparkContext, SparkEnv}
import org.apache.spark.sql.{Dataset, Encoders, Row, SparkSession}
import org.apache.spark.sql.catalyst.CatalystTypeConverters
import org.apache.spark.sql.catalyst.plans.logical.LogicalPlan
import org.apache.spark.sql.internal.SQLConf
import org.apache.spark.util.Utils

/** What notebook sessions need of Spark beyond its public API. */
object SessionInternals {

  /** A new folder that executors can read through Spark's own connection, and its URI. */
  def servedFolder(context: SparkContext, name: String): (File, String) = {
    val folder = Utils.createTempDir(Utils.getLocalDir(context.getConf), name)
    folder -> context.env.rpcEnv.fileServer.addDirectory(s"/$name", folder)
  }

  def open(uri: String): InputStream = Channels.newInputStream(SparkEnv.get.rpcEnv.openChannel(uri))

  /**
   * Gives the REPL a class loader that does not refer to its compiler. Statements run with it as
   * their context loader, so Spark's generated code and pool threads keep it after the session.
   */
  def detachLoader(repl: IMain): Unit = {
    val own = repl.classLoader
    val detached = new AbstractFileClassLoader(own.root, own.getParent)
    Internals.field(repl, "_classLoader").set(repl, detached)
  }

  /** An entry of `spark.files` or its like, as Spark reads it. */
  def uriOf(entry: String): URI = Utils.resolveURI(entry)

  /** The loader to which `ADD JAR` and `CREATE FUNCTION … USING JAR` add. */
  def addedJars(session: SparkSession): URLClassLoader = session.sharedState.jarClassLoader

  /** The first rows, with `java.time`'s days and times. Those of `java.sql` lack ten days of 1582. */
  def take(frame: Dataset[Row], count: Int): Array[Row] = {
    val conf = frame.sparkSession.sessionState.conf.clone()
    conf.setConf(SQLConf.DATETIME_JAVA8API_ENABLED, true)
    QueryRows.constantRow(frame.queryExecution) match {
      case Some(row) =>
        SQLConf.withExistingConf(conf) {
          Array(CatalystTypeConverters.createToScalaConverter(frame.schema)(row).asInstanceOf[Row])
        }
      case None => frame.as(SQLConf.withExistingConf(conf)(Encoders.row(frame.schema))).take(count)
    }
  }

  /** The same data in another session. Spark 4 has moved the method. */
  def inSession(frame: Dataset[_], session: SparkSession): Dataset[_] = {
    val owner = Try[Class[_]](Class.forName("org.apache.spark.sql.classic.Dataset"))
      .getOrElse[Class[_]](classOf[Dataset[_]])
    val ofRows = owner.getMethods.filter { method =>
      method.getName == "ofRows" && method.getParameterCount == 2
    }
    val plan: LogicalPlan = frame.queryExecution.analyzed
    ofRows.head.invoke(null, session, plan).asInstanceOf[Dataset[_]]
  }

  /** The definition of a temporary view: another object once the view is replaced. */
  def view(session: SparkSession, name: String): Option[AnyRef] =
    session.sessionState.catalog.getRawTempView(name)

  /** Unlike the public method, it leaves the view's data in the cache, which sessions share. */
  def forgetView(session: SparkSession, name: String): Unit =
    session.sessionState.catalog.dropTempView(name)
}
