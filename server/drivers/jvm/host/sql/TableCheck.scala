package org.apache.spark.sql.doyen

import java.io.File
import java.lang.management.ManagementFactory
import java.net.URI
import java.nio.file.{Files, Paths}

import scala.util.Try
import scala.util.control.NonFatal

import org.apache.hadoop.fs.Path
import org.apache.spark.SparkThrowable
import org.apache.spark.sql.{SaveMode, SparkSession}
import org.apache.spark.sql.catalyst.TableIdentifier
import org.apache.spark.sql.catalyst.analysis.{NoSuchTableException, PersistedView, ResolvedIdentifier}
import org.apache.spark.sql.catalyst.catalog.{CatalogStorageFormat, CatalogTable, CatalogTableType}
import org.apache.spark.sql.catalyst.plans.logical._
import org.apache.spark.sql.catalyst.streaming.WriteToStream
import org.apache.spark.sql.execution.command._
import org.apache.spark.sql.execution.datasources.{
  DataSource, FileFormat, InsertIntoHadoopFsRelationCommand, SaveIntoDataSourceCommand}
import org.apache.spark.sql.execution.datasources.v2.FileDataSourceV2
import org.apache.spark.sql.types.StructType

/**
 * Warns when a statement puts a table where it can be lost, or meets one that a restart has lost.
 * Spark Connect cannot show a warning, so there a loss of files is refused until a setting allows it.
 *
 * It checks the creation of a table, and an insert into one of Spark's or Hive's own formats. Of a
 * catalog plug-in it checks only the setting `warehouse` and `LOCATION`. The files of a lost table
 * move to `dropped-tables` for `DROP TABLE IF EXISTS`, and for a `saveAsTable` that overwrites.
 * Nothing moves in a warehouse elsewhere, which other contexts may use.
 */
private final class TableCheck(session: SparkSession, warn: String => Unit) {
  import TableCheck._

  private lazy val warehouse = new Warehouse(session.sharedState.conf, session.sharedState.hadoopConf)

  private def catalog = session.sessionState.catalog

  /** For an analysed plan that is about to run. */
  def before(plan: LogicalPlan): Unit = forCommands(plan) { command =>
    if (!warehouse.hasHive) checkLeftovers(command)
    checkPlace(command)
    if (refusesLoss) checkPaths(command)
  }

  def after(plan: LogicalPlan): Unit = forCommands(plan)(checkPlace)

  private def forCommands(plan: LogicalPlan)(check: LogicalPlan => Unit): Unit = plan match {
    case _: Command | _: WriteToStream =>
      try check(plan)
      catch {
        case Refused(error) => throw error
        case error @ (NonFatal(_) | _: LinkageError) =>
          val text = s"cannot check whether the table of this statement can be lost: $error"
          if (refusesLoss) throw refusal(text) else warn(text)
      }
    // One statement may insert into several tables.
    case _: Union | _: WithCTE => plan.children.foreach(forCommands(_)(check))
    case _ =>
  }

  private def checkPlace(command: LogicalPlan): Unit = command match {
    case create: V2CreateTablePlan =>
      for (name <- resolved(create.name)) inSessionCatalog(name) match {
        case Some(table) => checkTarget(table, locationOf(create), specOf(create).flatMap(_.provider))
        case None =>
          val (plugin, table) = (name.catalog.name, name.identifier)
          // Delta takes a path for a name.
          val folder = Some(table.name).filter(_.contains('/'))
            .orElse(session.conf.getOption(s"spark.sql.catalog.$plugin.warehouse"))
          report(s"the table $plugin.$table", None, locationOf(create).orElse(folder.map(uri)))
      }
    case like: CreateTableLikeCommand =>
      val provider = like.provider.orElse(existing(like.sourceTable).flatMap(_.provider))
      checkTarget(like.targetTable, like.fileFormat.locationUri, provider)
    case alter: AlterTableSetLocationCommand => checkTable(alter.tableName, Some(uri(alter.location)), None)
    case add: AlterTableAddPartitionCommand =>
      val locations = add.partitionSpecsAndLocs.flatMap(_._2).filter(new Path(_).isAbsolute)
      locations.foreach(location => checkTable(add.tableName, Some(uri(location)), None))
    case view: CreateViewCommand if view.viewType == PersistedView =>
      report(s"the view ${title(view.name)}", warehouse.catalogRisk, None)
    // Spark's and Hive's other commands that create or fill a table or a directory.
    case _ => command.productIterator.foreach {
      // An overwrite drops the table, and makes it again as the command describes it.
      case table: CatalogTable if !command.productIterator.contains(SaveMode.Overwrite) =>
        checkTarget(table.identifier, table.storage.locationUri, table.provider)
      case table: CatalogTable => checkTable(table)
      case Some(table: CatalogTable) => checkTable(table)
      case storage: CatalogStorageFormat => report("the directory", None, storage.locationUri)
      case _ =>
    }
  }

  /** A table that exists stays where it is, as in an append or `CREATE TABLE IF NOT EXISTS`. */
  private def checkTarget(table: TableIdentifier, location: Option[URI], provider: Option[String]): Unit =
    (if (location.isEmpty) existing(table) else None) match {
      case Some(found) => checkTable(found)
      case None => checkTable(table, location, provider)
    }

  private def checkTable(table: CatalogTable): Unit =
    checkTable(table.identifier, table.storage.locationUri, table.provider)

  /** A relative location lies in the database's folder. Spark reports an unknown database. */
  private def checkTable(table: TableIdentifier, location: Option[URI], provider: Option[String]): Unit = {
    val absolute = location.filter(found => found.isAbsolute || new Path(found).isAbsolute)
    for (folder <- absolute.orElse(defaultFolder(table))) {
      report(s"the table ${title(table)}", warehouse.catalogRisk, Some(folder).filter(_ => provider.forall(storesFiles)))
    }
  }

  private def existing(table: TableIdentifier): Option[CatalogTable] =
    try defaultFolder(table).filter(_ => catalog.tableExists(table)).map(_ => catalog.getTableMetadata(table))
    catch { case _: NoSuchTableException => None }

  /** A catalog plug-in may know a provider that Spark cannot find. */
  private def storesFiles(provider: String): Boolean =
    isTableFormat(provider) ||
      Try(DataSource.lookupDataSource(provider, session.sessionState.conf)).toOption.forall(isFileSource)

  /** A catalog that forgets a table destroys no rows, and plain Spark's does the same. */
  private def report(subject: String, catalogRisk: Option[String], location: Option[URI]): Unit = {
    val filesRisk = location.flatMap(warehouse.filesRisk)
    for (text <- Warehouse.describe(subject, catalogRisk, filesRisk)) {
      if (filesRisk.isDefined) reportLoss(text) else warn(text)
    }
  }

  /** Other work is told of such files at its end, by `LeftFiles`. */
  private def checkPaths(command: LogicalPlan): Unit = {
    val paths = command match {
      case insert: InsertIntoHadoopFsRelationCommand => List(insert.outputPath.toString)
      case save: SaveIntoDataSourceCommand if isFileSource(save.dataSource.getClass) =>
        save.options.get("path").toList
      case stream: WriteToStream =>
        Some(stream.resolvedCheckpointLocation).filterNot(_ => stream.deleteCheckpointOnStop).toList ++
          Some(stream.sink.toString).collect { case FileSink(path) => path }
      case _ => Nil
    }
    for (path <- paths; file <- warehouse.localFile(uri(path)) if warehouse.isInDriversFolder(file)) {
      reportLoss(
        s"$file is in the driver's folder, which is deleted after the context ends. " +
          "Write to a path on shared storage")
    }
  }

  private def reportLoss(text: String): Unit = if (refusesLoss) throw Refused(refusal(text)) else warn(text)

  private def refusesLoss: Boolean =
    ConnectSessions.isClient(session) && !isExplained &&
      !session.conf.get(AllowLoss, "").trim.equalsIgnoreCase("true")

  /** Only a statement that gives up the old rows moves them. Any other gets no empty table instead. */
  private def checkLeftovers(command: LogicalPlan): Unit = {
    def isManaged(table: CatalogTable) = table.tableType == CatalogTableType.MANAGED
    def named(name: LogicalPlan) = resolved(name).flatMap(inSessionCatalog)
    def dropping(ifExists: Boolean) = if (ifExists) Drops else Leaves
    val (table, effect): (Option[TableIdentifier], Effect) = command match {
      case drop: DropTable => named(drop.child) -> dropping(drop.ifExists)
      case drop: DropTableCommand if !drop.isView => Some(drop.tableName) -> dropping(drop.ifExists)
      case create: CreateDataSourceTableCommand if isManaged(create.table) =>
        Some(create.table.identifier) -> Creates
      case create: CreateDataSourceTableAsSelectCommand if isManaged(create.table) =>
        Some(create.table.identifier) -> (if (create.mode == SaveMode.Overwrite) Overwrites else Creates)
      case like: CreateTableLikeCommand if like.fileFormat.locationUri.isEmpty =>
        Some(like.targetTable) -> Creates
      // The format decides whether it takes over the files, as Delta can.
      case create: V2CreateTablePlan if locationOf(create).isEmpty => named(create.name) -> Leaves
      case _ => None -> Leaves
    }
    for (name <- table; folder <- leftovers(name)) {
      val found = s"the catalog has no table ${title(name)}, but $folder has the files of an earlier one"
      // Elsewhere they may be those of another context's table.
      val isOwn = warehouse.isInDriversFolder(folder)
      val remedy = s"$found. To use them, create a table with that LOCATION; to start again, " +
        (if (isOwn) "DROP TABLE IF EXISTS" else "remove them")
      effect match {
        case _ if isExplained => warn(remedy)
        case Drops | Overwrites if isOwn => moveAside(name, folder, found)
        case Creates | Overwrites => failAsSpark(name, remedy)
        case Drops | Leaves => warn(remedy)
      }
    }
  }

  private def moveAside(table: TableIdentifier, folder: File, found: String): Unit = {
    if (refusesLoss) reportLoss(s"$found. This would move them to a folder that is deleted after the context ends")
    val kept = Files.createDirectories(Paths.get(DroppedTables).toAbsolutePath)
    val target = Files.createTempDirectory(kept, "").resolve(title(table))
    Files.move(folder.toPath, target)
    warn(s"$found. They were moved to $target, which is deleted after the context ends")
  }

  /** Throws the `LOCATION_ALREADY_EXISTS` that the statement would get, with the remedy in its text. */
  private def failAsSpark(table: TableIdentifier, remedy: String): Unit = {
    val managed = CatalogTable(table, CatalogTableType.MANAGED, CatalogStorageFormat.empty, new StructType)
    try catalog.validateTableLocation(managed)
    catch {
      case error: Throwable with SparkThrowable =>
        // Spark makes its errors only from its own templates.
        Internals.field(error, "detailMessage").set(error, s"${error.getMessage}\nDoyen: $remedy")
        throw Refused(error)
    }
  }

  /** The table's folder, if it was last changed before this JVM began and no table uses it. */
  private def leftovers(table: TableIdentifier): Option[File] = {
    val all = catalog.externalCatalog
    def used = for {
      database <- all.listDatabases()
      known <- all.getTablesByName(database, all.listTables(database))
      folder <- known.storage.locationUri.flatMap(warehouse.localFile)
    } yield folder
    defaultFolder(table).flatMap(warehouse.localFile).filter { folder =>
      folder.lastModified < ManagementFactory.getRuntimeMXBean.getStartTime &&
      !catalog.tableExists(table) && Option(folder.list()).exists(_.nonEmpty) &&
      !used.exists(other => Warehouse.contains(folder, other) || Warehouse.contains(other, folder))
    }
  }

  /** `EXPLAIN` analyses a statement and does not run it. */
  private def isExplained: Boolean =
    new Throwable().getStackTrace.exists(_.getClassName == classOf[ExplainCommand].getName)

  private def resolved(name: LogicalPlan): Option[ResolvedIdentifier] =
    Some(name).collect { case found: ResolvedIdentifier => found }

  private def inSessionCatalog(name: ResolvedIdentifier): Option[TableIdentifier] =
    name.identifier.namespace match {
      case Array(database)
          if name.catalog.name == "spark_catalog" && name.identifier.name.matches("\\w+") =>
        Some(TableIdentifier(name.identifier.name, Some(database)))
      case _ => None
    }

  private def specOf(create: LogicalPlan): Option[TableSpecBase] =
    create.productIterator.collectFirst { case spec: TableSpecBase => spec }

  private def locationOf(create: LogicalPlan): Option[URI] = specOf(create).flatMap(_.location).map(uri)

  /** Spark refuses other names when the statement runs. They could be paths. */
  private def defaultFolder(table: TableIdentifier): Option[URI] =
    Some(table)
      .filter(_.table.matches("\\w+") && catalog.databaseExists(databaseOf(table)))
      .map(catalog.defaultTablePath)

  private def databaseOf(table: TableIdentifier) = table.database.getOrElse(catalog.getCurrentDatabase)

  private def title(table: TableIdentifier) = s"${databaseOf(table)}.${table.table}"

  private def uri(location: String): URI = new Path(location).toUri
}

object TableCheck {

  /** In the working folder: where the files of lost tables are moved. */
  val DroppedTables = "dropped-tables"

  private val AllowLoss = "spark.doyen.allowLoss"
  private val FileSink = """(?s)FileSink\[(.+)\]""".r

  /** These store files without Spark's interfaces for that. It matches short names and packages. */
  private val TableFormat = """(?i)\b(hive|delta|hudi|iceberg)\b""".r

  private def isTableFormat(name: String) = TableFormat.findFirstIn(name).isDefined

  /** For other sources, such as JDBC and BigQuery, neither `path` nor a table's folder holds the rows. */
  private def isFileSource(source: Class[_]): Boolean =
    classOf[FileFormat].isAssignableFrom(source) || classOf[FileDataSourceV2].isAssignableFrom(source) ||
      isTableFormat(source.getName)

  /** What a statement does to the files of a table that the catalog has forgotten. */
  private sealed trait Effect
  private case object Leaves extends Effect
  private case object Creates extends Effect
  private case object Overwrites extends Effect
  private case object Drops extends Effect

  /** Ends the statement with this error. Any other exception is a failure of the check itself. */
  private final case class Refused(error: Throwable) extends Exception(error)

  private def refusal(loss: String) = new IllegalStateException(
    s"$loss. Spark Connect cannot show a warning, so this is refused: to accept the loss, set " +
      s"$AllowLoss=true in the session or the context")
}
