package doyen.host

import java.io.File
import java.net.{URL, URLClassLoader}
import java.util.Collections
import java.util.concurrent.ConcurrentHashMap
import java.util.zip.ZipFile

import scala.collection.JavaConverters._

import org.apache.commons.io.IOUtils
import org.apache.spark.sql.doyen.Internals

/** A job's jar. `classes` has the checksum of each class, by its binary name. */
private[doyen] final class Jar(val file: File) {
  val classes: Map[String, Long] = {
    val zip = new ZipFile(file)
    try {
      val entries = zip.entries.asScala.filter(_.getName.endsWith(".class"))
      entries
        .map(entry => entry.getName.stripSuffix(".class").replace('/', '.') -> entry.getCrc)
        .filterNot { case (name, _) => name.startsWith("META-INF.") || name == "module-info" }
        .toMap
    } finally zip.close()
  }

  val packages: Set[String] = classes.keysIterator.map(Jar.packageOf).toSet
}

private[doyen] object Jar {
  def packageOf(className: String): String = className.take(className.lastIndexOf('.').max(0))

  /** The class file from the first of these jars that has it. */
  def classFile(jars: List[File], className: String): Option[Array[Byte]] =
    jars.iterator.map(read(_, className.replace('.', '/') + ".class")).find(_.isDefined).flatten

  private def read(jar: File, name: String): Option[Array[Byte]] = {
    val zip = new ZipFile(jar)
    try Option(zip.getEntry(name)).map(entry => IOUtils.toByteArray(zip.getInputStream(entry)))
    finally zip.close()
  }
}

/**
 * The jars of a context's jobs in one JVM, driver or executor. All jobs see all of them, and a jar
 * can be replaced while the classes of unrelated jars stay loaded.
 *
 * Each jar has a numbered slot; of two classes with one name the lower slot's is used. Jars that
 * share a package share a class loader, since package-private access needs that.
 */
private[doyen] final class JarSet(base: ClassLoader) {
  @volatile private var groups = Vector.empty[JarGroup]
  @volatile private var current = new JarView(this, base)

  /** Sees all jars. The JVM caches what a loader resolves, so a replacement makes a new one. */
  def view: ClassLoader = current

  def all: Vector[JarGroup] = groups

  def slots: Map[Int, Jar] = groups.flatMap(_.slots).toMap

  def contains(className: String): Boolean = groups.exists(_.contains(className))

  /** Whether the jars in these slots have the class, or have taken classes from its loader. */
  def reaches(slots: Set[Int], className: String): Boolean =
    groups.filter(_.slots.keys.exists(slots)).exists { group =>
      group.contains(className) || group.uses.asScala.exists(_.contains(className))
    }

  /** The loaders that go if `jar` takes this slot. */
  def affected(slot: Int, jar: Jar): Set[JarGroup] = {
    def withUsers(found: Set[JarGroup]): Set[JarGroup] = {
      val more = found ++ groups.filter(group => found.exists(group.uses.contains))
      if (more == found) found else withUsers(more)
    }
    if (slots.keys.forall(_ < slot)) Set.empty
    else withUsers(groups.filter(group => group.slots.contains(slot) || group.overlaps(jar)).toSet)
  }

  def put(slot: Int, jar: Jar): Unit = synchronized {
    val stale = affected(slot, jar)
    var next = groups.filterNot(stale)
    for ((number, added) <- (stale.flatMap(_.slots).toMap + (slot -> jar)).toSeq.sortBy(_._1)) {
      val group = next.find(_.overlaps(added)).getOrElse(JarGroup(this, base))
      group.add(number, added)
      if (!next.contains(group)) next :+= group
    }
    groups = next.sortBy(_.slots.keys.min)
    if (stale.nonEmpty) {
      val old = current
      current = new JarView(this, base)
      // Spark's thread pools inherit the loader of whichever thread made them grow.
      for (thread <- Internals.threads if thread.getContextClassLoader eq old) {
        thread.setContextClassLoader(current)
      }
      stale.foreach(_.close())
    }
  }
}

/** The class loader of jars that share packages. */
private[doyen] final class JarGroup private (set: JarSet, base: ClassLoader)
    extends URLClassLoader(Array.empty[URL], base) {
  // Groups call each other, so a lock for each loader could deadlock.
  ClassLoader.registerAsParallelCapable()

  @volatile var slots = Map.empty[Int, Jar]

  /** The groups from which this one has taken classes. */
  val uses: java.util.Set[JarGroup] = ConcurrentHashMap.newKeySet[JarGroup]

  def add(slot: Int, jar: Jar): Unit = {
    addURL(jar.file.toURI.toURL)
    slots += slot -> jar
  }

  def overlaps(jar: Jar): Boolean = slots.values.exists(_.packages.exists(jar.packages))

  def contains(className: String): Boolean = slots.values.exists(_.classes.contains(className))

  def ownClass(name: String): Class[_] = getClassLoadingLock(name).synchronized {
    Option[Class[_]](findLoadedClass(name)).getOrElse(super.findClass(name))
  }

  def ownResources(name: String): Iterator[URL] = super.findResources(name).asScala

  override def findClass(name: String): Class[_] =
    (this +: set.all).find(_.contains(name)).getOrElse(this) match {
      case owner if owner eq this => ownClass(name)
      case owner =>
        uses.add(owner)
        owner.ownClass(name)
    }

  override def findResource(name: String): URL =
    Option(super.findResource(name)).getOrElse(set.view.getResource(name))

  override def findResources(name: String): java.util.Enumeration[URL] =
    Collections.enumeration((this +: set.all).distinct.flatMap(_.ownResources(name)).asJava)
}

private object JarGroup {
  // Registration applies to later instances, and Scala has no static initialiser to call it from.
  new JarGroup(null, null)

  def apply(set: JarSet, base: ClassLoader): JarGroup = new JarGroup(set, base)
}

/** Resolves classes and resources in all jars of a set, and defines none itself. */
private final class JarView(set: JarSet, base: ClassLoader) extends ClassLoader(base) {
  override def findClass(name: String): Class[_] =
    set.all.find(_.contains(name)).getOrElse(throw new ClassNotFoundException(name)).ownClass(name)

  override def findResource(name: String): URL = {
    val found = findResources(name)
    if (found.hasMoreElements) found.nextElement else null
  }

  override def findResources(name: String): java.util.Enumeration[URL] =
    Collections.enumeration(set.all.flatMap(_.ownResources(name)).asJava)
}
