package org.apache.spark.sql.doyen

import java.io.File
import java.lang.reflect.Field
import java.net.URI

import scala.collection.JavaConverters._
import scala.collection.mutable
import scala.util.Try

import org.apache.spark.{SparkConf, SparkContext, SparkEnv}
import org.apache.spark.deploy.SparkHadoopUtil
import org.apache.spark.executor.{Executor, IsolatedSessionState}
import org.apache.spark.internal.config.ConfigEntry
import org.apache.spark.serializer.{Serializer, SerializerInstance}
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.catalyst.analysis.FunctionRegistry
import org.apache.spark.sql.internal.SQLConf
import org.apache.spark.storage.BroadcastBlockId
import org.apache.spark.util.{DependencyUtils, MutableURLClassLoader, ShutdownHookManager, Utils}

/** What the host needs of Spark beyond its public API. Tested with Spark 3.5 and 4.1. */
object Internals {

  /** The settings of `spark-defaults.conf`. */
  def siteDefaults: collection.Map[String, String] =
    Option(Utils.getDefaultPropertiesFile()).map(Utils.getPropertiesFromFile).getOrElse(Map.empty)

  /** Has Spark look up this host's address, which it does only once. */
  def fixLocalAddress(): Unit = Utils.localHostName()

  /** Throws if Spark knows the setting and rejects its value. */
  def checkSetting(conf: SparkConf, key: String): Unit = {
    // Settings are registered when the object that declares them is initialised.
    if (key.startsWith("spark.sql.")) SQLConf.SHUFFLE_PARTITIONS.key
    else org.apache.spark.internal.config.EXECUTOR_MEMORY.key
    Option(ConfigEntry.findEntry(key)).foreach(conf.get(_))
  }

  /** The settings that a builder was given. In Spark 4 its superclass holds them. */
  def options(builder: AnyRef): Map[String, String] = {
    val classes = Seq[Class[_]](builder.getClass, builder.getClass.getSuperclass)
    val options = classes.flatMap(_.getDeclaredFields).filter(_.getName == "options").head
    options.setAccessible(true)
    options.get(builder).asInstanceOf[collection.Map[String, String]].toMap
  }

  def session(builder: SparkSession.Builder, context: SparkContext): SparkSession =
    builder.sparkContext(context).getOrCreate()

  /** All settings, masked by `spark.redaction.regex`. */
  def redacted(conf: SparkConf): Map[String, String] = Utils.redact(conf, conf.getAll.toSeq).toMap

  /** Local files for a URI that may have a glob, as `spark-submit --jars` reads it. */
  def download(uri: String, conf: SparkConf): Seq[File] = {
    val hadoop = SparkHadoopUtil.get.newConfiguration(conf)
    Utils.stringToSeq(DependencyUtils.resolveGlobPaths(uri, hadoop)).map { found =>
      val local = DependencyUtils.downloadFile(found, Utils.createTempDir(), conf, hadoop)
      new File(Utils.resolveURI(local).getPath)
    }
  }

  def addedFiles(context: SparkContext): Set[String] = context.allAddedFiles.keySet

  /** Tasks that are submitted from now on do not fetch these files. */
  def forgetFiles(context: SparkContext, uris: Set[String]): Unit =
    context.addedFiles.values.foreach(_ --= uris)

  /** Tasks that are submitted from now on do not fetch the jar of this name. */
  def forgetJar(context: SparkContext, name: String): Unit =
    for (jars <- context.addedJars.values) jars --= jars.keys.filter(fileName(_) == name).toList

  /** The id that the next Spark job gets, if this Spark tells it. */
  def nextJobId(context: SparkContext): Option[Int] = ofScheduler[Int](context, "numTotalJobs")

  /** Spark reports no start of a barrier job while it waits for slots. */
  def waitingBarrierJobs(context: SparkContext): List[Int] =
    ofScheduler[java.util.Map[Int, Int]](context, "barrierJobIdToNumTasksCheckFailures").toList
      .flatMap(_.keySet.asScala)

  private def ofScheduler[T](context: SparkContext, member: String): Option[T] = Try {
    val scheduler = context.dagScheduler
    scheduler.getClass.getMethod(member).invoke(scheduler).asInstanceOf[T]
  }.toOption

  def fileName(uri: String): String = new File(new URI(uri).getPath).getName

  def hasBroadcast(id: Long): Boolean =
    SparkEnv.get.blockManager.getStatus(BroadcastBlockId(id)).isDefined

  /** A temporary view or function: what it is called, what it holds, and how to drop it. */
  final case class CatalogEntry(title: String, value: AnyRef, drop: () => Unit)

  def catalogEntries(session: SparkSession): Seq[CatalogEntry] = {
    val catalog = session.sessionState.catalog
    val local = catalog.getTempViewNames().flatMap { name =>
      catalog
        .getRawTempView(name)
        .map(CatalogEntry(s"view $name", _, () => session.catalog.dropTempView(name)))
    }
    val global = session.sharedState.globalTempViewManager.listViewNames("*").flatMap { name =>
      catalog
        .getRawGlobalTempView(name)
        .map(CatalogEntry(s"global view $name", _, () => session.catalog.dropGlobalTempView(name)))
    }
    val registry = session.sessionState.functionRegistry
    val functions = registry.listFunction().flatMap { name =>
      val builder = registry.lookupFunctionBuilder(name)
      val isBuiltIn = builder == FunctionRegistry.builtin.lookupFunctionBuilder(name)
      builder
        .filter(_ => !isBuiltIn)
        .map(CatalogEntry(s"function ${name.funcName}", _, () => registry.dropFunction(name)))
    }
    local ++ global ++ functions
  }

  /** The class loaders of the executor in this JVM. */
  final class ExecutorLoaders private[Internals] (state: IsolatedSessionState) {

    /** The loader to which the executor adds the jars that it fetches. */
    def jars: MutableURLClassLoader = state.urlClassLoader

    def set(jars: MutableURLClassLoader, tasks: ClassLoader): Unit = {
      state.urlClassLoader = jars
      state.replClassLoader = tasks
      SparkEnv.get.serializer.setDefaultClassLoader(tasks)
      SparkEnv.get.serializerManager.setDefaultClassLoader(tasks)
    }
  }

  /** A plugin is started by the executor's constructor, when only its shutdown hook knows it. */
  def executorLoaders: Option[ExecutorLoaders] = Try {
    val hooks = read[java.util.Collection[AnyRef]](
      call[AnyRef](ShutdownHookManager, "shutdownHooks"),
      "hooks")
    val closures = hooks.synchronized(hooks.asScala.toList).map(read[AnyRef](_, "hook"))
    val captured = for (closure <- closures; field <- closure.getClass.getDeclaredFields) yield {
      field.setAccessible(true)
      field.get(closure)
    }
    captured.collectFirst { case executor: Executor => executor.defaultSessionState }
  }.toOption.flatten
    .filter(state => state.replClassLoader eq state.urlClassLoader)
    .map(new ExecutorLoaders(_))

  /** A function that makes the driver read results and accumulators with another class loader. */
  def driverLoaderSetter(context: SparkContext): Option[ClassLoader => Unit] = Try {
    val env = context.env
    val getter = call[AnyRef](context.taskScheduler, "taskResultGetter")
    val perThread = Seq(
      field(getter, "serializer") -> env.closureSerializer,
      field(getter, "taskResultSerializer") -> env.serializer)
    val rpc = read[AnyRef](env.rpcEnv, "javaSerializerInstance")
    val rpcLoader = field(rpc, "defaultClassLoader")
    (loader: ClassLoader) => {
      env.serializer.setDefaultClassLoader(loader)
      env.serializerManager.setDefaultClassLoader(loader)
      context.hadoopConfiguration.setClassLoader(loader)
      rpcLoader.set(rpc, loader)
      for ((field, serializer) <- perThread) field.set(getter, instances(serializer))
    }
  }.toOption

  private def instances(serializer: Serializer) = new ThreadLocal[SerializerInstance] {
    override def initialValue(): SerializerInstance = serializer.newInstance()
  }

  /**
   * Spark keeps a Python daemon for each environment that it has seen, and each version of a
   * package is another one. Stops those without a busy worker, except the `keep` most recent.
   *
   * @param mark
   *   only the daemons with this text in their environment count
   */
  def stopIdlePythonDaemons(keep: Int, mark: String = ""): Unit = {
    val env = SparkEnv.get
    def isOpen(worker: Any) = worker match {
      case socket: java.net.Socket => !socket.isClosed
      case other => call[java.nio.channels.Channel](other.asInstanceOf[AnyRef], "channel").isOpen
    }
    def isIdle(daemon: AnyRef) = daemon.synchronized {
      val idle = read[Iterable[Any]](daemon, "idleWorkers").toSet
      val workers = read[collection.Map[Any, Any]](daemon, "daemonWorkers").keys
      workers.forall(worker => idle(worker) || !isOpen(worker))
    }
    env.synchronized {
      val daemons = read[mutable.Map[Any, AnyRef]](env, "pythonWorkers")
      val marked = daemons.toList.filter(entry => mark.isEmpty || entry._1.toString.contains(mark))
      val oldest = marked.sortBy(entry => read[Long](entry._2, "lastActivityNs"))
      for ((key, daemon) <- oldest.dropRight(keep) if isIdle(daemon)) {
        daemons.remove(key)
        call[AnyRef](daemon, "stop")
        // Its monitor has no way to end, and an uncaught exception would end the executor.
        for (thread <- threads if thread.getName.startsWith("Idle Worker Monitor")) {
          if (read[AnyRef](thread, "$outer") eq daemon) {
            thread.setUncaughtExceptionHandler((_: Thread, _: Throwable) => ())
            thread.interrupt()
          }
        }
      }
    }
  }

  def threads: Seq[Thread] = {
    val groups = Iterator.iterate(Thread.currentThread.getThreadGroup)(_.getParent)
    val root = groups.takeWhile(_ != null).toList.last
    def of(group: ThreadGroup) = {
      val found = new Array[Thread](2 * group.activeCount + 64)
      found.take(group.enumerate(found)).toList
    }
    (of(root) ++ ThreadInternals.releasedGroups.flatMap(of)).distinct
  }

  /** Those of its class and of the superclasses. */
  private[doyen] def fields(owner: AnyRef): Iterator[Field] = {
    val classes = Iterator.iterate[Class[_]](owner.getClass)(_.getSuperclass).takeWhile(_ != null)
    classes.flatMap(_.getDeclaredFields.iterator)
  }

  /** scalac prefixes the name of a private field with its owner if an inner class uses it. */
  private[doyen] def field(owner: AnyRef, name: String): Field = {
    val found = fields(owner)
      .find(field => field.getName == name || field.getName.endsWith("$$" + name))
      .getOrElse(throw new NoSuchFieldException(s"${owner.getClass.getName}.$name"))
    found.setAccessible(true)
    found
  }

  private[doyen] def read[T](owner: AnyRef, name: String): T =
    field(owner, name).get(owner).asInstanceOf[T]

  private def call[T](owner: AnyRef, name: String): T = {
    val method =
      Try(owner.getClass.getMethod(name)).getOrElse(owner.getClass.getDeclaredMethod(name))
    method.setAccessible(true)
    method.invoke(owner).asInstanceOf[T]
  }
}
