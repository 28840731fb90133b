package spark.jobserver.util

import java.security.SecureRandom
import java.util.concurrent.TimeUnit

import scala.util.Random

import com.typesafe.config.Config
import doyen.api.LaunchSettings
import doyen.api.LaunchSettings.below
import org.apache.spark.SparkConf
import py4j.GatewayServer

/** Chooses the Spark master. The setting `spark.master-provider` names an object of this type. */
trait SparkMasterProvider {
  def getSparkMaster(config: Config): String
}

object SparkMasterProvider {
  val SparkMasterProperty = "spark.master-provider"

  def fromConfig(config: Config): SparkMasterProvider =
    if (config.hasPath(SparkMasterProperty)) {
      val name = config.getString(SparkMasterProperty) + "$"
      val module = Class.forName(name, true, Thread.currentThread.getContextClassLoader)
      module.getField("MODULE$").get(null).asInstanceOf[SparkMasterProvider]
    } else DefaultSparkMasterProvider
}

object DefaultSparkMasterProvider extends SparkMasterProvider {
  def getSparkMaster(config: Config): String = config.getString("spark.master")
}

object SparkJobUtils {
  val SPARK_PROXY_USER_PARAM = "spark.proxy.user"
  val NameContextDelimiter = "~"

  /** Lists that the driver has already resolved or extended. A factory can only add to them. */
  private val Lists = Set(
    "spark.jars",
    "spark.files",
    "spark.archives",
    "spark.submit.pyFiles",
    "spark.plugins",
    "spark.yarn.tags",
    "spark.sql.streaming.streamingQueryListeners")

  /** The launch has settled these: a worker has its own copy of each file, a proxy user no keytab. */
  private val Settled = Set(
    "spark.master",
    "spark.kerberos.keytab",
    "spark.kerberos.principal",
    "spark.kubernetes.driver.pod.name",
    "spark.kubernetes.executor.podTemplateFile",
    "spark.yarn.keytab",
    "spark.yarn.principal")

  private val ShortNames =
    Map("num-cpu-cores" -> "spark.cores.max", "memory-per-node" -> "spark.executor.memory")

  /** The driver's Spark configuration, with the settings of Spark in `contextConfig`. */
  def configToSparkConf(config: Config, contextConfig: Config, contextName: String): SparkConf = {
    val conf = new SparkConf().setIfMissing("spark.app.name", contextName)
    if (config.hasPath("spark.master") || config.hasPath(SparkMasterProvider.SparkMasterProperty)) {
      conf.setMaster(SparkMasterProvider.fromConfig(config).getSparkMaster(config))
    }
    def forSpark(all: Map[String, String]) =
      below(all, "spark.", "spark.") ++ below(all, "passthrough.", "")
    // The setting would put the value into the specification of each executor's pod.
    def comesFromSecret(key: String) = key.startsWith("spark.executorEnv.") &&
      conf.contains(key.replace("executorEnv", "kubernetes.executor.secretKeyRef"))
    def items(list: Option[String]) =
      list.toSeq.flatMap(_.split(',')).map(_.trim).filter(_.nonEmpty)
    val changed = LaunchSettings.changed(contextConfig)
    val isChanged = forSpark(changed).keySet
    for ((name, key) <- ShortNames; value <- changed.get(name)) conf.set(key, value)
    forSpark(LaunchSettings.chosenOrChanged(contextConfig)).foreach {
      case (key, _) if (Lists(key) || Settled(key)) && !isChanged(key) =>
      case (key, value) if Lists(key) =>
        val added = items(Some(value)).diff(items(LaunchSettings.get(key)))
        conf.set(key, (items(conf.getOption(key)) ++ added).distinct.mkString(","))
      case (key, value) => if (!comesFromSecret(key)) conf.set(key, value)
    }
    conf
  }

  /** The settings below `hadoop`, without that prefix. */
  def getHadoopConfig(config: Config): Map[String, String] =
    below(LaunchSettings.flatten(config), "hadoop.", "")

  /** How the names of a proxy user's contexts begin. */
  def userNamePrefix(userName: String): String =
    userName.replace(NameContextDelimiter, NameContextDelimiter * 2) + NameContextDelimiter

  /** With `filter`, the names that have the user's prefix, without it. */
  def removeProxyUserPrefix(
      userName: => String,
      contextNames: Seq[String],
      filter: Boolean): Seq[String] =
    if (filter) {
      val prefix = userNamePrefix(userName)
      val rests = contextNames.filter(_.startsWith(prefix)).map(_.stripPrefix(prefix))
      rests.filter(rest => rest.nonEmpty && !rest.startsWith(NameContextDelimiter))
    } else contextNames

  def getMaxRunningJobs(config: Config): Int = {
    val key = "spark.jobserver.max-jobs-per-context"
    if (config.hasPath(key)) config.getInt(key) else Runtime.getRuntime.availableProcessors
  }

  /** In seconds. */
  def getContextCreationTimeout(config: Config): Int = timeout(config, "context-creation-timeout")

  /** In seconds. */
  def getContextDeletionTimeout(config: Config): Int = timeout(config, "context-deletion-timeout")

  /** In seconds. */
  def getForkedJVMInitTimeout(config: Config): Long =
    Seq("spark.context-settings.forked-jvm-init-timeout", "forked-jvm-init-timeout")
      .find(config.hasPath)
      .fold(30L)(config.getDuration(_, TimeUnit.SECONDS))

  private def timeout(config: Config, name: String): Int = {
    val isYarn = config.hasPath("spark.master") && config.getString("spark.master") == "yarn"
    val (key, default) =
      if (isYarn) (s"spark.jobserver.yarn-$name", 40) else (s"spark.jobserver.$name", 15)
    if (config.hasPath(key)) config.getDuration(key, TimeUnit.SECONDS).toInt else default
  }
}

/** The names of the settings that spark-jobserver's factories read. */
object JobserverConfig {
  val STOP_CONTEXT_ON_JOB_ERROR = "stop-context-on-job-error"
  val IS_SPARK_SESSION_HIVE_ENABLED = "spark.session.hive.enabled"
}

/** A Py4J gateway on loopback, for jobs that start Python themselves. */
class JobserverPy4jGateway {
  private val token = new Random(new SecureRandom).alphanumeric.take(50).mkString
  private var gateway: GatewayServer = _

  /** Starts the gateway with this entry point. */
  def getGatewayPort(endpoint: Any): String = synchronized {
    val builder = new GatewayServer.GatewayServerBuilder(endpoint)
    gateway = builder.javaPort(0).authToken(token).build()
    gateway.start()
    gateway.getListeningPort.toString
  }

  def getToken(): String = token

  def getGateway(): GatewayServer = synchronized(gateway)

  def stop(): Unit = synchronized(Option(gateway).foreach(_.shutdown()))
}
