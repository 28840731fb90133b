package doyen.host

import java.io.File
import java.net.URL
import java.util.Collections

import scala.util.Try
import scala.util.control.NonFatal

import org.apache.spark.{SparkContext, TaskContext}
import org.apache.spark.api.plugin.{DriverPlugin, ExecutorPlugin, PluginContext, SparkPlugin}
import org.apache.spark.sql.doyen.Internals
import org.apache.spark.util.MutableURLClassLoader

/**
 * Gives each task its job's resources, and lets executors replace a job's jar. Spark only appends
 * to their one class path.
 *
 * Spark's own `JobArtifactState` does not serve. Shuffles and cached blocks are still read with the
 * executor's first class loader, and a job's threads do not inherit the state.
 */
final class HostPlugin extends SparkPlugin {
  override def driverPlugin(): DriverPlugin = new DriverPlugin {
    override def init(spark: SparkContext, context: PluginContext): java.util.Map[String, String] =
      Collections.singletonMap(HostPlugin.CellsKey, CellClasses.serve(spark))

    override def receive(message: Any): AnyRef = {
      HostPlugin.executorsCanReplace = false
      null
    }
  }

  override def executorPlugin(): ExecutorPlugin = new ExecutorPlugin {
    override def init(context: PluginContext, extra: java.util.Map[String, String]): Unit = {
      val isChildFirst = context.conf.getBoolean("spark.executor.userClassPathFirst", false)
      if (context.executorID != "driver") {
        CellClasses.fetchFrom(extra.get(HostPlugin.CellsKey))
        // Such an executor replaces no jars; the empty set gives it the classes of statements.
        for (loaders <- Internals.executorLoaders if isChildFirst) {
          loaders.set(loaders.jars, new JarSet(loaders.jars).view)
        }
      }
      Internals.executorLoaders.filter(_ => !isChildFirst) match {
        case Some(loaders) if context.executorID == "driver" => HostPlugin.local = Some(loaders)
        case Some(loaders) => new HostPlugin.FetchedJars(loaders, loaders.jars).install()
        case None if context.executorID == "driver" => HostPlugin.executorsCanReplace = false
        case None => context.send("jars cannot be replaced")
      }
    }

    override def onTaskStart(): Unit = {
      JobOutput.onTaskStart()
      for (jars <- HostPlugin.jars; slots <- ClassPaths.ofThread(Ownership.current)) {
        jars.classPaths.enter(slots, Thread.currentThread.getContextClassLoader)
      }
      val task = TaskContext.get()
      try FileLayout.installFor(task)
      catch {
        // Spark only logs what a plug-in throws.
        case NonFatal(error) => task.addTaskCompletionListener[Unit](_ => throw error)
      }
    }

    override def onTaskSucceeded(): Unit =
      Try(Internals.stopIdlePythonDaemons(HostPlugin.PythonDaemonsKept))
  }
}

private[doyen] object HostPlugin {
  private val CellsKey = "cells"
  private val PythonDaemonsKept = 3
  private val JobJar = """doyen-job-(\d+)-(\d+)\.jar""".r

  @volatile var executorsCanReplace = true

  /** The jars of this JVM's tasks. */
  @volatile var jars: Option[JarSet] = None

  /** The executor of a `local` master, which shares the driver's classes. */
  @volatile var local: Option[Internals.ExecutorLoaders] = None

  /** The name under which executors fetch a jar; it tells them what it replaces. */
  def jarName(slot: Int, version: Long): String = s"doyen-job-$slot-$version.jar"

  /** Spark calls `addURL` for each jar that a task brings, before it deserialises the task. */
  private final class FetchedJars(loaders: Internals.ExecutorLoaders, base: MutableURLClassLoader)
      extends MutableURLClassLoader(Array.empty[URL], base) {
    private val jars = new JarSet(base)
    private var versions = Map.empty[Int, Long]

    HostPlugin.jars = Some(jars)

    def install(): Unit = loaders.set(this, jars.view)

    override def getURLs: Array[URL] = base.getURLs

    override def addURL(url: URL): Unit = {
      val file = new File(url.toURI)
      file.getName match {
        case JobJar(slot, version) => put(slot.toInt, version.toLong, file)
        case _ => base.addURL(url)
      }
    }

    // A task that was submitted before a replacement may still bring the older version.
    private def put(slot: Int, version: Long, file: File): Unit =
      if (versions.get(slot).forall(_ < version)) {
        val replaced = jars.slots.get(slot)
        jars.put(slot, new Jar(file, file.getName))
        versions += slot -> version
        install()
        replaced.foreach(_.file.delete())
      }
  }
}
