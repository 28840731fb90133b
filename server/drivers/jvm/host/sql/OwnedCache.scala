package org.apache.spark.sql.doyen

import java.lang.invoke.MethodHandles

import scala.util.Try

import org.apache.hadoop.fs.{FileSystem, Path}
import org.apache.spark.sql.{Dataset, SparkSession}
import org.apache.spark.sql.catalyst.catalog.{CatalogTable, TemporaryViewRelation}
import org.apache.spark.sql.catalyst.plans.logical.{LocalRelation, LogicalPlan, Range, SubqueryAlias, View}
import org.apache.spark.sql.catalyst.trees.TreeNodeTag
import org.apache.spark.sql.execution.{CacheManager, CachedData}
import org.apache.spark.sql.execution.datasources.{InMemoryFileIndex, LogicalRelation}
import org.apache.spark.storage.StorageLevel

import _root_.doyen.host.Logins

/**
 * Spark's cache of data frames, in which an entry has owners. Spark answers every equal plan of
 * every session from an entry, so one that outlived its job would give later jobs old data.
 *
 * An entry also stays while a global view, a view of the context's session or a named object has an
 * equal frame; a static field does not count. If its folder gets a new file, other work reads the
 * files while the view keeps its rows, and work that caches them replaces the entry. A source
 * without a list of files, such as JDBC, always counts as changed then. With an entry go those that
 * ended jobs have built on it.
 *
 * A write within the context refreshes the shared views and named frames that read the table by its
 * name, but not those that read a path. A notebook's views are refreshed only by its own writes.
 *
 * @param session
 *   the context's
 * @param callers
 *   for whom the calling thread works; nobody, if what it caches is to stay
 * @param frames
 *   the named data frames
 * @param onWrite
 *   gets each folder that a session has written to or refreshed
 */
final class OwnedCache(
    session: SparkSession,
    callers: () => Set[String],
    frames: () => Seq[Dataset[_]],
    onWrite: (SparkSession, Path) => Unit)
    extends CacheManager
    with OwnedCache.OfAllVersions {
  import OwnedCache._

  private val store = Internals.field(this, "cachedData")
  private val releasing = new Object

  /** The entries, views and frames that `release` has last compared. */
  private var compared = Seq.empty[AnyRef]

  /** Takes the place of Spark's own cache, whose entries get these owners. */
  def install(owners: Set[String]): Unit = {
    val old = session.sharedState.cacheManager
    old.synchronized {
      store.set(this, store.get(old))
      Internals.field(session.sharedState, "cacheManager").set(session.sharedState, this)
    }
    for (entry <- entries) {
      val name = entry.cachedRepresentation.cacheBuilder.tableName
      if (!isOfCatalog(entry.plan, name)) entry.plan.setTagValue(Owners, owners)
    }
  }

  override def cacheQuery(frame: Classic.Frame[_], name: Option[String], level: StorageLevel): Unit =
    claim(frame.queryExecution.analyzed, name, () => lookupCachedData(frame)) {
      super.cacheQuery(frame, name, level)
    }

  override def cacheQuery(
      spark: Classic.Session,
      plan: LogicalPlan,
      name: Option[String],
      level: StorageLevel): Unit = {
    // `CACHE TABLE` passes a plan that is not normalised, and readers look for one with their login.
    val own = Logins.rule(spark)(plan)
    claim(plan, name, () => entries.find(_.plan.sameResult(own))) {
      super.cacheQuery(spark, own, name, level)
    }
  }

  override def uncacheQuery(spark: Classic.Session, plan: LogicalPlan, cascade: Boolean, blocking: Boolean): Unit =
    super.uncacheQuery(spark, Logins.rule(spark)(plan), cascade, blocking)

  override def useCachedData(plan: LogicalPlan): LogicalPlan = useEntries(plan, Nil)

  override def useCachedData(plan: LogicalPlan, canUse: CachedData => Boolean): LogicalPlan =
    useEntries(plan, List(canUse))

  /** Spark compares folders, not files. Another's entry must not answer a plan with other files. */
  private def useEntries(plan: LogicalPlan, further: List[AnyRef]): LogicalPlan = {
    val usable = entries.filter { entry =>
      val owners = ownersOf(entry)
      owners.isEmpty || listsWithOtherFiles(plan, entry.plan).isEmpty || callers().exists(owners)
    }
    if (usable.isEmpty) plan
    else {
      val cache = new CacheManager
      store.set(cache, usable.toVector)
      val types = classOf[LogicalPlan] :: further.map(_ => classOf[Function1[_, _]])
      val method = classOf[CacheManager].getMethod("useCachedData", types: _*)
      val call = MethodHandles.lookup.unreflect(method)
      call.invokeWithArguments(cache :: plan :: further: _*).asInstanceOf[LogicalPlan]
    }
  }

  override def recacheByPath(spark: Classic.Session, path: Path, system: FileSystem): Unit = {
    onWrite(spark, system.makeQualified(path))
    super.recacheByPath(spark, path, system)
    relistShared(entriesBelow(system.makeQualified(path)))
  }

  override def recacheByPath(
      spark: Classic.Session,
      path: Path,
      system: FileSystem,
      flag: Boolean): Unit = {
    onWrite(spark, system.makeQualified(path))
    // `super` would not compile against an earlier Spark.
    val inherited = classOf[CacheManager].getMethods.filter { method =>
      method.getName == "recacheByPath" && method.getParameterCount == 4
    }
    val call = MethodHandles.lookup.unreflectSpecial(inherited.head, classOf[OwnedCache])
    call.invokeWithArguments(this, spark, path, system, Boolean.box(flag))
    relistShared(entriesBelow(system.makeQualified(path)))
  }

  /** `REFRESH TABLE` and `TRUNCATE` renew the list of their own lookup, which may not be the entry's. */
  override def recacheByPlan(spark: Classic.Session, plan: LogicalPlan): Unit = {
    val renewed = Lookups.files(plan, _ => true)
    lazy val forms = plan :: normalized(plan).toList
    val affected = entries.filter { entry =>
      renewed.nonEmpty && entry.plan.exists(part => forms.exists(part.sameResult))
    }
    for {
      entry <- affected
      list <- Lookups.files(entry.plan, _ => true)
      if renewed.exists(other => (other ne list) && other.rootPaths == list.rootPaths)
    } list.refresh()
    Lookups.tableFiles(plan).flatMap(_.rootPaths).distinct.foreach(onWrite(spark, _))
    super.recacheByPlan(spark, plan)
    relistShared(affected)
  }

  /** Drops the entries whose owners have ended, unless a shared view or a named frame has them. */
  def release(isAlive: String => Boolean): Unit =
    releasing.synchronized {
      val orphans = synchronized {
        for (entry <- entries if !ownersOf(entry).forall(isAlive)) {
          entry.plan.setTagValue(Owners, ownersOf(entry).filter(isAlive) + Ended)
        }
        entries.filter(ownersOf(_) == Set(Ended))
      }
      val views = if (orphans.isEmpty) Nil else sharedViews
      val plans = if (orphans.isEmpty) Nil else sharedPlans
      val inputs = Seq[Seq[AnyRef]](orphans, views, plans).flatten
      if (!inputs.corresponds(compared)(_ eq _)) {
        val parts = comparableParts(plans)
        val (kept, unused) = orphans.partition { entry =>
          temporaryView(entry.plan).exists(views.map(_.tableMeta).contains) ||
          parts.exists(_.sameResult(entry.plan))
        }
        unused.foreach(dropIfOrphan)
        compared = Seq[Seq[AnyRef]](kept, views, plans).flatten
      }
    }

  /** The plans of the named frames, and of those that are views for all jobs. */
  def sharedPlans: Seq[LogicalPlan] =
    sharedViews.flatMap(_.plan) ++ frames().map(_.queryExecution.analyzed)

  private def comparableParts(plans: Seq[LogicalPlan]): Seq[LogicalPlan] =
    (plans ++ plans.flatMap(normalized)).flatMap(partsOf)

  /**
   * Lists the files of the shared plans that these renewed entries answer, so that they still do.
   * An entry's own list must go on saying which files its data is from.
   */
  private def relistShared(renewed: Seq[CachedData]): Unit = {
    lazy val parts = comparableParts(sharedPlans)
    lazy val held = entries.flatMap(entry => Lookups.files(entry.plan, _ => true))
    // Another job's data frame must not fail this job, or keep further frames from being listed.
    def attempt(files: String)(work: => Unit): Unit = for (error <- Try(work).failed) {
      System.err.println(
        s"doyen: a shared view or named data frame may give old rows, since $files cannot be " +
          s"listed again ($error): create it again")
    }
    for (entry <- renewed if ownersOf(entry).nonEmpty) attempt("its files") {
      for {
        part <- parts if Try(part.sameResult(entry.plan)).getOrElse(false)
        list <- listsWithOtherFiles(part, entry.plan) if !held.exists(_ eq list)
      } attempt(list.rootPaths.take(1).mkString)(list.refresh())
    }
  }

  private def entriesBelow(folder: Path): Seq[CachedData] = entries.filter { entry =>
    val roots = Lookups.files(entry.plan, _ => true).flatMap(_.rootPaths)
    roots.exists(_.toString.startsWith(folder.toString))
  }

  private def sharedViews: Seq[TemporaryViewRelation] = {
    val catalog = session.sessionState.catalog
    catalog.getTempViewNames().flatMap(catalog.getRawTempView(_)) ++ RunInternals.globalViews(session)
  }

  /** The form in which Spark 4 stores a plan. */
  private def normalized(plan: LogicalPlan): Option[LogicalPlan] =
    Try(session.sessionState.executePlan(plan).normalized).toOption

  private def claim(plan: LogicalPlan, name: Option[String], find: () => Option[CachedData])(
      cache: => Unit): Unit = {
    val owners = if (isOfCatalog(plan, name)) Set.empty[String] else callers()
    // A view may have kept the entry of an earlier run.
    val outdated = find().filterNot(entry => hasSameInput(plan, entry.plan))
    outdated.foreach(dropWithDependents)
    val isNew = find().isEmpty
    cache
    // Runs that overlap must not hand old data on for ever.
    for (entry <- find() if isNew || owners.isEmpty || hasSameInput(plan, entry.plan)) synchronized {
      val earlier = ownersOf(entry)
      if (owners.isEmpty) entry.plan.setTagValue(Owners, owners)
      else if (isNew || earlier.nonEmpty) entry.plan.setTagValue(Owners, earlier ++ owners)
    }
    if (isNew && outdated.nonEmpty) relistShared(find().toList)
  }

  /** An entry that is built on an outdated one would answer a part of the queries with old rows. */
  private def dropWithDependents(outdated: CachedData): Unit =
    if (dropIfOrphan(outdated)) {
      for (entry <- entries if partsOf(entry.plan).exists(_.sameResult(outdated.plan))) {
        dropIfOrphan(entry)
      }
    }

  /** Spark's `uncacheQuery` would plan other jobs' entries again, with this session's settings. */
  private def dropIfOrphan(entry: CachedData): Boolean = {
    val isOrphan = synchronized {
      val isOrphan = ownersOf(entry) == Set(Ended)
      if (isOrphan) store.set(this, entries.filterNot(_ eq entry).toVector)
      isOrphan
    }
    if (isOrphan) entry.cachedRepresentation.cacheBuilder.clearCache(false)
    isOrphan
  }

  private def ownersOf(entry: CachedData): Set[String] =
    synchronized(entry.plan.getTagValue(Owners).getOrElse(Set.empty[String]))

  private def entries: List[CachedData] = store.get(this).asInstanceOf[Seq[CachedData]].toList
}

object OwnedCache {

  /** Declares the methods that only some versions of Spark have, so that all can be overridden. */
  trait OfAllVersions {
    def useCachedData(plan: LogicalPlan): LogicalPlan

    def useCachedData(plan: LogicalPlan, canUse: CachedData => Boolean): LogicalPlan

    def recacheByPath(spark: Classic.Session, path: Path, system: FileSystem, flag: Boolean): Unit
  }

  /** Stands for owners that have ended. */
  val Ended = "ended"

  /** Whether Spark has made its cache. To make it would fix settings that a job may still change. */
  def exists(session: SparkSession): Boolean = Internals.read[AnyRef](session, "sharedState") != null

  /** On an entry's plan, which Spark keeps when it rebuilds the entry. Without owners it stays. */
  private val Owners = TreeNodeTag[Set[String]]("doyen.owners")

  /** True of `CACHE TABLE` for a table or a permanent view. */
  private def isOfCatalog(plan: LogicalPlan, name: Option[String]) =
    name.isDefined && temporaryView(plan).isEmpty

  private def temporaryView(plan: LogicalPlan): Option[CatalogTable] = plan match {
    case alias: SubqueryAlias => temporaryView(alias.child)
    case view: View if view.isTempView => Some(view.desc)
    case _ => None
  }

  /** False if the source may have changed in between without a sign, as a database can. */
  private def hasSameInput(plan: LogicalPlan, cached: LogicalPlan): Boolean =
    listed(plan) == listed(cached) && partsOf(plan).forall {
      case part if part.children.nonEmpty => true
      case _: Range | _: LocalRelation => true
      case leaf => listed(leaf).nonEmpty || cached.exists(_ eq leaf)
    }

  private def partsOf(plan: LogicalPlan) = plan.collectWithSubqueries { case part => part }

  private def listed(plan: LogicalPlan) = Lookups.files(plan, _ => true).collect {
    case list: InMemoryFileIndex => filesOf(list)
  }

  private def filesOf(list: InMemoryFileIndex) =
    list.allFiles().map(file => (file.getPath, file.getLen, file.getModificationTime)).toSet

  /** The lists of `plan` with other files than `cached` has for a source that Spark finds equal. */
  private def listsWithOtherFiles(plan: LogicalPlan, cached: LogicalPlan): Seq[InMemoryFileIndex] = {
    def sources(in: LogicalPlan) = for {
      leaf <- in.collectWithSubqueries { case leaf: LogicalRelation => leaf }
      list <- Lookups.files(leaf, _ => true).collect { case list: InMemoryFileIndex => list }
    } yield leaf.relation -> list
    val ofCached = sources(cached)
    sources(plan).collect {
      case (source, list) if ofCached.exists { case (other, old) =>
            (old ne list) && other == source && filesOf(old) != filesOf(list)
          } =>
        list
    }
  }
}

/** The classes that Spark 4 has moved to `sql.classic`. There, the inner import hides the outer. */
object Classic {
  object Spark3 {
    object classic {
      type SparkSession = org.apache.spark.sql.SparkSession
      type Dataset[T] = org.apache.spark.sql.Dataset[T]
    }
  }

  import Spark3._

  object Found {
    import org.apache.spark.sql._

    type Session = classic.SparkSession
    type Frame[T] = classic.Dataset[T]
  }

  type Session = Found.Session
  type Frame[T] = Found.Frame[T]
}
