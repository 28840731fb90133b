package org.apache.spark.sql.doyen

import java.security.Security
import java.util.ServiceLoader
import javax.management.MBeanServerFactory

import scala.collection.JavaConverters._
import scala.collection.mutable
import scala.util.control.NonFatal

import org.apache.hadoop.conf.Configuration
import org.apache.hadoop.fs.FileSystem
import org.apache.hadoop.io.compress.{CompressionCodec, CompressionCodecFactory}
import org.apache.hadoop.util.ReflectionUtils
import org.apache.logging.log4j.LogManager
import org.apache.logging.log4j.core.LoggerContext
import org.apache.spark.{SparkContext, SparkEnv}
import org.apache.spark.metrics.source.Source
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.Internals.{field, read}
import org.apache.spark.sql.execution.datasources.jdbc.{DriverRegistry, DriverWrapper}
import org.apache.spark.sql.execution.datasources.jdbc.connection.ConnectionProvider
import org.apache.spark.sql.internal.NonClosableMutableURLClassLoader
import org.apache.spark.sql.jdbc.{JdbcConnectionProvider, JdbcDialect, JdbcDialects}
import org.apache.spark.util.ListenerBus

/**
 * The places where the JVM, Spark, Hadoop and Typesafe Config keep a job's code or files.
 *
 * A replaced jar loses its JDBC drivers and dialects, file systems, codecs, catalogs, security
 * providers, MBeans, sources of metrics and Log4j appenders. Its listeners, optimizer rules and
 * planner strategies are removed with a line in the job's log.
 */
object Registries {
  private type IsOld = Class[_] => Boolean

  /** The services that `add` takes. */
  val Services: List[String] =
    List(classOf[FileSystem], classOf[JdbcConnectionProvider], classOf[JdbcDialect]).map(_.getName)

  val CodecService: String = classOf[CompressionCodec].getName

  /** Has them read their service files. */
  def initialise(): Unit = attempt("read the service files") {
    FileSystem.getFileSystemClass("file", new Configuration(false))
    connectionProviders
    dialects
  }

  /** Of two providers for one purpose the first stays. */
  def add(provider: Any): Unit = provider match {
    case system: FileSystem =>
      classOf[FileSystem].synchronized(fileSystems.putIfAbsent(system.getScheme, system.getClass))
    case connections: JdbcConnectionProvider =>
      val disabled = SparkEnv.get.conf.get("spark.sql.sources.disabledJdbcConnProviderList", "")
      val taken = disabled.split(',').map(_.trim) ++ connectionProviders.map(_.name)
      if (!taken.contains(connections.name)) {
        setConnectionProviders(connectionProviders :+ connections)
      }
    case dialect: JdbcDialect if !dialects.exists(_.getClass eq dialect.getClass) =>
      JdbcDialects.registerDialect(dialect)
    case _ =>
  }

  def reloadCodecs(loader: ClassLoader): Unit = attempt("reload Hadoop's codecs") {
    val codecs = static[ServiceLoader[_]](classOf[CompressionCodecFactory], "CODEC_PROVIDERS")
    codecs.synchronized {
      field(codecs, "loader").set(codecs, loader)
      codecs.reload()
    }
  }

  /** Hadoop also remembers that a class was missing. */
  def clearHadoopClasses(): Unit = attempt("clear Hadoop's cache of classes") {
    val classes = static[java.util.Map[_, _]](classOf[Configuration], "CACHE_CLASSES")
    classes.synchronized(classes.clear())
    static[java.util.Map[_, _]](classOf[ReflectionUtils], "CONSTRUCTOR_CACHE").clear()
  }

  /**
   * `ConfigFactory.load` caches by the thread's class loader, which a pool's thread has from the
   * job that made it. After this it caches by `scope` as well.
   */
  def splitConfigCache(loader: ClassLoader, scope: () => String): Unit =
    if (loader.getResource("com/typesafe/config/ConfigFactory.class") != null) {
      attempt("separate the jobs in the cache of Typesafe Config") {
        val holder = loader.loadClass("com.typesafe.config.impl.ConfigImpl$LoaderCacheHolder")
        val cache = static[AnyRef](holder, "cache")
        val scoped = new java.util.HashMap[AnyRef, AnyRef] {
          override def get(key: Any): AnyRef = super.get(key -> scope())

          override def put(key: AnyRef, value: AnyRef): AnyRef = super.put(key -> scope(), value)
        }
        cache.synchronized(field(cache, "cache").set(cache, scoped))
      }
    }

  /** Removes old code on driver or executor. Its successor registers itself, or is listed. */
  def forgetInJvm(isOld: IsOld, isOldName: String => Boolean): Unit = {
    attempt("remove old JDBC classes")(forgetJdbc(isOld))
    attempt("remove old file systems")(forgetFileSystems(isOld, isOldName))
    attempt("remove old security providers") {
      for (old <- Security.getProviders if isOld(old.getClass)) Security.removeProvider(old.getName)
    }
    attempt("remove old MBeans") {
      for {
        server <- MBeanServerFactory.findMBeanServer(null).asScala
        bean <- server.queryMBeans(null, null).asScala if isOldName(bean.getClassName)
      } server.unregisterMBean(bean.getObjectName)
    }
    attempt("remove old sources of metrics") {
      val metrics = SparkEnv.get.metricsSystem
      val sources = read[Iterable[Source]](metrics, "sources").toList
      sources.filter(source => isOld(source.getClass)).foreach(metrics.removeSource)
    }
    attempt("remove old appenders")(forgetAppenders(isOld))
  }

  /** Removes old code that a job has given to Spark. Returns what must be registered again. */
  def forgetInDriver(context: SparkContext, isOld: IsOld): List[String] = {
    val removed = mutable.Buffer.empty[String]
    def goes(kind: String)(value: AnyRef) = {
      if (isOld(value.getClass)) removed += s"$kind ${value.getClass.getName}"
      isOld(value.getClass)
    }
    attempt("remove old listeners") {
      val listeners = context.listenerBus.listeners.asScala.toList.map(GuardedListener.unwrap)
      listeners.filter(goes("listener")).foreach(context.removeSparkListener)
      // Those of queries and streams, in every session.
      for (bus <- listeners.collect { case bus: ListenerBus[_, _] => bus }) {
        val nested = bus.asInstanceOf[ListenerBus[AnyRef, AnyRef]]
        nested.listeners.asScala.toList.filter(goes("listener")).foreach(nested.removeListener)
      }
    }
    for (session <- SparkSession.getDefaultSession) attempt("remove old rules and catalogs") {
      val methods = session.experimental
      methods.extraOptimizations = methods.extraOptimizations.filterNot(goes("optimizer rule"))
      methods.extraStrategies = methods.extraStrategies.filterNot(goes("planner strategy"))
      // Spark makes these again when they are next used.
      session.sessionState.catalog.invalidateAllCachedTables()
      val manager = session.sessionState.catalogManager
      manager.synchronized {
        val catalogs = read[mutable.Map[String, AnyRef]](manager, "catalogs")
        catalogs --= catalogs.keys.filter(name => isOld(catalogs(name).getClass)).toList
      }
    }
    removed.toList
  }

  /**
   * Gives the loader of `ADD JAR` a new parent: the JVM has cached the old classes in it.
   *
   * @return
   *   the old loader and its successor
   */
  def renewSessionLoader(parent: ClassLoader): Option[(ClassLoader, ClassLoader)] =
    SparkSession.getDefaultSession.map { session =>
      val state = session.sharedState
      val old = state.jarClassLoader
      val renewed = new NonClosableMutableURLClassLoader(parent)
      old.getURLs.foreach(renewed.addURL)
      field(state, "jarClassLoader").set(state, renewed)
      attempt("renew the class loader of the catalog") {
        for (owner <- Seq[AnyRef](state, session.sessionState.catalog)) {
          read[Configuration](owner, "hadoopConf").setClassLoader(parent)
        }
      }
      old -> renewed
    }

  private def forgetJdbc(isOld: IsOld): Unit = {
    DriverRegistry.synchronized {
      val wrappers = read[mutable.Map[String, DriverWrapper]](DriverRegistry, "wrapperMap")
      for ((name, wrapper) <- wrappers.toList if isOld(wrapper.wrapped.getClass)) {
        java.sql.DriverManager.deregisterDriver(wrapper)
        wrappers -= name
      }
    }
    dialects.filter(dialect => isOld(dialect.getClass)).foreach(JdbcDialects.unregisterDialect)
    setConnectionProviders(connectionProviders.filterNot(provider => isOld(provider.getClass)))
  }

  private def forgetFileSystems(isOld: IsOld, isOldName: String => Boolean): Unit = {
    classOf[FileSystem].synchronized(fileSystems.values.removeIf(isOld(_)))
    // A file system of the context may have made its credentials provider from a job's class.
    def usesOld(system: FileSystem) = Option(system.getConf).exists { conf =>
      conf.iterator.asScala.exists(_.getValue.split(',').exists(name => isOldName(name.trim)))
    }
    val cache = static[AnyRef](classOf[FileSystem], "CACHE")
    val cached = read[java.util.Map[AnyRef, FileSystem]](cache, "map")
    val systems = cache.synchronized(cached.values.asScala.toList)
    val (old, others) = systems.partition(system => isOld(system.getClass))
    val evicted = old ++ others.filter(usesOld)
    cache.synchronized(cached.values.removeIf(system => evicted.exists(_ eq system)))
    // Running jobs may still use the others.
    for (system <- old) attempt(s"close ${system.getClass.getName}")(system.close())
  }

  private def forgetAppenders(isOld: IsOld): Unit = LogManager.getContext(false) match {
    case context: LoggerContext =>
      val configuration = context.getConfiguration
      for {
        logger <- configuration.getRootLogger +: configuration.getLoggers.values.asScala.toList
        (name, appender) <- logger.getAppenders.asScala if isOld(appender.getClass)
      } {
        logger.removeAppender(name)
        configuration.getAppenders.remove(name)
      }
    case _ => // The site has replaced Log4j.
  }

  private def fileSystems =
    static[java.util.Map[String, Class[_]]](classOf[FileSystem], "SERVICE_FILE_SYSTEMS")

  private def dialects = read[List[JdbcDialect]](JdbcDialects, "dialects")

  private def connectionProviders =
    read[Seq[JdbcConnectionProvider]](ConnectionProvider, "providers")

  private def setConnectionProviders(providers: Seq[JdbcConnectionProvider]): Unit =
    field(ConnectionProvider, "providers").set(ConnectionProvider, providers)

  private def static[T](owner: Class[_], name: String): T = {
    val found = owner.getDeclaredField(name)
    found.setAccessible(true)
    found.get(null).asInstanceOf[T]
  }

  /** Another Spark or Hadoop may lack a field; the other registries are still served. */
  private def attempt(what: String)(work: => Unit): Unit =
    try work
    catch {
      case error @ (NonFatal(_) | _: LinkageError) =>
        System.err.println(s"doyen: cannot $what: $error")
    }
}
