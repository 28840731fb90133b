package org.apache.spark.sql.doyen

import java.io.File
import java.util.concurrent.atomic.AtomicReference

import scala.util.Try

import org.apache.hadoop.security.Credentials
import org.apache.spark.{SparkContext, SparkEnv, SparkUserAppException}
import org.apache.spark.deploy.SparkHadoopUtil
import org.apache.spark.internal.config.ConfigEntry
import org.apache.spark.scheduler.cluster.CoarseGrainedSchedulerBackend
import org.apache.spark.sql.internal.SQLConf
import org.apache.spark.util.Utils

/** What running applications needs of Spark beyond its public API. Tested with 3.5 and 4.1. */
object SubmitInternals {

  /**
   * The running context. Until there is one, this initialises only `SparkEnv`: two threads that
   * initialise Spark's other objects in different orders can deadlock.
   */
  def activeContext: Option[SparkContext] =
    Option(SparkEnv.get).flatMap(_ => SparkContext.getActive)

  /** The delegation tokens that the scheduler gives to executors, if it has any. */
  def executorCredentials(context: SparkContext): Option[Credentials] = Try {
    val fields = classOf[CoarseGrainedSchedulerBackend].getDeclaredFields
    val field = fields.filter(_.getName.endsWith("delegationTokens")).head
    field.setAccessible(true)
    val tokens = field.get(context.schedulerBackend).asInstanceOf[AtomicReference[Array[Byte]]]
    Option(tokens.get).map(SparkHadoopUtil.get.deserialize)
  }.toOption.flatten

  /** The content of an archive, in a folder that is deleted when the JVM exits. */
  def unpacked(archive: File): File = {
    val content = new File(Utils.createTempDir(), "content")
    Utils.unpack(archive, content)
    content
  }

  /** The exit code of a script that `PythonRunner` has run. */
  def exitCodeOf(error: Throwable): Option[Int] = error match {
    case exit: SparkUserAppException => Some(exit.exitCode)
    case _ => None
  }

  /** Whether a session can change the setting. It can change those that Spark does not know. */
  def isOfSession(key: String): Boolean =
    if (key.startsWith("spark.sql.")) !SQLConf.isStaticConfigKey(key)
    else ConfigEntry.findEntry(key) == null
}
