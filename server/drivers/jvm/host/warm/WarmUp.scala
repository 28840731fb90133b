package doyen.host

import java.io.{ByteArrayInputStream, File}
import java.net.URL
import java.nio.charset.StandardCharsets.UTF_8
import java.nio.file.Files
import java.util.Collections
import java.util.concurrent.{ExecutionException, FutureTask}

import scala.collection.JavaConverters._

import org.apache.commons.io.FileUtils
import org.apache.hadoop.conf.Configuration
import org.apache.logging.log4j.core.LoggerContext
import org.apache.logging.log4j.core.config.{ConfigurationSource, Configurator}
import org.apache.logging.log4j.status.StatusLogger
import org.apache.spark.deploy.SparkSubmit
import org.apache.spark.sql.doyen.WarmReset

/** Runs `WarmQueries` on a local Spark that sees nothing of the site, and removes its traces. */
private[doyen] object WarmUp {
  /** Nothing of the site has this name. */
  val Name = s"doyen-warm-up-${System.currentTimeMillis}"

  private val CallerContext = "hadoop.caller.context.enabled"
  private val Logging =
    """rootLogger.level = info
      |rootLogger.appenderRef.none.ref = none
      |appender.none.type = Null
      |appender.none.name = none""".stripMargin

  private lazy val logging: LoggerContext = {
    val text = new ByteArrayInputStream(Logging.getBytes(UTF_8))
    Configurator.initialize(null, new ConfigurationSource(text, new File("warm-up.properties")))
  }

  /** Call it before anything logs, or Log4j opens the site's appenders. */
  def useLoggingOfWarmUp(): Unit =
    if (logging == null || !logging.getConfiguration.getAppenders.containsKey("none")) {
      throw Unfit("the warm-up cannot configure Log4j")
    }

  /** Log4j looks for its configuration as in a new JVM. */
  def useLoggingOfSite(): Unit = {
    // The warm-up's configuration has sent Log4j's own errors to standard output.
    StatusLogger.getLogger.reset()
    logging.setConfigLocation(null)
    WarmReset.logging()
  }

  def run(template: Map[String, String]): WarmProperties = {
    val folder = Files.createTempDirectory(Name).toFile
    val properties = new WarmProperties
    val loader = new WithoutSite
    val reset = new WarmReset
    val empty = Files.createFile(new File(folder, "empty").toPath).toString
    val options = settings(template, folder, empty).flatMap { case (key, value) =>
      Seq("--conf", s"spark.$key=$value")
    }
    val main = Seq("--class", "doyen.host.WarmQueries", "spark-internal", folder.getPath)
    val variables = Map("SPARK_LOCAL_IP" -> "127.0.0.1", "SPARK_LOCAL_DIRS" -> folder.getPath)
    OwnJvm.withVariables(variables) {
      properties.during {
        inThread(loader) {
          WarmReset.isolate(Name)
          SparkSubmit.main((Seq("--properties-file", empty) ++ options ++ main).toArray)
        }
      }
    }
    loader.isHiding = false
    reset.run()
    FileUtils.deleteDirectory(folder)
    properties
  }

  private def settings(template: Map[String, String], folder: File, empty: String) = Seq(
    "master" -> "local[2]",
    "submit.deployMode" -> "client",
    "app.name" -> Name,
    "authenticate" -> true,
    "driver.host" -> "127.0.0.1",
    "driver.bindAddress" -> "127.0.0.1",
    "metrics.conf" -> empty,
    // Only where the run's UI is as open.
    "ui.enabled" ->
      (template.get("spark.ui.enabled").contains("true") && !template.contains("spark.ui.filters")),
    "ui.port" -> 0,
    "sql.shuffle.partitions" -> 4,
    "sql.warehouse.dir" -> new File(folder, "tables"),
    // Its threads would stay for a minute.
    "hadoop.parquet.hadoop.vectored.io.enabled" -> false,
    // A JVM takes the next three only once.
    "sql.defaultUrlStreamHandlerFactory.enabled" -> false,
    "memory.unmanagedMemoryPollingInterval" -> "0s",
    s"hadoop.$CallerContext" -> ofSite.getBoolean(CallerContext, false))

  /** With the files that Hadoop and Spark have added when the first task runs. */
  private def ofSite: Configuration = {
    val site = new Configuration
    Seq("mapred", "yarn", "hdfs", "hive").foreach(name => site.addResource(s"$name-site.xml"))
    site
  }

  /** The thread takes its thread locals and its class loader with it. */
  private def inThread(loader: ClassLoader)(work: => Unit): Unit = {
    val task = new FutureTask[Unit](() => work)
    val thread = new Thread(task, Name)
    thread.setContextClassLoader(loader)
    thread.start()
    thread.join()
    try task.get()
    catch { case error: ExecutionException => throw error.getCause }
  }

  /** Hides the site's files for Hadoop and Hive, and the plug-ins of jars that it has added. */
  final class WithoutSite extends ClassLoader(ClassLoader.getSystemClassLoader) {
    private val Plugins = """META-INF/services/org\.apache\.(spark\.sql\..*|hadoop\.fs\.FileSystem)"""
    private val OwnJars = ".*/(spark-sql_|hadoop-client-api-|hadoop-common-)[^/]*!/.*"

    @volatile var isHiding = true

    override def getResource(name: String): URL =
      if (isHiding && name.endsWith("-site.xml")) null else super.getResource(name)

    override def getResources(name: String): java.util.Enumeration[URL] = {
      val all = super.getResources(name)
      if (!isHiding || !name.matches(Plugins)) all
      else Collections.enumeration(all.asScala.filter(_.getPath.matches(OwnJars)).toList.asJava)
    }
  }
}
