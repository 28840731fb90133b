package doyen.host

import org.apache.spark.TaskContext
import org.apache.spark.sql.doyen.{Internals, Registries}

/**
 * Knows on whose class path the calling thread works. Jobs share their classes, so a class cannot
 * say whose resources it should read.
 *
 * A resource comes from the job's `cp` in its order, then from Spark, then from the context's `cp`,
 * and never from another job's jars. Hadoop's site and default files come from the job's `cp` last.
 * A JDBC driver comes from Spark, the context's `cp`, the job's `cp`, and then from other jobs. The
 * threads of Java's `ForkJoinPool` have the system's class loader, and so no job's resources.
 */
private[doyen] final class ClassPaths(set: JarSet, base: ClassLoader) {
  private val services = new Services(base, () => current)

  /** The most recently entered comes first. */
  @volatile private var recent = List.empty[ClassPath]

  private lazy val configCache: Unit =
    Registries.splitConfigCache(base, () => current.map(_.file.getName).mkString(","))

  /** The class paths that have used the loaded classes, each as its slots. */
  def used: List[List[Int]] = recent.map(_.slots)

  /** Prepares the calling thread for a job or a task with the jars of these slots. */
  def enter(slots: List[Int], parent: ClassLoader): Unit = {
    val entered = synchronized {
      val (same, others) = recent.partition(_.slots == slots)
      recent = same.headOption.getOrElse(new ClassPath(slots)) :: others
      recent.head
    }
    Thread.currentThread.setContextClassLoader(entered.loader(parent))
    configCache
    services.load(jarsOf(slots), set.view)
  }

  /**
   * The jars of the calling thread's job, unless the stack has code that those lack. A pool's
   * thread may have been made by another job, and a named object may be another job's code.
   */
  def current: List[Jar] = {
    // Decided once: the owner changes between known and unknown as other jobs start and end.
    val owner = Ownership.current
    val own = ClassPaths.ofThread(owner)
    val alone = set.slots.keys.toList.sorted.filterNot(used.flatten.toSet).map(List(_))
    val first = own.fold(Ownership.suspects(owner).map(_.slots))(List(_))
    val candidates = (first ++ used ++ alone).distinct.map(jarsOf)
    // `ConfigFactory.load` comes here for each call, and a stack trace is slow.
    if (own.isDefined && candidates.tail.forall(_.isEmpty)) candidates.head
    else {
      val callers = new Throwable().getStackTrace.map(_.getClassName).filter(set.contains)
      val matching = callers.foldLeft(candidates) { (left, caller) =>
        val narrowed = left.filter(_.exists(_.classes.contains(caller)))
        if (narrowed.isEmpty) left else narrowed
      }
      if (own.isEmpty && callers.isEmpty) inherited else matching.headOption.getOrElse(Nil)
    }
  }

  /** Warns if the calling thread may work for several jobs that differ in this resource. */
  def warnIfInDoubt(name: String, chosen: List[Jar]): Unit = if (Ownership.isInstalled) {
    def source(jars: List[Jar]) = jars.find(_.resources.contains(name))
    def checksum(jars: List[Jar]) = source(jars).map(_.resources(name))
    val suspects = Ownership.suspects(Ownership.current)
    if (suspects.exists(job => checksum(jarsOf(job.slots)) != checksum(chosen))) {
      val ids = suspects.map(_.id).sorted.mkString(" or ")
      val from = source(chosen).fold("finds none")(jar => s"reads that of ${jar.name}")
      for (job <- suspects if job.doubts.add(name)) job.report(
        s"a pool's thread that may work for job $ids asks for $name, in which their " +
          s"jars differ, and $from. Read resources on the job's own thread.")
    }
  }

  /** For a thread that a library has started in a task: only its class loader tells its job. */
  private def inherited: List[Jar] = Thread.currentThread.getContextClassLoader match {
    case loader: ClassPathLoader if !Ownership.isInstalled => jarsOf(loader.classPath.slots)
    case _ => Nil
  }

  /** These loaders are about to go. */
  def forget(stale: Set[JarGroup]): Unit = {
    val slots = stale.flatMap(_.slots.keys)
    synchronized { recent = recent.filterNot(_.slots.exists(slots)) }
    services.forget(stale, set.view)
  }

  /** Spark's thread pools inherit the loader of whichever thread made them grow. */
  def moveThreads(from: ClassLoader, to: ClassLoader): Unit = {
    recent.foreach(_.forget(from))
    for (thread <- Internals.threads) thread.getContextClassLoader match {
      case loader: ClassPathLoader if loader.getParent eq from =>
        loader.classPath.forget(from)
        thread.setContextClassLoader(loader.classPath.loader(to))
      case loader if loader eq from => thread.setContextClassLoader(to)
      case _ =>
    }
  }

  private def jarsOf(slots: List[Int]): List[Jar] = {
    val jars = set.slots
    slots.flatMap(jars.get)
  }
}

private[doyen] object ClassPaths {

  /** The Spark local property with the slots of the job's jars, in the order of its `cp`. */
  val SlotsProperty = "doyen.job.jars"

  /** The slots of the job for which the calling thread works, given its current owner. */
  def ofThread(owner: Option[Owner]): Option[List[Int]] = Option(TaskContext.get()) match {
    case Some(task) =>
      val property = Option(task.getLocalProperty(SlotsProperty))
      property.map(_.split(',').toList.filter(_.nonEmpty).map(_.toInt))
    case None => Jobs.of(owner).map(_.slots)
  }
}

/** The jars of one or more jobs, by their slots. */
private final class ClassPath(val slots: List[Int]) {

  /** The driver and a local executor have one parent each; an isolated session brings its own. */
  private val LoadersMax = 4
  private var loaders = List.empty[ClassPathLoader]

  def loader(parent: ClassLoader): ClassLoader = synchronized {
    loaders.find(_.getParent eq parent).getOrElse {
      loaders = new ClassPathLoader(this, parent) :: loaders.take(LoadersMax - 1)
      loaders.head
    }
  }

  def forget(parent: ClassLoader): Unit = synchronized {
    loaders = loaders.filterNot(_.getParent eq parent)
  }
}

/** Only an identity: libraries cache what they have read by the thread's class loader. */
private final class ClassPathLoader(val classPath: ClassPath, parent: ClassLoader)
    extends ClassLoader(parent)
