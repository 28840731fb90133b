package org.apache.spark.sql.doyen

import java.lang.reflect.Modifier

import scala.annotation.nowarn
import scala.collection.mutable
import scala.util.Try

import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.connector.catalog.{CatalogExtension, CatalogPlugin}
import org.apache.spark.sql.internal.SQLConf

/**
 * The catalog plug-ins of a copy of the context's session. Spark would make them again for each
 * copy, with their logins and connection pools, and never close them.
 *
 * So a query or an application uses the context's instance. It gets a new one if it changes a
 * catalog's setting or one that Spark SQL does not declare, and for a plug-in other than Iceberg's
 * that replaces `spark_catalog`. Each attached session and Spark Connect client has its own too.
 */
@nowarn("cat=deprecation") // Spark's field has this class, which Scala 2.13 wants to make final.
private final class CatalogPlugins(context: SparkSession, copy: SparkSession)
    extends mutable.HashMap[String, CatalogPlugin] {
  import CatalogPlugins._

  /** Spark calls it for the first part of every qualified name. */
  override def getOrElseUpdate(name: String, load: => CatalogPlugin): CatalogPlugin =
    get(name).getOrElse {
      val plugin = borrow(name).getOrElse(load)
      update(name, plugin)
      plugin
    }

  private def borrow(name: String): Option[CatalogPlugin] =
    Option(copy.sessionState.conf.getConfString(Prefix + name, null)).flatMap {
      case IcebergCatalog | IcebergSessionCatalog =>
        ofContext(name).flatMap(plugin => Try(withOwnCache(plugin)).toOption)
      // It is bound to its session.
      case _ if name == "spark_catalog" => None
      case _ => ofContext(name)
    }

  /** Loads it as a job would, so that it holds nothing of the copy. */
  private def ofContext(name: String): Option[CatalogPlugin] =
    if (hasOwnSettings) None
    else {
      val state = context.sessionState
      def load() = SQLConf.withExistingConf(state.conf)(state.catalogManager.catalog(name))
      Some(RunScope.outside(QueryRows.within(context)(load())))
    }

  /** A plug-in may read any setting that Spark SQL does not declare, such as Hadoop's. */
  private def hasOwnSettings: Boolean = {
    val conf = copy.sessionState.conf
    val (own, shared) = (conf.getAllConfs, context.sessionState.conf.getAllConfs)
    (own.keySet ++ shared.keySet - "spark.app.name").exists { key =>
      own.get(key) != shared.get(key) &&
      (key.startsWith(Prefix) || key.contains('.') && !conf.isModifiable(key))
    }
  }

  /**
   * Iceberg's plug-in with the same connections and an empty cache of tables. The context's cache
   * would hide what others write, for as long as queries keep reading the table.
   */
  private def withOwnCache(plugin: CatalogPlugin): CatalogPlugin = {
    val inner = Internals.read[AnyRef](plugin, "icebergCatalog")
    val renewed = inner match {
      case wrapped: CatalogPlugin => withOwnCache(wrapped)
      case _ if inner.getClass.getName == IcebergCache =>
        val fields = Seq("catalog", "caseSensitive", "expirationIntervalMillis")
          .map(Internals.field(inner, _))
        val wrap = inner.getClass.getMethod("wrap", fields.map(_.getType): _*)
        wrap.invoke(null, fields.map(_.get(inner)): _*)
      case _ => inner
    }
    val made: CatalogPlugin = plugin.getClass.getConstructor().newInstance()
    for (field <- Internals.fields(plugin) if !Modifier.isStatic(field.getModifiers)) {
      field.setAccessible(true)
      field.set(made, if (field.get(plugin) eq inner) renewed else field.get(plugin))
    }
    made match {
      case extension: CatalogExtension =>
        val manager = copy.sessionState.catalogManager
        extension.setDelegateCatalog(Internals.read[CatalogPlugin](manager, "defaultSessionCatalog"))
      case _ =>
    }
    made
  }
}

private object CatalogPlugins {
  private val Prefix = "spark.sql.catalog."
  private val IcebergCatalog = "org.apache.iceberg.spark.SparkCatalog"
  private val IcebergSessionCatalog = "org.apache.iceberg.spark.SparkSessionCatalog"
  private val IcebergCache = "org.apache.iceberg.CachingCatalog"

  def share(context: SparkSession, copy: SparkSession): Unit = {
    val manager = copy.sessionState.catalogManager
    Internals.field(manager, "catalogs").set(manager, new CatalogPlugins(context, copy))
  }
}
