package doyen.host

import java.io.{File, IOException}
import java.nio.file.{Files, Paths}

import org.apache.spark.SparkContext
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.{Internals, Registries}
import org.apache.spark.util.MutableURLClassLoader

/** An entry of a job's class path: the binary's name, and a file whose name tells its content. */
private[doyen] final case class Upload(name: String, path: String)

/**
 * Puts the jars of jobs on the class path of driver and executors, and replaces older uploads.
 *
 * A jar replaces a loaded one that has the same name, that has other versions of classes of the
 * job's own organisation, or that has the job's main class and other resources. The classes of jars
 * that share a package with the old jar, or use it, are unloaded too. A jar with only resources
 * reloads the classes that were used beside it. A thread or a shutdown hook that a job has left
 * keeps the old code loaded.
 */
private[doyen] final class JobJars(
    context: SparkContext,
    jars: JarSet,
    named: NamedStore,
    folder: File) {

  private val setDriverLoader = Internals.driverLoaderSetter(context)
  private val placeholders = new Placeholders(context)
  private var uploads = Map.empty[Int, Upload]
  private var version = 0L

  /** What the log of a job says, by its slots and main class, until the context's jars change. */
  private var notes = Map.empty[(List[Int], Option[String]), List[String]]

  HostPlugin.jars = Some(jars)

  /**
   * After this the job sees its own version of each jar.
   *
   * @param report
   *   gets what the author should know
   */
  def use(job: Job, wanted: List[Upload], mainClass: Option[String], report: String => Unit): Unit =
    synchronized {
      def slots = wanted.flatMap(slotOf).distinct
      job.slots = slots
      for (upload <- wanted if slotOf(upload).forall(isShadowed(job, _, mainClass))) {
        add(job, upload, mainClass, report)
        job.slots = slots
      }
      if (!jars.classPaths.used.contains(slots)) notes = Map.empty
      val key = slots -> mainClass
      if (!notes.contains(key)) notes += key -> Conflicts.ofClassPath(jars, slots, mainClass)
      notes(key).foreach(report)
    }

  /** Gives the calling thread, and the tasks that it submits, the job's class path. */
  def enter(job: Job): Unit = {
    context.setLocalProperty(ClassPaths.SlotsProperty, job.slots.mkString(","))
    jars.classPaths.enter(job.slots, jars.view)
  }

  private def slotOf(upload: Upload): Option[Int] = uploads.collectFirst {
    case (slot, known) if known.path == upload.path => slot
  }

  /** A jar that came as another job's library may be behind another build of itself. */
  private def isShadowed(job: Job, slot: Int, mainClass: Option[String]): Boolean = {
    val loaded = jars.slots
    (0 until slot).filterNot(job.slots.contains).exists { earlier =>
      mainClass.exists(JobJars.isOtherBuild(loaded(slot), loaded(earlier), _))
    }
  }

  private def add(job: Job, upload: Upload, mainClass: Option[String], report: String => Unit) = {
    val jar =
      try new Jar(new File(upload.path), upload.name)
      catch {
        case error: IOException =>
          throw Refusal.loading(
            s"${upload.name} is not a complete jar: ${error.getMessage}. " +
              "Build and upload it again.")
      }
    val others = jars.slots.toList.sortBy(_._1).filterNot(entry => job.slots.contains(entry._1))
    // A jar with other versions of the job's own classes is an older upload under another name.
    val older = others.collect {
      case (slot, other) if other.name == upload.name || mainClass.exists { main =>
            JobJars.hasOtherCode(jar, other, main) || JobJars.isOtherBuild(jar, other, main)
          } =>
        slot
    }
    val replaced = older ++ slotOf(upload)
    if (replaced.nonEmpty) release(job, upload, replaced, jar, report)
    for (emptied <- replaced.drop(1)) put(emptied, None)
    put(replaced.headOption.getOrElse(jars.slots.size), Some(upload))
    if (replaced.nonEmpty) switchLoaders()
  }

  /** Refuses the upload while the old classes are in use, and drops what only holds on to them. */
  private def release(
      job: Job,
      upload: Upload,
      replaced: List[Int],
      jar: Jar,
      report: String => Unit): Unit = {
    def refuse(why: String) = throw Refusal.loading(
      s"${upload.name} differs from the jar ${uploads(replaced.head).name} that this context has " +
        s"loaded, and $why")
    if (setDriverLoader.isEmpty || !HostPlugin.executorsCanReplace) {
      refuse("this Spark cannot replace it: restart the context")
    }
    val stale = replaced.flatMap(jars.affected(_, jar)).toSet
    val staleSlots = stale.flatMap(_.slots.keys)
    for (user <- Jobs.active.find(other => (other ne job) && other.slots.exists(staleSlots))) {
      val remedy = if (user.isRunning) "wait until it ends, or " else ""
      refuse(s"job ${user.id} still runs with the old classes: ${remedy}restart the context")
    }
    val before = stale.toList.flatMap(_.slots).sortBy(_._1)
    val after = jar :: before.filterNot(entry => replaced.contains(entry._1)).map(_._2)
    def isOld(name: String) = stale.exists(_.contains(name))
    // Executors find a lambda by its name, which another one may have in the new class.
    def stays(owner: String, method: String) = {
      def code(in: List[Jar]) = Jar.classFile(in.map(_.file), owner).map(Code.of(_, Set(method)))
      val old = code(before.map(_._2))
      old == code(after) && !old.exists(_.named.exists(isOld))
    }
    def holdsOldCode(value: AnyRef) = {
      val found = new References(value, _ => false)
      !found.isComplete || found.classes.exists(one => isOld(one.getName)) ||
      found.lambdas.exists { case (owner, method) => isOld(owner) && !stays(owner, method) }
    }
    def why(title: String) =
      s"$title was dropped: it held classes that a new upload of ${upload.name} has replaced"
    for ((name, value) <- named.values if holdsOldCode(value)) {
      report(why(s"named object $name"))
      named.drop(name, s"${why(s"named object $name")}. Create it again.")
    }
    val session = SparkSession.getDefaultSession.toList
    for (entry <- session.flatMap(Internals.catalogEntries) if holdsOldCode(entry.value)) {
      report(why(entry.title))
      entry.drop()
    }
    def isOldClass(found: Class[_]) = stale.exists(_ eq found.getClassLoader)
    Registries.forgetInDriver(context, isOldClass).foreach(title => report(why(title)))
  }

  private def put(slot: Int, upload: Option[Upload]): Unit = {
    version += 1
    notes = Map.empty
    val file = new File(folder, HostPlugin.jarName(slot, version))
    // The driver deletes its own copy when a newer upload arrives, even if that is refused here.
    upload match {
      case Some(from) => Files.createLink(file.toPath, Paths.get(from.path))
      case None => Placeholders.writeEmpty(file)
    }
    val old = jars.slots.get(slot).map(_.file)
    jars.put(slot, new Jar(file, upload.fold("")(_.name)))
    uploads = upload.fold(uploads - slot)(uploads.updated(slot, _))
    if (!context.isLocal) context.addJar(file.getPath)
    for (replaced <- old) {
      Internals.forgetJar(context, replaced.getName)
      if (context.isLocal) replaced.delete() else placeholders.replace(List(replaced))
    }
  }

  private def switchLoaders(): Unit = {
    setDriverLoader.foreach(_(jars.view))
    for ((old, renewed) <- Registries.renewSessionLoader(jars.view)) {
      jars.classPaths.moveThreads(old, renewed)
    }
    for (executor <- HostPlugin.local) {
      val old = executor.jars
      val loader = new MutableURLClassLoader(old.getURLs, jars.view)
      executor.set(loader, loader)
      jars.classPaths.moveThreads(old, loader)
    }
  }
}

private[doyen] object JobJars {

  private def hasOtherCode(jar: Jar, other: Jar, mainClass: String): Boolean =
    jar.otherVersionsIn(other).exists(_.startsWith(Jar.ownCode(mainClass)))

  /** Equal classes are not enough to share them: they may keep what they read from a resource. */
  private def isOtherBuild(jar: Jar, other: Jar, mainClass: String): Boolean =
    jar.classes.contains(mainClass) && other.classes.contains(mainClass) &&
      (hasOtherCode(jar, other, mainClass) ||
        Conflicts.firstOfEach(List(jar)) != Conflicts.firstOfEach(List(other)))
}
