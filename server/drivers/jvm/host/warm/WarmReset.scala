package org.apache.spark.sql.doyen

import java.io.File
import java.lang.reflect.{Field, InvocationHandler, InvocationTargetException, Proxy}
import java.util.ServiceLoader
import java.util.concurrent.{ThreadPoolExecutor, TimeUnit}
import java.util.concurrent.atomic.{AtomicInteger, AtomicLong}

import scala.collection.JavaConverters._
import scala.collection.mutable

import _root_.doyen.host.Unfit
import com.codahale.metrics.ExponentiallyDecayingReservoir
import org.apache.hadoop.conf.Configurable
import org.apache.hadoop.fs.FileSystem
import org.apache.hadoop.security.UserGroupInformation
import org.apache.hadoop.util.ShutdownHookManager
import org.apache.spark.{SPARK_VERSION, SparkContext, SparkEnv}
import org.apache.spark.metrics.source.CodegenMetrics
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.catalyst.expressions.codegen.CodeGenerator
import org.apache.spark.sql.internal.SQLConf
import org.apache.spark.util.{ThreadUtils, Utils}

/**
 * The static state that a warm-up leaves in Spark and Hadoop, and how it is undone. Create it
 * before the warm-up. A field that is missing, or a thread that is not listed, is an error. It uses
 * reflection, since it must also compile against a Spark that was not examined.
 *
 * The ids of expressions, plans and accumulators count on, since static objects may hold some.
 */
final class WarmReset {
  import WarmReset._

  // Their initialisers read the site's `core-site.xml`, which the warm-up does not see.
  Seq("hadoop.fs.FileSystem", "hadoop.security.SecurityUtil", "spark.util.ShutdownHookManager$")
    .foreach(statics)
  if (IsSpark4) statics("hadoop.fs.statistics.impl.IOStatisticsContextIntegration")
  // It fixes the default of `spark.driver.host`, which must not be the warm-up's loopback.
  statics("spark.internal.config.package$")

  private val threadsBefore = threads

  def run(): Unit = {
    val isRunning = SparkContext.getActive.nonEmpty || SparkSession.getDefaultSession.nonEmpty
    if (isRunning || SparkEnv.get != null) throw Unfit("the warm-up's Spark has not stopped")
    pools()
    awaitThreads()
    core()
    sql()
    codeCache()
    metrics()
    hadoop()
    parquet()
  }

  private def awaitThreads(): Unit = {
    def left = (threads -- threadsBefore).filterNot(_.getName.matches(LastingThreads))
    await(s"the warm-up has left the threads ${left.map(_.getName).mkString(", ")}")(left.isEmpty)
    for (thread <- threads -- threadsBefore) {
      val system = ClassLoader.getSystemClassLoader
      if (Option(thread.getContextClassLoader).exists(_ ne system)) thread.setContextClassLoader(system)
      fields(thread).set("inheritableThreadLocals", null)
    }
  }
}

object WarmReset {
  private val IsSpark4 = SPARK_VERSION.startsWith("4.")
  private val ThreadsEndWithinS = 30L

  /** Those of the JVM, and one of Hadoop. */
  private val LastingThreads =
    "ForkJoinPool.commonPool-.*|process reaper.*|.*StatisticsDataReferenceCleaner|Cleaner-\\d+"

  def settingsIn(file: String): Map[String, String] = Utils.getPropertiesFromFile(file).toMap

  /** Keeps the warm-up from logging in to Hadoop, and from loading Python's data sources. */
  def isolate(user: String): Unit = {
    UserGroupInformation.setLoginUser(UserGroupInformation.createRemoteUser(user))
    setPythonSources(Some(Map.empty))
  }

  def logging(): Unit = {
    val logging = statics("spark.internal.Logging$")
    Seq("initialized", "defaultSparkLog4jConfig", "setLogLevelPrinted").foreach(logging.set(_, false))
    Seq("defaultRootLevel", "sparkShellThresholdLevel").foreach(logging.set(_, null))
  }

  /** The reader of process metrics takes its setting when it is made, from a running Spark. */
  def complete(context: SparkContext): Unit =
    if (context.getConf.getBoolean("spark.executor.processTreeMetrics.enabled", false)) {
      val old = statics("spark.executor.ProcfsMetricsGetter$").get[AnyRef]("pTreeInfo")
      val enabled = fields(old.getClass.getConstructor(classOf[String]).newInstance("/proc/"))
      val names = if (IsSpark4) Seq("isAvailable") else Seq("pid", "isAvailable")
      names.foreach(name => fields(old).set(name, enabled.get[AnyRef](name)))
    }

  private def core(): Unit = {
    val utils = statics("spark.util.Utils$")
    utils.call("clearLocalRootDirs")
    utils.set("cachedLocalDir", "")
    // A local executor sets it.
    utils.set("customHostname", sys.env.get("SPARK_LOCAL_HOSTNAME"))
    statics("spark.util.AccumulatorContext$").call("clear")
    if (IsSpark4) statics("spark.executor.IsolatedSessionState$").clear("sessions")
    val hooks = statics("spark.util.ShutdownHookManager$")
    val folders = hooks.get[mutable.Set[String]]("shutdownDeletePaths")
    folders.toList.foreach(path => Utils.deleteRecursively(new File(path)))
    folders.clear()
    statics("spark.resource.ResourceProfile$").call("clearDefaultProfile")
    // Their lazy values hold settings, the host's address, Log4j's root logger or a counter.
    Seq(
      "deploy.SparkHadoopUtil$",
      "metrics.GarbageCollectionMetrics$",
      "resource.ResourceProfile$",
      "scheduler.MapStatus$",
      "util.Utils$").foreach(name => statics(s"spark.$name").forgetLazyValues())
    statics("spark.metrics.GarbageCollectionMetrics$").set("nonBuiltInCollectors", Nil)
    statics("spark.executor.Executor$").set("executorSourceLocalModeOnly", null)
    statics("spark.JobArtifactSet$").set("lastSeenState", None)
    statics("spark.rdd.RDDOperationScope$").get[AtomicInteger]("scopeCounter").set(0)
    val netty = statics("spark.network.util.NettyUtils")
    java.util.Arrays.fill(netty.get[Array[AnyRef]]("_sharedPooledByteBufAllocator"), null)
  }

  private def sql(): Unit = {
    statics("spark.sql.execution.datasources.FileStatusCache$").call("resetForTesting")
    statics("spark.sql.execution.SQLExecution$").get[AtomicLong]("_nextExecutionId").set(0)
    statics("spark.sql.execution.datasources.FileFormatWriter$").set("executedPlan", None)
    setPythonSources(None)
    if (IsSpark4) statics("spark.sql.artifact.ArtifactManager$").forgetLazyValues()
  }

  private def setPythonSources(sources: Option[Map[String, Nothing]]): Unit = if (IsSpark4) {
    val manager = statics("spark.sql.execution.datasources.DataSourceManager$")
    manager.set("dataSourceBuilders", sources)
    manager.forgetLazyValues()
  }

  private def pools(): Unit = {
    renew("adaptive.AdaptiveSparkPlanExec$", "QueryStageCreator", None)
    renew("exchange.BroadcastExchangeExec$", "broadcast-exchange", Some("broadcastExchange"))
    if (IsSpark4) {
      renew("adaptive.ResultQueryStageExec$", "ResultQueryStageExecution", Some("resultQueryStage"))
      renew("exchange.ShuffleExchangeExec$", "shuffle-exchange", Some("shuffleExchange"))
    }
  }

  /**
   * Ends a pool's threads, which have the warm-up's class loader and session. The pool takes its
   * size from the application's session at its next use, as it does at its first.
   */
  private def renew(owner: String, name: String, setting: Option[String]): Unit = {
    val context = statics(s"spark.sql.execution.$owner").get[AnyRef]("executionContext")
    val pool = fields(context).get[ThreadPoolExecutor]("executor")
    val keepAliveNs = pool.getKeepAliveTime(TimeUnit.NANOSECONDS)
    pool.setKeepAliveTime(1, TimeUnit.NANOSECONDS)
    await(s"the warm-up has left threads of $name")(pool.getPoolSize == 0)
    pool.setKeepAliveTime(keepAliveNs, TimeUnit.NANOSECONDS)
    val factory = ThreadUtils.namedThreadFactory(name)
    pool.setThreadFactory { (task: Runnable) =>
      pool.setThreadFactory(factory)
      for (part <- setting) {
        val size = SQLConf.get.getConfString(s"spark.sql.$part.maxThreadThreshold").trim.toInt
        pool.setMaximumPoolSize(size.max(pool.getCorePoolSize))
        pool.setCorePoolSize(size)
        pool.setMaximumPoolSize(size)
      }
      factory.newThread(task)
    }
  }

  /** Likewise for the cache of generated classes. Its types are of Spark's private Guava. */
  private def codeCache(): Unit = {
    val cache = fields(fields(CodeGenerator).get[AnyRef]("cache"))
    val old = cache.get[AnyRef]("cache")
    val loader = fields(fields(old).get[AnyRef]("localCache")).get[AnyRef]("defaultLoader")
    val compile = fields(loader).get[AnyRef => AnyRef]("loadingFunc$1")
    val create = Class.forName("org.apache.spark.util.NonFateSharingCache")
      .getMethod("apply", classOf[AnyRef => AnyRef], classOf[Long])
    lazy val sized = {
      val size = SQLConf.get.getConfString("spark.sql.codegen.cache.maxEntries").trim.toLong
      fields(create.invoke(null, compile, Long.box(size))).get[AnyRef]("cache")
    }
    val handler: InvocationHandler = (_, method, arguments) =>
      try method.invoke(sized, Option(arguments).getOrElse(Array.empty[AnyRef]): _*)
      catch { case error: InvocationTargetException => throw error.getCause }
    val proxy = Proxy.newProxyInstance(getClass.getClassLoader, old.getClass.getInterfaces, handler)
    cache.set("cache", proxy)
  }

  private def metrics(): Unit = {
    statics("spark.metrics.source.HiveCatalogMetrics$").call("reset")
    statics("spark.sql.catalyst.rules.RuleExecutor$").call("resetMetrics")
    fields(CodeGenerator).call("resetCompileTime")
    statics("spark.sql.execution.WholeStageCodegenExec$").call("resetCodeGenTime")
    for (histogram <- CodegenMetrics.metricRegistry.getHistograms.values.asScala) {
      fields(histogram).set("reservoir", new ExponentiallyDecayingReservoir)
      fields(histogram).get[java.util.concurrent.atomic.LongAdder]("count").reset()
    }
  }

  private def hadoop(): Unit = {
    FileSystem.closeAll()
    FileSystem.clearStatistics()
    val fileSystem = statics("hadoop.fs.FileSystem")
    // It has the warm-up's timeout. The run's first file system adds it again.
    val closing = fields(fileSystem.get[AnyRef]("CACHE")).get[Runnable]("clientFinalizer")
    ShutdownHookManager.get.removeShutdownHook(closing)
    fileSystem.set("FILE_SYSTEMS_LOADED", false)
    fileSystem.clear("SERVICE_FILE_SYSTEMS")
    UserGroupInformation.reset()
    statics("hadoop.security.Groups").set("GROUPS", null)
    statics("hadoop.conf.Configuration").clear("CACHE_CLASSES")
    Seq("compressorPool", "decompressorPool").foreach(statics("hadoop.io.compress.CodecPool").clear)
    val comparators = statics("hadoop.io.WritableComparator")
    comparators.get[java.util.Map[AnyRef, Configurable]]("comparators").values.forEach(_.setConf(null))
    reload(statics("hadoop.io.compress.CompressionCodecFactory").get("CODEC_PROVIDERS"))
    reload(statics("hadoop.security.SecurityUtil").get("securityInfoProviders"))
  }

  /** Both keep the settings of the first file. */
  private def parquet(): Unit = {
    statics("parquet.hadoop.CodecFactory").clear("CODEC_BY_NAME")
    statics("parquet.hadoop.ParquetOutputFormat").set("memoryManager", null)
  }

  /** Has it look in the class loader of the thread that next uses it, and so in a run's jars. */
  private def reload(services: ServiceLoader[AnyRef]): Unit = {
    fields(services).set("loader", new ClassLoader(null) {
      private lazy val ofRun = Utils.getContextOrSparkClassLoader

      override def findClass(name: String): Class[_] = ofRun.loadClass(name)

      override def getResources(name: String) = ofRun.getResources(name)
    })
    services.reload()
  }

  private def threads: Set[Thread] = Thread.getAllStackTraces.keySet.asScala.toSet

  private def await(failure: => String)(holds: => Boolean): Unit = {
    val deadline = System.nanoTime + TimeUnit.SECONDS.toNanos(ThreadsEndWithinS)
    while (!holds) {
      if (deadline - System.nanoTime < 0) throw Unfit(failure)
      Thread.sleep(20)
    }
  }

  /** Of a class, or of a Scala object, below `org.apache`. It initialises that. */
  private def statics(name: String): Fields = {
    val owner = Class.forName(s"org.apache.$name")
    new Fields(owner, if (name.endsWith("$")) owner.getField("MODULE$").get(null) else null)
  }

  private def fields(of: AnyRef): Fields = new Fields(of.getClass, of)

  private final class Fields(owner: Class[_], of: AnyRef) {
    private val all = Iterator.iterate[Class[_]](owner)(_.getSuperclass).takeWhile(_ != null)
      .flatMap(_.getDeclaredFields).toList

    def get[T](name: String): T = find(name).get(of).asInstanceOf[T]

    def set(name: String, value: Any): Unit = find(name).set(of, value)

    def call(method: String): Unit = owner.getMethod(method).invoke(of)

    def clear(map: String): Unit = get[java.util.Map[_, _]](map).clear()

    def forgetLazyValues(): Unit = {
      set("bitmap$0", if (find("bitmap$0").getType == classOf[Boolean]) false else 0.toByte)
      val names = owner.getDeclaredMethods.map(_.getName).filter(_.endsWith("$lzycompute"))
      for (name <- names.map(_.stripSuffix("$lzycompute")) if !find(name).getType.isPrimitive) {
        set(name, null)
      }
    }

    /** Scala puts a prefix before a private name that another class uses. */
    private def find(name: String): Field = {
      val field = all.find(it => it.getName == name || it.getName.endsWith("$$" + name))
      field.foreach(_.setAccessible(true))
      field.getOrElse(throw Unfit(s"${owner.getName} cannot be reset: it has no field $name"))
    }
  }
}
