package org.apache.spark.sql.doyen

import java.io.File
import java.lang.management.ManagementFactory
import java.net.URI
import java.nio.file.{Files, Paths}

import scala.util.control.NonFatal

import org.apache.hadoop.fs.Path
import org.apache.spark.sql.{SaveMode, SparkSession}
import org.apache.spark.sql.catalyst.TableIdentifier
import org.apache.spark.sql.catalyst.analysis.{PersistedView, ResolvedIdentifier}
import org.apache.spark.sql.catalyst.catalog.{CatalogStorageFormat, CatalogTable, CatalogTableType}
import org.apache.spark.sql.catalyst.plans.logical._
import org.apache.spark.sql.execution.command._

/** Warns when a statement puts a table where it can be lost, or meets one that a restart has lost. */
private final class TableCheck(session: SparkSession, warn: String => Unit) {
  private lazy val warehouse = new Warehouse(session.sharedState.conf, session.sharedState.hadoopConf)

  private def catalog = session.sessionState.catalog

  /** For an analysed plan that is about to run. */
  def before(plan: LogicalPlan): Unit = forCommands(plan) { command =>
    if (!warehouse.hasHive) checkLeftovers(command)
    checkPlace(command)
  }

  def after(plan: LogicalPlan): Unit = forCommands(plan)(checkPlace)

  private def forCommands(plan: LogicalPlan)(check: LogicalPlan => Unit): Unit = plan match {
    case _: Command =>
      try check(plan)
      catch {
        case error @ (NonFatal(_) | _: LinkageError) =>
          warn(s"cannot check whether the table of this statement can be lost: $error")
      }
    // One statement may insert into several tables.
    case _: Union | _: WithCTE => plan.children.foreach(forCommands(_)(check))
    case _ =>
  }

  private def checkPlace(command: LogicalPlan): Unit = command match {
    case create: V2CreateTablePlan =>
      for (name <- resolved(create.name)) inSessionCatalog(name) match {
        case Some(table) => checkTable(table, locationOf(create))
        case None =>
          val (plugin, table) = (name.catalog.name, name.identifier)
          // Delta takes a path for a name.
          val folder = Some(table.name).filter(_.contains('/'))
            .orElse(session.conf.getOption(s"spark.sql.catalog.$plugin.warehouse"))
          report(s"the table $plugin.$table", None, locationOf(create).orElse(folder.map(uri)))
      }
    case like: CreateTableLikeCommand => checkTable(like.targetTable, like.fileFormat.locationUri)
    case alter: AlterTableSetLocationCommand => checkTable(alter.tableName, Some(uri(alter.location)))
    case add: AlterTableAddPartitionCommand =>
      val locations = add.partitionSpecsAndLocs.flatMap(_._2).filter(new Path(_).isAbsolute)
      locations.foreach(location => checkTable(add.tableName, Some(uri(location))))
    case view: CreateViewCommand if view.viewType == PersistedView =>
      report(s"the view ${title(view.name)}", warehouse.catalogRisk, None)
    // Spark's and Hive's other commands that create or fill a table or a directory.
    case _ => command.productIterator.foreach {
      case table: CatalogTable => checkTable(table.identifier, table.storage.locationUri)
      case Some(table: CatalogTable) => checkTable(table.identifier, table.storage.locationUri)
      case storage: CatalogStorageFormat => report("the directory", None, storage.locationUri)
      case _ =>
    }
  }

  /** A relative location lies in the database's folder. Spark reports an unknown database. */
  private def checkTable(table: TableIdentifier, location: Option[URI]): Unit = {
    val absolute = location.filter(found => found.isAbsolute || new Path(found).isAbsolute)
    for (folder <- absolute.orElse(defaultFolder(table))) {
      report(s"the table ${title(table)}", warehouse.catalogRisk, Some(folder))
    }
  }

  private def report(subject: String, catalogRisk: Option[String], location: Option[URI]): Unit =
    Warehouse.describe(subject, catalogRisk, location.flatMap(warehouse.filesRisk)).foreach(warn)

  /** A statement that would have kept the old rows does not get an empty table instead. */
  private def checkLeftovers(command: LogicalPlan): Unit = {
    def isManaged(table: CatalogTable) = table.tableType == CatalogTableType.MANAGED
    def named(name: LogicalPlan) = resolved(name).flatMap(inSessionCatalog)
    val (table, keepsRows) = command match {
      case drop: DropTable => named(drop.child) -> !drop.ifExists
      case drop: DropTableCommand if !drop.isView => Some(drop.tableName) -> !drop.ifExists
      case create: CreateDataSourceTableCommand if isManaged(create.table) =>
        Some(create.table.identifier) -> create.ignoreIfExists
      case create: CreateDataSourceTableAsSelectCommand if isManaged(create.table) =>
        Some(create.table.identifier) -> Set(SaveMode.Append, SaveMode.Ignore)(create.mode)
      case like: CreateTableLikeCommand if like.fileFormat.locationUri.isEmpty =>
        Some(like.targetTable) -> like.ifNotExists
      // The format decides whether it takes over the files, as Delta can.
      case create: V2CreateTablePlan if locationOf(create).isEmpty => named(create.name) -> true
      case _ => None -> true
    }
    for (name <- table; folder <- leftovers(name)) {
      val found = s"the catalog has no table ${title(name)}, but $folder has the files of an earlier one"
      val reuse = "To use them, create a table with that LOCATION"
      // Elsewhere they may be those of another context's table.
      if (!warehouse.isInDriversFolder(folder)) warn(s"$found. $reuse; to start again, remove them")
      else if (keepsRows || isExplained) warn(s"$found. $reuse; to start again, DROP TABLE IF EXISTS")
      else {
        val kept = Files.createDirectories(Paths.get("dropped-tables").toAbsolutePath)
        val target = Files.createTempDirectory(kept, "").resolve(title(name))
        Files.move(folder.toPath, target)
        warn(s"$found. They were moved to $target, which is deleted after the context ends")
      }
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

  private def locationOf(create: LogicalPlan): Option[URI] =
    create.productIterator.collectFirst { case spec: TableSpecBase => spec.location }.flatten.map(uri)

  /** Spark refuses other names when the statement runs. They could be paths. */
  private def defaultFolder(table: TableIdentifier): Option[URI] =
    Some(table)
      .filter(_.table.matches("\\w+") && catalog.databaseExists(databaseOf(table)))
      .map(catalog.defaultTablePath)

  private def databaseOf(table: TableIdentifier) = table.database.getOrElse(catalog.getCurrentDatabase)

  private def title(table: TableIdentifier) = s"${databaseOf(table)}.${table.table}"

  private def uri(location: String): URI = new Path(location).toUri
}
