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
import org.apache.spark.util.{ShutdownHookManager, Utils}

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

  /** Runs at the JVM's exit: after Spark's stop, and while the folders of `unpacked` are there. */
  def beforeUnpackedAreDeleted(work: () => Unit): Unit =
    ShutdownHookManager.addShutdownHook(ShutdownHookManager.TEMP_DIR_SHUTDOWN_PRIORITY + 1)(work)

  /** When Spark had fetched the files of its settings: it registers the driver's executor next. */
  def fetchedAt(context: SparkContext): Long =
    context.statusStore.executorSummary(SparkContext.DRIVER_IDENTIFIER).addTime.getTime

  /** The names of what Spark itself writes into `SparkFiles`, apart from the settings' archives. */
  def fetchedNames(context: SparkContext): Set[String] = {
    val late = context.allAddedArchives.filter(_._2 != context.startTime)
    // On YARN in client mode they are not added: PySpark copies them once the context has started.
    val copied = context.conf.get("spark.submit.pyFiles", "").split(',').map(new File(_).getName)
    (context.allAddedFiles ++ context.allAddedJars ++ late).keySet.flatMap { entry =>
      val uri = Utils.resolveURI(entry)
      Option(uri.getFragment).toSet + new File(uri.getPath).getName
    } ++ copied
  }

  /** The exit code of a script that `PythonRunner` has run. */
  def exitCodeOf(error: Throwable): Option[Int] = error match {
    case exit: SparkUserAppException => Some(exit.exitCode)
    case _ => None
  }

  /** Whether a session can change the setting. It can change those that Spark does not know. */
  def isOfSession(key: String): Boolean =
    areDeclared && !SQLConf.isStaticConfigKey(key) &&
      (key.startsWith("spark.sql.") || SQLConf.containsConfigKey(key) || ConfigEntry.findEntry(key) == null)

  /** Spark learns of a setting when the object that declares it is first used. */
  private lazy val areDeclared = {
    val ofCore = Seq("package", "Kryo", "Network", "Python", "R", "Status", "Streaming", "UI")
    val ofHive = Seq("sql.hive.HiveUtils").filter(_ => SharedSparkContext.hasHive)
    val owners = ofCore.map("internal.config." + _) ++ ofHive :+ "streaming.StreamingConf"
    // A Spark that lacks the object lacks its settings too.
    owners.foreach(name => Try(Class.forName(s"org.apache.spark.$name$$")))
    true
  }
}
