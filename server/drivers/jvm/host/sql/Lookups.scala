package org.apache.spark.sql.doyen

import java.util.concurrent.TimeUnit

import scala.collection.JavaConverters._
import scala.collection.mutable

import org.apache.spark.SPARK_VERSION
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.catalyst.analysis.FunctionRegistryBase
import org.apache.spark.sql.catalyst.plans.logical.LogicalPlan
import org.apache.spark.sql.execution.datasources._

/**
 * What a session remembers of the catalog: each table's schema and files, and each permanent
 * function. Spark renews these only in the session that changes them.
 *
 * So each query, application, job and attached cell looks its tables up again, and sees all changes
 * that ended before it began. For a table with many files, that takes time in every query. On Spark
 * 4.3 or with Hive tables, a lookup that another job had in progress can keep an older state until
 * the next job begins.
 */
object Lookups {

  /** A session with the settings and temporary objects of this one, and no lookups. */
  def freshCopy(session: SparkSession): SparkSession = {
    val copy = session.getClass.getMethod("cloneSession").invoke(session).asInstanceOf[SparkSession]
    forgetFunctions(copy)
    CatalogPlugins.share(session, copy)
    // Spark copies the current database of its own catalog only.
    val catalogs = session.sessionState.catalogManager
    for (name <- Seq("_currentCatalogName", "_currentNamespace")) {
      val field = Internals.field(catalogs, name)
      field.set(copy.sessionState.catalogManager, catalogs.synchronized(field.get(catalogs)))
    }
    for (from <- variables(session); to <- variables(copy)) {
      from.synchronized(definitions(to) ++= definitions(from))
    }
    copy
  }

  /** What holds the variables of `DECLARE`, from Spark 4 on. Spark does not copy them. */
  private def variables(session: SparkSession): Option[AnyRef] =
    if (SPARK_VERSION.startsWith("3.")) None
    else Some(Internals.read[AnyRef](session.sessionState.catalogManager, "tempVariableManager"))

  private def definitions(variables: AnyRef) =
    Internals.read[mutable.Map[String, AnyRef]](variables, "variables")

  /** Whether Spark SQL has started in this session. To start it takes seconds. */
  def hasStarted(session: SparkSession): Boolean =
    Internals.read[AnyRef](session, "sessionState") != null

  /** Returns the file lists of the forgotten tables, which data frames may still have. */
  def forget(session: SparkSession): List[FileIndex] = {
    forgetFunctions(session)
    val lists = forgetTables(session).flatMap(tableFiles)
    // Each list has its own part of a cache of the JVM, which would fill with 250 MB of dead ones.
    lists.foreach {
      case list @ (_: InMemoryFileIndex | _: CatalogFileIndex) =>
        Internals.read[FileStatusCache](list, "fileStatusCache").invalidateAll()
      case _ =>
    }
    lists
  }

  /** The file lists of the catalog's tables in this plan. */
  def tableFiles(plan: LogicalPlan): Seq[FileIndex] = files(plan, _.catalogTable.isDefined)

  def files(plan: LogicalPlan, isWanted: LogicalRelation => Boolean): Seq[FileIndex] =
    plan
      .collectWithSubqueries { case leaf: LogicalRelation if isWanted(leaf) => leaf.relation }
      .collect { case relation: HadoopFsRelation => relation.location }

  /**
   * Replaces the cache: if it were emptied, another job's lookup in progress would put an old list
   * back. Its class is Guava's, which Spark has shaded.
   */
  private def forgetTables(session: SparkSession): List[LogicalPlan] = {
    val state = session.sessionState
    val field = Internals.field(state.catalog, "tableRelationCache")
    val builders = Class.forName(s"${field.getType.getName}Builder")
    val builder = builders.getMethod("newBuilder").invoke(null)
    val size = Long.box(state.conf.tableRelationCacheSize.toLong)
    builders.getMethod("maximumSize", classOf[Long]).invoke(builder, size)
    if (state.conf.metadataCacheTTL > 0) {
      val expire = builders.getMethod("expireAfterWrite", classOf[Long], classOf[TimeUnit])
      expire.invoke(builder, Long.box(state.conf.metadataCacheTTL), TimeUnit.SECONDS)
    }
    val old = field.getType.getMethod("asMap").invoke(field.get(state.catalog))
    field.set(state.catalog, builders.getMethod("build").invoke(builder))
    old.asInstanceOf[java.util.Map[AnyRef, LogicalPlan]].values.asScala.toList
  }

  private def forgetFunctions(session: SparkSession): Unit = {
    val state = session.sessionState
    for {
      registry <- Seq[FunctionRegistryBase[_]](state.functionRegistry, state.tableFunctionRegistry)
      // Spark 4.3 has temporary functions in the catalog `system`.
      name <- registry.listFunction() if name.database.isDefined && !name.catalog.contains("system")
      // Those of extensions cannot be looked up again.
      if registry.lookupFunction(name).exists(info => Set("hive", "sql_udf")(info.getSource))
    } state.catalog.synchronized(registry.dropFunction(name))
  }
}
