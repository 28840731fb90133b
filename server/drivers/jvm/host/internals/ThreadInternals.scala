package org.apache.spark.sql.doyen

import java.io.PrintStream
import java.util.{Collections, Properties}
import java.util.concurrent.TimeoutException

import scala.collection.mutable
import scala.concurrent.{ExecutionContext, ExecutionContextExecutor}
import scala.util.Try

import org.apache.spark.{JobExecutionStatus, SparkContext}

/** What the host needs of Spark, Scala and Java beyond their public APIs to follow a job's work. */
object ThreadInternals {
  private val EventsWithinMs = 1000L

  private val released = mutable.WeakHashMap.empty[ThreadGroup, Unit]

  /** Returns the calling thread's properties from before. */
  def replaceLocalProperties(
      context: SparkContext,
      replacement: InheritableThreadLocal[Properties]): Properties = {
    val before = context.getLocalProperties
    Internals.field(context, "localProperties").set(context, replacement)
    before
  }

  /** Scala 2.13 keeps it in the companion, 2.12 in `Implicits`. */
  def replaceGlobalPool(replacement: ExecutionContextExecutor): Unit = {
    for (owner <- Seq(ExecutionContext, ExecutionContext.Implicits)) {
      Try(Internals.field(owner, "global")).foreach(_.set(owner, replacement))
    }
    if (ExecutionContext.Implicits.global ne replacement) {
      System.err.println(
        "doyen: the global pool of this Scala cannot be replaced, so a Future on it may run with " +
          "another job's session: give each job an ExecutionContext of its own")
    }
  }

  /** Sets `Console.out` of the threads that inherit none. */
  def setDefaultConsole(stream: PrintStream): Unit =
    for {
      variable <- Try(Internals.read[AnyRef](Console, "outVar"))
      field <- variable.getClass.getDeclaredFields.find(_.getName.endsWith("init"))
    } Internals.field(variable, field.getName).set(variable, stream)

  /** How many tasks the calling thread has completed, if it is of a `ThreadPoolExecutor`. */
  def completedPoolTasks: Option[Long] = Try {
    val thread = Thread.currentThread
    // Java 19 has moved the field.
    val worker = Try(Internals.read[AnyRef](thread, "target"))
      .getOrElse(Internals.read[AnyRef](Internals.read[AnyRef](thread, "holder"), "task"))
    Internals.read[Long](worker, "completedTasks")
  }.toOption

  /** The tags of the Spark jobs that run. */
  def runningTags(context: SparkContext): Set[String] = {
    val running = Collections.singletonList(JobExecutionStatus.RUNNING)
    context.statusStore.jobsList(running).flatMap(_.jobTags).toSet
  }

  /** Lets `runningTags` catch up with the scheduler, unless a listener holds up the events. */
  def awaitEvents(context: SparkContext): Unit = deliversEvents(context, EventsWithinMs)

  /** Waits until the listeners have all events. False after a timeout. */
  def deliversEvents(context: SparkContext, withinMs: Long): Boolean =
    try {
      context.listenerBus.waitUntilEmpty(withinMs)
      true
    } catch { case _: TimeoutException => false }

  /**
   * Lets a group be collected once nothing uses it; before Java 19 its parent holds it. `destroy`
   * would break every pool whose factory still makes threads in it.
   */
  def release(group: ThreadGroup): Unit =
    for (remove <- Try(classOf[ThreadGroup].getDeclaredMethod("remove", classOf[ThreadGroup]))) {
      remove.setAccessible(true)
      released.synchronized(released(group) = ())
      remove.invoke(group.getParent, group)
    }

  /** The groups that the root no longer lists. */
  def releasedGroups: List[ThreadGroup] = released.synchronized(released.keys.toList)
}
