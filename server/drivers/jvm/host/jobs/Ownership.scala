package doyen.host

import java.util.{Collections, Properties, WeakHashMap}
import java.util.concurrent.{FutureTask, ThreadPoolExecutor}

import scala.collection.JavaConverters._

import org.apache.spark.{SparkContext, TaskContext}
import org.apache.spark.sql.doyen.SharedSparkContext.{JobProperty, UnknownOwner}
import org.apache.spark.sql.doyen.ThreadInternals

/** The job that some work belongs to. `tag` is its Spark job tag and its `JobProperty`. */
private[doyen] sealed trait Owner {
  def tag: String

  /** All jobs that may own the work. */
  def candidates: List[String]
}

private[doyen] object Owner {
  final case class Known(id: String) extends Owner {
    def tag: String = id

    def candidates: List[String] = List(id)
  }

  /** @param unlikely jobs that can call this code, although it is in another job's main class */
  final case class Unknown(likely: List[String], unlikely: List[String]) extends Owner {
    def tag: String = UnknownOwner + (likely ++ unlikely.map("~" + _)).mkString(" ")

    def candidates: List[String] = likely ++ unlikely
  }

  val Nobody: Owner = Unknown(Nil, Nil)

  def parse(tag: String): Owner =
    if (!tag.startsWith(UnknownOwner)) Known(tag)
    else {
      val ids = tag.stripPrefix(UnknownOwner).split(' ').toList.filter(_.nonEmpty)
      val (unlikely, likely) = ids.partition(_.startsWith("~"))
      Unknown(likely, unlikely.map(_.tail))
    }

  def of(properties: Properties): Option[Owner] =
    Option(properties).flatMap(found => Option(found.getProperty(JobProperty))).map(parse)
}

/**
 * Finds the job for which a thread works, and keeps Spark's local properties in line with it.
 *
 * A thread inherits the properties of its creator, but a pool runs the tasks of any job. So the
 * owner is decided again whenever Spark reads them, by the first rule that applies:
 *
 *   1. The thread is a job's own, or was handed properties, as by Spark's pools and `GlobalPool`.
 *   2. It runs the task for which it was created: that is its creator's.
 *   3. It runs none of the jobs' code, and Spark created it: that is its running creator's.
 *   4. Else the owner is one of the running jobs that have the code on its stack.
 */
private[doyen] object Ownership {
  private val TagsKey = "spark.job.tags"
  private val SessionTag = (Session.TagPrefix + """(\d{1,18})""").r
  private val GroupKeys = Seq("spark.jobGroup.id", "spark.job.description")
  private val Plumbing = Seq("java.", "jdk.", "sun.", "scala.", "doyen.host.")
  private val TaskRunners = Seq(
    classOf[FutureTask[_]].getName,
    "scala.concurrent.impl.",
    "org.apache.spark.scheduler.AsyncEventQueue")

  @volatile private var isJobClass: String => Boolean = Set.empty[String]

  /** False on an executor that has a JVM of its own. */
  @volatile var isInstalled = false

  /** Pool threads whose last use of Spark had an unknown owner. */
  private val inDoubt = Collections.synchronizedMap(new WeakHashMap[Thread, Owner.Unknown])

  private val states = new InheritableThreadLocal[State] {
    override def initialValue(): State = new State(new Properties, None, Nil)

    override def childValue(parent: State): State =
      new State(copy(parent.refreshed()), Owner.of(parent.properties), stack())
  }

  /** Takes over the local properties of the context, whichever factory made it. */
  def install(context: SparkContext, jars: JarSet): Unit = {
    isJobClass = jars.contains
    isInstalled = true
    val before = ThreadInternals.replaceLocalProperties(context, new LocalProperties)
    states.set(new State(before, None, Nil))
  }

  /** Makes the calling thread one of the job's for good. */
  def join(id: String): Unit = {
    val state = states.get
    state.isJoined = true
    stamp(state.properties, Owner.Known(id))
  }

  /** Whom the calling thread works for; `None` for Spark's and the host's own work. */
  def current: Option[Owner] = Option(TaskContext.get()) match {
    case Some(task) => Option(task.getLocalProperty(JobProperty)).map(Owner.parse)
    case None => Owner.of(states.get.refreshed())
  }

  /** The notebook session whose work the calling thread has inherited. */
  def session: Option[Long] =
    states.get.refreshed().getProperty(TagsKey, "").split(',').collectFirst {
      case SessionTag(number) => number.toLong
    }

  /** The jobs that may own the calling thread's work, if that is in doubt. Its creator is first. */
  def suspects(owner: Option[Owner]): List[Job] = owner match {
    case Some(Owner.Unknown(likely, _)) =>
      likely.flatMap(Jobs.find).sortBy(job => !states.get.creators.contains(job))
    case _ => Nil
  }

  /** The calling thread's local properties, for work that another thread does on its behalf. */
  def capture(): Properties = {
    val properties = copy(states.get.refreshed())
    if (TaskContext.get() != null) current.foreach(stamp(properties, _))
    properties
  }

  def using[T](properties: Properties)(work: => T): T = {
    val state = states.get
    val before = state.properties
    state.properties = copy(properties)
    try work
    finally state.properties = before
  }

  /** The unknown owners of pool tasks that have used Spark and are still in a job's code. */
  def busyPoolThreads: List[Owner.Unknown] =
    inDoubt.synchronized(inDoubt.asScala.toList).collect {
      case (thread, owner) if thread.getStackTrace.exists(at => isJobClass(at.getClassName)) =>
        owner
    }

  private final class LocalProperties extends InheritableThreadLocal[Properties] {
    override def get(): Properties = {
      val state = states.get
      val properties = state.refreshed()
      val files = FileLayout.current
      if (files.version > 0) properties.setProperty(FileLayout.Property, files.encoded)
      if (state.infersOwner) Owner.of(properties) match {
        case Some(owner: Owner.Unknown) => inDoubt.put(Thread.currentThread, owner)
        case _ => inDoubt.remove(Thread.currentThread)
      }
      properties
    }

    override def set(properties: Properties): Unit = states.get.properties = properties

    override def remove(): Unit = set(new Properties)
  }

  /**
   * What is known of one thread. Only that thread uses it.
   *
   * @param createdAt
   *   the stack of the thread that created it
   */
  private final class State(own: Properties, creator: Option[Owner], createdAt: Seq[Frame]) {
    var properties: Properties = own
    var isJoined = false

    val creators: List[Job] = creator.toList.flatMap(_.candidates).flatMap(Jobs.find)
    private val finishedBefore = Jobs.finishedCount
    private val isSparks = createdAt.find(!isIn(Plumbing)(_)).exists(isInfrastructure)
    private val hasFirstTask = createdAt.exists { frame =>
      frame.getClassName == classOf[ThreadPoolExecutor].getName && frame.getMethodName == "execute"
    }
    private var inherited = if (isSparks) Map.empty[AnyRef, AnyRef] else entries(own)

    def infersOwner: Boolean = !isJoined && (properties eq own)

    def refreshed(): Properties = {
      // This also brings back a tag that the job has removed.
      (if (infersOwner) infer() else Owner.of(properties)).foreach(stamp(properties, _))
      properties
    }

    private def infer(): Option[Owner] = {
      val frames = stack()
      val code = frames.map(_.getClassName).distinct.filter(isJobClass)
      val creatorRuns = creators.exists(Jobs.isActive)
      val isFirstTask =
        if (runsOneTask(frames)) creatorRuns || code.nonEmpty && !creators.exists(_.isCancelled)
        else hasFirstTask && ThreadInternals.completedPoolTasks.contains(0L)
      if (creator.isDefined && creators.nonEmpty && isFirstTask) creator
      else if (code.isEmpty && (isSparks || !creators.exists(_.mainClass.isDefined))) {
        creator.map(owner => if (creatorRuns) owner else Owner.Nobody)
      } else {
        if (!creatorRuns) forgetInherited()
        Some(amongJobs(code))
      }
    }

    private def amongJobs(code: Seq[String]): Owner = {
      val before = Owner.of(own).toList.flatMap(_.candidates)
      // A cancelled job starts nothing new: it must not wait for pools that it never used.
      val jobs = Jobs.known.filter { job =>
        (!job.isCancelled || before.contains(job.id) || creators.contains(job)) &&
        (if (code.isEmpty) job.mainClass.isDefined else code.exists(job.hasClass))
      }
      // What a cancelled job left in its pool stays its own until another job may have left some.
      val isLeftOver = jobs.isEmpty && code.nonEmpty && Jobs.finishedCount == finishedBefore
      val (named, others) = jobs.partition(job => code.exists(job.isMainClass))
      def ids(of: List[Job]) = of.map(_.id).sorted
      creator match {
        case Some(owner: Owner.Known) if isLeftOver || ids(jobs) == owner.candidates => owner
        case _ if named.isEmpty => Owner.Unknown(ids(others), Nil)
        case _ => Owner.Unknown(ids(named), ids(others))
      }
    }

    /** The scheduler pool, job group and other properties of a job that has ended. */
    private def forgetInherited(): Unit = {
      for ((key, value) <- inherited if key != JobProperty) own.remove(key, value)
      inherited = Map.empty
    }
  }

  private type Frame = StackTraceElement

  private def stack(): Seq[Frame] = new Throwable().getStackTrace.toSeq

  private def isIn(prefixes: Seq[String])(frame: Frame) =
    prefixes.exists(frame.getClassName.startsWith)

  private def isInfrastructure(frame: Frame) = frame.getClassName.startsWith("org.apache.")

  /** True of a thread that began in the code of a job or of Spark, and not in a pool's loop. */
  private def runsOneTask(frames: Seq[Frame]): Boolean =
    !frames.exists(isIn(TaskRunners)) &&
      frames.reverseIterator.find(_.getClassName != classOf[Thread].getName).exists { entry =>
        !entry.getClassName.matches(""".*\.(concurrent|dispatch|forkjoin)\..*""") &&
        (isJobClass(entry.getClassName) || isInfrastructure(entry))
      }

  /** Changes only what names the owner: a job may set a group and tags of its own. */
  private def stamp(properties: Properties, owner: Owner): Unit = {
    val before = properties.getProperty(JobProperty)
    val tags = properties.getProperty(TagsKey, "").split(',').filter(_.nonEmpty)
    if (before != owner.tag || !tags.contains(owner.tag)) {
      properties.setProperty(JobProperty, owner.tag)
      if (before != null && before != owner.tag) setClassPath(properties, owner)
      // A pool's thread that a session has made must not take another job's work down with it.
      val hasMoved = before != owner.tag && owner.candidates.nonEmpty
      val kept = tags.filter(tag => tag != before && !(hasMoved && tag.startsWith(Session.TagPrefix)))
      properties.setProperty(TagsKey, (kept :+ owner.tag).distinct.mkString(","))
      for (key <- GroupKeys if properties.getProperty(key) == before) {
        properties.setProperty(key, owner.tag)
      }
    }
    properties.putIfAbsent("spark.job.interruptOnCancel", "true")
  }

  /** Tasks must not read the resources of the job for which this thread worked before. */
  private def setClassPath(properties: Properties, owner: Owner): Unit = {
    val likely = owner match {
      case Owner.Unknown(ids, _) => ids
      case known => known.candidates
    }
    likely.flatMap(Jobs.find).map(_.slots.mkString(",")).distinct match {
      case paths if paths.contains(properties.getProperty(ClassPaths.SlotsProperty)) =>
      case List(path) => properties.setProperty(ClassPaths.SlotsProperty, path)
      case _ => properties.remove(ClassPaths.SlotsProperty)
    }
  }

  private def entries(properties: Properties): Map[AnyRef, AnyRef] =
    (properties: java.util.Map[AnyRef, AnyRef]).asScala.toMap

  private def copy(properties: Properties) = properties.clone().asInstanceOf[Properties]
}
