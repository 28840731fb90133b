package org.apache.spark.sql.doyen

import java.io.File
import java.net.URI
import java.nio.file.Files

import org.apache.hadoop.conf.Configuration
import org.apache.hadoop.fs.{FileSystem, Path}
import org.apache.spark.{SparkConf, SparkContext}
import org.apache.spark.sql.SparkSession
import org.apache.spark.util.Utils

/** Where a context keeps the definitions and the files of tables, and how each can be lost. */
final class Warehouse(conf: SparkConf, hadoop: Configuration) {
  import Warehouse._

  private val isClusterMode = conf.get("spark.submit.deployMode", "") == "cluster"

  def hasHive: Boolean = usesHive(conf)

  /** How the definitions can be lost; it continues "are in". */
  def catalogRisk: Option[String] =
    if (!hasHive) Some(InMemory)
    else if (RemoteMetastore.exists(setting(_).isDefined)) None
    else setting("javax.jdo.option.ConnectionURL").getOrElse("jdbc:derby:metastore_db") match {
      case Derby(name) if name.startsWith("//") => None
      case Derby(name) if name.startsWith("memory:") => Some(InMemory)
      case Derby(name) =>
        val home = new File(sys.props.getOrElse("derby.system.home", "")).toPath
        val database = home.resolve(name.stripPrefix("directory:")).toFile.getCanonicalFile
        riskOf(database).map("Hive's embedded metastore in " + _)
      case _ => None
    }

  /** How the files at a location can be lost; it continues "are in". */
  def filesRisk(location: URI): Option[String] = localFile(location).flatMap(riskOf)

  def localFile(location: URI): Option[File] = {
    val scheme = Option(location.getScheme).getOrElse(FileSystem.getDefaultUri(hadoop).getScheme)
    Option(location.getPath).filter(_ => scheme == "file").map(new File(_).getCanonicalFile)
  }

  def isInDriversFolder(file: File): Boolean =
    (new File("") :: driverFolders ++ ofServer.filter(_ => isClusterMode)).exists(contains(_, file))

  private def riskOf(file: File): Option[String] = {
    val spread = sys.env.get(SpreadVariable)
    if (isInDriversFolder(file)) Some("the driver's folder, which is deleted after the context ends")
    else if (spread.isDefined && ofServer.exists(contains(_, file))) {
      Some("one server's data directory, and the next driver may start on another server")
    } else if ((isClusterMode || spread.contains("hosts")) && isOnLocalDisk(file)) {
      Some("a folder on one host's disk, and the next driver may start on another host")
    } else None
  }

  private def setting(key: String): Option[String] =
    conf.getOption(key).orElse(Option(hadoop.get(key))).map(_.trim).filter(_.nonEmpty)
}

object Warehouse {

  /** The system property with the folder for Hive's tables and embedded metastore. */
  val FolderProperty = "doyen.warehouse"

  /** The system property that is set if the JVM was started as a warm spare. */
  val SpareProperty = "doyen.spare"

  /** Those that are deleted after the context ends, beside the working folder. */
  @volatile var driverFolders = List.empty[File]

  /** `servers` if the cluster has several on one host, and `hosts` if it has several hosts. */
  private val SpreadVariable = "DOYEN_CLUSTER_SPREAD"
  private val DirKey = "spark.sql.warehouse.dir"
  private val HiveDirKey = "hive.metastore.warehouse.dir"
  private val InMemory = "the driver's memory, which a restart or the context's end clears"
  private val Derby = "jdbc:derby:(?:(?=;).*;databaseName=)?([^;]*).*".r
  private val PluginFolder = """spark\.sql\.catalog\.([^.]+)\.warehouse""".r
  private val LocalDisks = Set("ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "overlay", "tmpfs")
  private val RemoteMetastore = List(
    "hive.metastore.uris",
    "hive.metastore.client.factory.class",
    "hive.imetastoreclient.factory.class")

  /** In a spare with an embedded metastore: the settings that it was started with. */
  @volatile private var awaitingOwner = Option.empty[SparkConf]

  /** Hive's defaults lie in the working folder, which is deleted with the context. */
  def configure(conf: SparkConf): SparkConf = {
    val isConfigured = Utils.getContextOrSparkClassLoader.getResource("hive-site.xml") != null ||
      conf.getAll.exists { case (key, _) => key.contains("hive.metastore.") }
    if (usesHive(conf) && !isConfigured) {
      if (sys.props.contains(SpareProperty)) awaitingOwner = Some(conf.clone())
      for (folder <- ofServer) conf.setIfMissing(DirKey, use(folder).getPath)
    }
    conf
  }

  /**
   * Gives a spare the tables of its owner. Spark has copied the settings by now, but it opens the
   * metastore only for the first statement that needs it.
   */
  def adopt(context: SparkContext, session: Option[SparkSession], folder: String): Unit =
    for (conf <- awaitingOwner) {
      val states = session.map(_.sharedState).toList
      if (states.exists(Internals.read[AnyRef](_, "externalCatalog") != null)) {
        System.err.println("doyen: this spare has opened a metastore of its own, so its tables do not last")
      } else {
        sys.props(FolderProperty) = folder
        val tables = new Path(use(new File(folder)).toURI).toString
        if (!conf.contains(DirKey)) {
          (context.conf :: states.map(_.conf)).foreach(_.set(DirKey, tables))
          (context.hadoopConfiguration :: states.map(_.hadoopConf)).foreach(_.set(HiveDirKey, tables))
          session.foreach(_.sessionState.conf.setConfString(DirKey, tables))
        }
      }
    }

  /** Puts the metastore into this folder, which Derby makes. Returns the folder for tables. */
  private def use(folder: File): File = {
    if (sys.props.getOrElseUpdate("derby.system.home", folder.getPath) == folder.getPath) {
      // Derby refuses for ever a database whose creation was killed.
      val database = new File(folder, "metastore_db")
      if (database.isDirectory && !new File(database, "service.properties").exists) {
        database.renameTo(new File(folder, s"metastore_db-incomplete-${System.currentTimeMillis}"))
      }
    }
    new File(folder, "tables")
  }

  /** For the creator of a context. There are none if its settings say nothing about tables. */
  def warnings(context: SparkContext, isHiveDefault: Boolean): List[String] = {
    val warehouse = new Warehouse(context.conf, context.hadoopConfiguration)
    def riskOf(folder: String) =
      try warehouse.filesRisk(new Path(folder).toUri)
      catch { case _: IllegalArgumentException => Some("a folder whose name is no valid path") }
    val chosen = warehouse.setting(DirKey).orElse(warehouse.setting(HiveDirKey))
    val own = Some(chosen.getOrElse(new File("spark-warehouse").toURI.toString))
      .filter(_ => if (warehouse.hasHive) !isHiveDefault && awaitingOwner.isEmpty else chosen.isDefined)
      .flatMap(dir => describe("this context's tables", warehouse.catalogRisk, riskOf(dir)))
    own.toList ++ context.conf.getAll.toList.sorted.flatMap {
      case (PluginFolder(name), dir) => describe(s"the tables of the catalog $name", None, riskOf(dir))
      case _ => None
    }
  }

  def describe(subject: String, catalog: Option[String], files: Option[String]): Option[String] = {
    val (causes, remedies) = List(
      catalog.map(place => s"the catalog is in $place" -> "a shared metastore"),
      files.map(place => s"the files are in $place" -> "a warehouse or LOCATION on shared storage")
    ).flatten.unzip
    if (causes.isEmpty) None
    else Some(
      s"$subject can be lost: ${causes.mkString("; ")}. " +
        s"Use ${remedies.mkString(" and ")} (see Tables in the manual)")
  }

  def contains(folder: File, file: File): Boolean =
    file.toPath.startsWith(folder.getCanonicalFile.toPath)

  private def usesHive(conf: SparkConf) = conf.get("spark.sql.catalogImplementation", "") == "hive"

  private def ofServer: Option[File] = sys.props.get(FolderProperty).map(new File(_))

  private def isOnLocalDisk(file: File): Boolean =
    if (!file.exists) isOnLocalDisk(file.getParentFile)
    else try LocalDisks(Files.getFileStore(file.toPath).`type`)
    catch {
      // Java finds no mount point for the root of some containers.
      case _: java.io.IOException => true
    }
}
