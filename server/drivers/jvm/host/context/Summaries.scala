package doyen.host

import java.nio.charset.StandardCharsets.UTF_8
import java.util.Properties
import java.util.concurrent.ThreadLocalRandom

import scala.collection.mutable
import scala.util.Try

import org.apache.spark.{SparkContext, Success, TaskFailedReason, TaskKilled}
import org.apache.spark.scheduler._
import org.apache.spark.sql.doyen.SharedSparkContext.JobProperty

/**
 * Sums up the stages of each job, in a size that does not depend on their number.
 *
 * A summary has the totals, the last Spark jobs and queries, and a choice of stages. It covers the
 * job's last attempt that used Spark, without what the job leaves running, and of an application
 * the first `SparkContext`. Events that Spark's listener bus drops are missing. It takes an
 * estimated 0.4 to 4 KB of the metadata store.
 *
 * @param jobOf
 *   the job that work with these properties belongs to, given when it was submitted
 */
private[doyen] final class Summaries(
    context: SparkContext,
    jobOf: (Properties, Long) => Option[String],
    isRunning: String => Boolean)
    extends SparkListener {

  /** How often a running job is reported. */
  private val IntervalMs = 5000L

  /** A job's last events arrive after its end. */
  private val KeptMs = 60000L

  private val application = (context.applicationId +: context.applicationAttemptId.toSeq).mkString("/")
  private val jobs = mutable.Map.empty[String, JobSummary]
  private val changedJobs = mutable.Set.empty[JobSummary]
  private val jobOfStage = mutable.Map.empty[(Int, Int), JobSummary]
  private var sweptAt = 0L

  /** The summaries that have changed and are due, by their jobs. */
  def take(isLast: Boolean): List[(String, Map[String, Any])] = synchronized {
    val now = System.currentTimeMillis
    // A running stage gets longer without any event.
    changedJobs ++= jobOfStage.values.filter(job => isRunning(job.id))
    val due = changedJobs.toList.filter { job =>
      isLast || !isRunning(job.id) || now - job.takenAt >= IntervalMs
    }
    due.foreach(_.takenAt = now)
    changedJobs --= due
    if (now - sweptAt >= IntervalMs) sweep(now)
    due.map(job => job.id -> (job.fields(now) + ("application" -> application)))
  }

  override def onJobStart(event: SparkListenerJobStart): Unit =
    change(event.properties, event.time) { job =>
      job.sparkJobs.add(event.jobId)
      Try(event.properties.getProperty("spark.sql.execution.id").toLong).foreach(job.queries.add)
    }

  override def onStageSubmitted(event: SparkListenerStageSubmitted): Unit =
    // A skipped stage has no time.
    for (start <- event.stageInfo.submissionTime) change(event.properties, start) { job =>
      jobOfStage(keyOf(event.stageInfo)) = job
      val description = Option(event.properties).flatMap(Summaries.description(job.id, _))
      job.begin(new StageSummary(keyOf(event.stageInfo), event.stageInfo, description, start))
    }

  override def onTaskStart(event: SparkListenerTaskStart): Unit = synchronized {
    val key = (event.stageId, event.stageAttemptId)
    jobOfStage.get(key).flatMap(_.running.get(key)).foreach(_.launch(event.taskInfo))
  }

  override def onTaskEnd(event: SparkListenerTaskEnd): Unit = synchronized {
    val key = (event.stageId, event.stageAttemptId)
    jobOfStage.get(key).foreach(_.add(key, event))
  }

  override def onStageCompleted(event: SparkListenerStageCompleted): Unit = synchronized {
    for (job <- jobOfStage.remove(keyOf(event.stageInfo))) {
      job.end(keyOf(event.stageInfo), event.stageInfo)
      changedJobs += job
    }
  }

  private def keyOf(stage: StageInfo) = (stage.stageId, stage.attemptNumber())

  private def change(properties: Properties, time: Long)(update: JobSummary => Unit): Unit =
    for (id <- jobOf(properties, time)) synchronized {
      val job = jobs.getOrElseUpdate(id, new JobSummary(id))
      update(job)
      job.activeAt = System.currentTimeMillis
      changedJobs += job
    }

  private def sweep(now: Long): Unit = {
    sweptAt = now
    for (job <- jobs.values.toList) {
      if (isRunning(job.id)) job.activeAt = now
      else if (now - job.activeAt > KeptMs) {
        jobs -= job.id
        jobOfStage --= job.running.keys
      }
    }
  }
}

private[doyen] object Summaries {
  private val DescriptionLengthMax = 80

  /** Names the stages of this work. Unlike a job description, the text is not in Spark's UI. */
  def ofStatement[T](context: SparkContext, job: String, text: String)(work: => T): T = {
    context.setLocalProperty(statementKey(job), oneLine(text))
    try work
    finally context.setLocalProperty(statementKey(job), null)
  }

  /** It has the id, because a thread that inherits the property may later work for another job. */
  private def statementKey(job: String) = s"doyen.statement.$job"

  /** The description that the host sets is the job's id. */
  private def description(job: String, properties: Properties): Option[String] = {
    val own = Option(properties.getProperty("spark.job.description"))
      .filter(text => text != job && text != properties.getProperty(JobProperty))
    Option(properties.getProperty(statementKey(job))).orElse(own.map(oneLine)).filter(_.nonEmpty)
  }

  /** Without halves of surrogate pairs, which the driver's JSON parser refuses. */
  private def oneLine(text: String): String = {
    val line = text.trim.take(100 * DescriptionLengthMax).replaceAll(raw"\s+", " ")
    val shown = line.take(DescriptionLengthMax)
    val ellipsis = if (shown == line) "" else "..."
    new String(shown.getBytes(UTF_8), UTF_8) + ellipsis
  }
}

private final class JobSummary(val id: String) {
  private val StagesMax = 12
  private val FailedStagesMax = 3
  private val RunningStagesMax = 3

  val sparkJobs, queries = new LatestIds
  val running = mutable.Map.empty[(Int, Int), StageSummary]
  var takenAt, activeAt = 0L

  private val total = new Work
  private var ended = List.empty[StageSummary]
  private var count, first, last = 0L

  def begin(stage: StageSummary): Unit = {
    if (count == 0) first = stage.start
    count += 1
    running(stage.key) = stage
  }

  def add(key: (Int, Int), task: SparkListenerTaskEnd): Unit = {
    total.add(task)
    running.get(key).foreach(_.add(task))
  }

  def end(key: (Int, Int), info: StageInfo): Unit = for (stage <- running.remove(key)) {
    stage.finish(info)
    last = last.max(stage.end.get)
    ended = mostTelling(stage :: ended, last)
  }

  def fields(now: Long): Map[String, Any] = Map(
    "spark_jobs" -> sparkJobs.fields,
    "queries" -> queries.fields,
    "stage_count" -> count,
    "millis" -> ((if (running.isEmpty) last else now) - first).max(0),
    "total" -> total.fields,
    "stages" -> mostTelling(ended ++ running.values, now).sortBy(_.start).map(_.fields(first, now)))

  /** The latest that have failed, some that run, and then the longest. */
  private def mostTelling(stages: List[StageSummary], now: Long): List[StageSummary] = {
    val longest = stages.sortBy(-_.millis(now))
    val failed = stages.filter(_.hasFailed).sortBy(-_.start).take(FailedStagesMax)
    val open = longest.filter(_.end.isEmpty).take(RunningStagesMax)
    (failed ++ open ++ longest).distinct.take(StagesMax)
  }
}

private final class StageSummary(
    val key: (Int, Int),
    submitted: StageInfo,
    description: Option[String],
    val start: Long) {
  private val NameLengthMax = 60

  /** With more tasks, the median is that of a random sample. */
  private val SamplesMax = 10000

  var end = Option.empty[Long]

  private var state = "running"
  private val planned = submitted.numTasks

  /** PySpark names the script by its whole path. */
  private val name = submitted.name.replaceFirst(" at /.*/", " at ").take(NameLengthMax)

  /** When each running task began. */
  private val launched = mutable.Map.empty[Long, Long]
  private val work = new Work
  private var samples = mutable.ArrayBuffer.empty[Long]
  private var slowest = 0L

  def launch(task: TaskInfo): Unit = launched(task.taskId) = task.launchTime

  def add(task: SparkListenerTaskEnd): Unit = {
    work.add(task)
    launched -= task.taskInfo.taskId
    if (task.reason != Success && task.taskInfo.finished) slowest = slowest.max(task.taskInfo.duration)
    for (metrics <- Option(task.taskMetrics) if task.reason == Success) {
      val time = metrics.executorRunTime.max(0)
      slowest = slowest.max(time)
      if (samples.size < SamplesMax) samples += time
      else {
        val place = ThreadLocalRandom.current.nextLong(work.tasks)
        if (place < SamplesMax) samples(place.toInt) = time
      }
    }
  }

  def finish(info: StageInfo): Unit = {
    end = info.completionTime.orElse(Some(start))
    state = info.failureReason.fold("done") { reason =>
      // Adaptive execution also cancels stages of a query that succeeds.
      val isCancelled = raw"^(\[\w+\] )?Job \d+ cancelled".r.findFirstIn(reason).isDefined
      if (isCancelled) "cancelled" else "failed"
    }
    if (info.failureReason.isDefined) slowest = slowestAt(end.get)
    launched.clear()
    samples = mutable.ArrayBuffer(median)
  }

  def hasFailed: Boolean = state == "failed"

  def millis(now: Long): Long = (end.getOrElse(now) - start).max(0)

  def fields(origin: Long, now: Long): Map[String, Any] = Map(
    "id" -> key._1,
    "attempt" -> key._2,
    "name" -> name,
    "planned" -> planned,
    "state" -> state,
    "start" -> (start - origin).max(0),
    "millis" -> millis(now),
    "median" -> median,
    "slowest" -> slowestAt(now),
    "work" -> work.fields) ++ description.map("description" -> _)

  private def slowestAt(now: Long): Long = launched.values.map(now - _).foldLeft(slowest)(_ max _)

  /** Of two in the middle it is the upper, as in Spark's UI. */
  private def median: Long = if (samples.isEmpty) 0 else samples.sorted.apply(samples.size / 2)
}

private final class Work {
  var tasks = 0L
  private var failed, input, shuffleRead, shuffleWrite, spill = 0L

  def add(task: SparkListenerTaskEnd): Unit = {
    task.reason match {
      case _: TaskKilled =>
      case _: TaskFailedReason => failed += 1
      case _ => tasks += 1
    }
    for (metrics <- Option(task.taskMetrics)) {
      input += metrics.inputMetrics.bytesRead.max(0)
      shuffleRead += metrics.shuffleReadMetrics.totalBytesRead.max(0)
      shuffleWrite += metrics.shuffleWriteMetrics.bytesWritten.max(0)
      spill += metrics.diskBytesSpilled.max(0)
    }
  }

  def fields: Map[String, Long] = Map(
    "tasks" -> tasks,
    "failed" -> failed,
    "input" -> input,
    "shuffle_read" -> shuffleRead,
    "shuffle_write" -> shuffleWrite,
    "spill" -> spill)
}

private final class LatestIds {
  private val ShownMax = 10

  /** The Spark jobs of so many queries may alternate before one is counted twice. */
  private val RememberedMax = 1000

  private val ids = mutable.LinkedHashSet.empty[Long]
  private var count = 0L

  def add(id: Long): Unit = if (ids.add(id)) {
    count += 1
    if (ids.size > RememberedMax) ids -= ids.head
  }

  def fields: Map[String, Any] = Map("count" -> count, "ids" -> ids.toList.takeRight(ShownMax))
}
