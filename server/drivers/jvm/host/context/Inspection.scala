package doyen.host

import scala.collection.mutable

import org.apache.spark.{Success, TaskKilled}
import org.apache.spark.scheduler._
import org.apache.spark.sql.Dataset

/** Answers the driver's question for the progress of jobs and the named objects. */
private[doyen] final class Inspection(shared: Shared) {
  /** Each of the two lists must fit into one record of the store. */
  private val JobsMax = 500
  private val ObjectCharactersMax = 32 * 1024
  private val CharactersPerObject = 16

  private val progress = new ProgressListener
  shared.context.addSparkListener(progress)

  private val summaries = new Summaries(
    shared.context,
    (properties, time) =>
      Owner.of(properties).map(_.candidates).collect {
        case List(only) if Jobs.wasRunning(only, time) => only
      },
    Jobs.isRunning)
  shared.context.addSparkListener(summaries)

  def sendSummaries(isLast: Boolean): Unit =
    for ((job, summary) <- summaries.take(isLast)) {
      shared.channel.send("summary", "job" -> job, "summary" -> summary)
    }

  /** Drops the objects that the command names, and then answers. */
  def answer(command: Message): Unit = {
    command.texts("drop").foreach(shared.named.destroy)
    val all = shared.named.values.sortBy(_._1).map { case (name, value) => name -> kind(value) }
    var room = ObjectCharactersMax
    val listed = all.takeWhile { case (name, kind) =>
      room -= name.length + kind.length + CharactersPerObject
      room >= 0
    }
    val objects = listed.map { case (name, kind) => Map("name" -> name, "type" -> kind) }
    shared.channel.send(
      "inspected",
      "progress" -> progress.ofRunningJobs.take(JobsMax),
      "sessions" -> shared.connectClients.listed,
      "named" -> Map("objects" -> objects, "total" -> all.size))
    sendSummaries(isLast = false)
  }

  private def kind(value: AnyRef): String = value match {
    case null => "null"
    // Python jobs name the data frame itself.
    case _: Dataset[_] => "NamedDataFrame"
    case other => other.getClass.getName.split('.').last
  }
}

/** Counts the stages and tasks of each job, over all the Spark jobs that it has submitted. */
private final class ProgressListener extends SparkListener {

  /** `failed` counts attempts, so it can exceed `total`. */
  private case class Counts(total: Long, active: Long, completed: Long, failed: Long) {
    def +(other: Counts): Counts = Counts(
      total + other.total,
      active + other.active,
      completed + other.completed,
      failed + other.failed)

    def fields: Map[String, Long] =
      Map("total" -> total, "active" -> active, "completed" -> completed, "failed" -> failed)
  }

  private case class Sum(stages: Counts, tasks: Counts) {
    def +(other: Sum): Sum = Sum(stages + other.stages, tasks + other.tasks)
  }

  private final class Stage(val job: String, var tasks: Int) {
    val sparkJobs = mutable.Set.empty[Int]
    val runningTasks = mutable.Set.empty[Long]
    val donePartitions = mutable.BitSet.empty
    var wasSubmitted, isActive, isCompleted = false
    var failures, failedTasks = 0

    def sum: Sum = {
      // Spark drops events when its queue is full.
      val done = if (isCompleted) tasks else donePartitions.size.min(tasks)
      Sum(
        Counts(1, if (isActive) 1 else 0, if (isCompleted) 1 else 0, failures),
        Counts(tasks, runningTasks.size, done, failedTasks))
    }
  }

  /** The stages of Spark jobs that run, by their ids; and of each job the sum of its other stages. */
  private val stages = mutable.Map.empty[Int, Stage]
  private val past = mutable.Map.empty[String, Sum]

  def ofRunningJobs: Map[String, Map[String, Map[String, Long]]] = synchronized {
    def isOver(job: String) = !Jobs.isRunning(job)
    past --= past.keys.filter(isOver).toList
    stages --= stages.keys.filter(id => isOver(stages(id).job)).toList
    val parts = past.toList ++ stages.values.map(stage => stage.job -> stage.sum)
    parts.groupBy(_._1).map { case (job, own) =>
      val sum = own.map(_._2).reduce(_ + _)
      job -> Map("stages" -> sum.stages.fields, "tasks" -> sum.tasks.fields)
    }
  }

  override def onJobStart(event: SparkListenerJobStart): Unit = synchronized {
    for {
      job <- Owner.of(event.properties).map(_.candidates).collect { case List(only) => only }
      info <- event.stageInfos
    } stages.getOrElseUpdate(info.stageId, new Stage(job, info.numTasks)).sparkJobs += event.jobId
  }

  override def onJobEnd(event: SparkListenerJobEnd): Unit = synchronized {
    for ((id, stage) <- stages.toList) {
      if (stage.sparkJobs.remove(event.jobId) && stage.sparkJobs.isEmpty) {
        stages -= id
        stage.isActive = false
        stage.runningTasks.clear()
        if (stage.wasSubmitted) past(stage.job) = past.get(stage.job).fold(stage.sum)(_ + stage.sum)
      }
    }
  }

  override def onStageSubmitted(event: SparkListenerStageSubmitted): Unit =
    change(event.stageInfo.stageId) { stage =>
      // An action like `take` computes only some partitions, and a retry only the lost ones.
      if (!stage.wasSubmitted) stage.tasks = event.stageInfo.numTasks
      stage.wasSubmitted = true
      stage.isActive = true
      stage.isCompleted = false
    }

  override def onStageCompleted(event: SparkListenerStageCompleted): Unit =
    change(event.stageInfo.stageId) { stage =>
      stage.isActive = false
      stage.isCompleted = event.stageInfo.failureReason.isEmpty
      if (!stage.isCompleted) stage.failures += 1
    }

  override def onTaskStart(event: SparkListenerTaskStart): Unit =
    change(event.stageId)(_.runningTasks += event.taskInfo.taskId)

  override def onTaskEnd(event: SparkListenerTaskEnd): Unit = change(event.stageId) { stage =>
    stage.runningTasks -= event.taskInfo.taskId
    event.reason match {
      case Success => stage.donePartitions += event.taskInfo.partitionId.max(0)
      case _: TaskKilled =>
      case _ => stage.failedTasks += 1
    }
  }

  private def change(id: Int)(update: Stage => Any): Unit = synchronized {
    stages.get(id).foreach(update)
  }
}
