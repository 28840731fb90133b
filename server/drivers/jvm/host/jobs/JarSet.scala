package doyen.host

import java.io.File
import java.net.{JarURLConnection, URI, URL, URLClassLoader}
import java.nio.charset.StandardCharsets.UTF_8
import java.util.concurrent.ConcurrentHashMap
import java.util.zip.ZipFile

import scala.collection.JavaConverters._
import scala.util.Try

import org.apache.commons.io.IOUtils
import org.apache.spark.sql.doyen.Registries

/** A job's jar. `name` is the binary's on the driver. */
private[doyen] final class Jar(val file: File, val name: String) {

  /** The checksum of each class by its binary name, and of each other entry by its path. */
  val (classes: Map[String, Long], resources: Map[String, Long]) = {
    val zip = new ZipFile(file)
    val entries =
      try zip.entries.asScala.map(entry => entry.getName -> entry.getCrc).toList
      finally zip.close()
    val (classFiles, others) = entries.partition(_._1.endsWith(".class"))
    val named = classFiles
      .map { case (path, checksum) => path.stripSuffix(".class").replace('/', '.') -> checksum }
      .filterNot { case (name, _) => name.startsWith("META-INF.") || name == "module-info" }
    (named.toMap, others.toMap)
  }

  val packages: Set[String] = classes.keysIterator.map(Jar.packageOf).toSet

  /** What the URLs of its entries begin with. */
  val root: String = s"jar:${file.toURI.toURL}!/"

  def hasResource(path: String): Boolean = resources.contains(path) || resources.contains(s"$path/")

  def hasService(service: String): Boolean = resources.contains(Jar.ServiceFolder + service)

  /** The classes that its service file of this name lists. */
  def providers(service: String): List[String] = {
    val content = if (hasService(service)) Jar.read(file, Jar.ServiceFolder + service) else None
    val lines = content.toList.flatMap(new String(_, UTF_8).split("[\r\n]"))
    lines.map(_.takeWhile(_ != '#').trim).filter(_.nonEmpty)
  }

  /** Its classes of which `other` has another version. */
  def otherVersionsIn(other: Jar): Iterable[String] =
    if (!packages.exists(other.packages)) Nil
    else classes.keys.filter(name => other.classes.get(name).exists(_ != classes(name)))

  /** The JVM keeps a jar open for ever once a URL of it was read. */
  def uncache(): Unit =
    Try(new URI(root).toURL.openConnection.asInstanceOf[JarURLConnection].getJarFile.close())
}

private[doyen] object Jar {
  val ServiceFolder = "META-INF/services/"

  def packageOf(className: String): String = className.take(className.lastIndexOf('.').max(0))

  /** The prefix of the names of a job's own classes: two segments name an organisation. */
  def ownCode(mainClass: String): String =
    packageOf(mainClass).split('.').take(2).mkString(".") match {
      case "" => mainClass
      case prefix => s"$prefix."
    }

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
 * The jars of a context's jobs in one JVM, driver or executor. All jobs see the classes of all
 * of them, and the resources of their own. A jar can be replaced while the classes of unrelated
 * jars stay loaded.
 *
 * Each jar has a numbered slot; of two classes with one name the lower slot's is used. Jars that
 * share a package share a class loader, since package-private access needs that.
 */
private[doyen] final class JarSet(val base: ClassLoader) {
  private val HadoopSettings = "[a-z-]+-(site|default)\\.xml".r.pattern

  @volatile private var groups = Vector.empty[JarGroup]
  @volatile private var current = new JarView(this, base)

  val classPaths = new ClassPaths(this, base)

  val cells = new CellClasses(this)

  /** Sees all jars. The JVM caches what a loader resolves, so a replacement makes a new one. */
  def view: ClassLoader = current

  def all: Vector[JarGroup] = groups

  def slots: Map[Int, Jar] = groups.flatMap(_.slots).toMap

  def contains(className: String): Boolean = groups.exists(_.contains(className))

  /** A class of one of the jars, or of a Scala statement. */
  def ownClass(name: String): Class[_] =
    if (CellClasses.isCell(name)) cells.ownClass(name)
    else {
      groups.find(_.contains(name)).getOrElse(throw new ClassNotFoundException(name)).ownClass(name)
    }

  /**
   * What a lookup of the calling thread finds, best first.
   *
   * @param asked
   *   the loader of the class that is asked, which finds its own files under any job
   */
  def resources(name: String, asked: Option[JarGroup]): Iterator[URL] = {
    def inBase = base.getResources(name).asScala
    def inJars = {
      val own = classPaths.current
      classPaths.warnIfInDoubt(name, own)
      val foreign = asked.filterNot(_.jars.exists(own.contains)).toList.flatMap(_.jars)
      for {
        jar <- (foreign ++ own).iterator if jar.hasResource(name)
        group <- groups.iterator if group.jars.contains(jar)
        url <- group.ownResources(name) if url.toString.startsWith(jar.root)
      } yield url
    }
    if (name.endsWith(".class")) {
      inBase ++ (asked.toList ++ groups).distinct.iterator.flatMap(_.ownResources(name))
    } else if (!groups.exists(_.jars.exists(_.hasResource(name)))) inBase
    // A file that an assembly has picked up must not send the job to another cluster.
    else if (HadoopSettings.matcher(name).matches) inBase ++ inJars
    else inJars ++ inBase
  }

  /** Whether the jars in these slots have the class, or have taken classes from its loader. */
  def reaches(slots: Seq[Int], className: String): Boolean =
    groups.filter(_.slots.keys.exists(slots.contains)).exists { group =>
      group.contains(className) || group.uses.asScala.exists(_.contains(className))
    }

  /** The loaders that go if `jar` takes this slot. */
  def affected(slot: Int, jar: Jar): Set[JarGroup] = {
    def withUsers(found: Set[JarGroup]): Set[JarGroup] = {
      val more = found ++ groups.filter(group => found.exists(group.uses.contains))
      if (more == found) found else withUsers(more)
    }
    // The classes beside a jar of only resources may keep what they have read in static fields.
    val isSettings = slots.get(slot).exists(old => old.classes.isEmpty && old.resources.nonEmpty)
    val readers = classPaths.used.filter(path => isSettings && path.contains(slot)).flatten
    def goes(group: JarGroup) =
      (slot :: readers).exists(group.slots.contains) || group.overlaps(jar)
    if (slots.keys.forall(_ < slot)) Set.empty else withUsers(groups.filter(goes).toSet)
  }

  def put(slot: Int, jar: Jar): Unit = synchronized {
    val stale = affected(slot, jar)
    if (stale.nonEmpty) classPaths.forget(stale)
    var next = groups.filterNot(stale)
    for ((number, added) <- (stale.flatMap(_.slots).toMap + (slot -> jar)).toSeq.sortBy(_._1)) {
      val group = next.find(_.overlaps(added)).getOrElse(JarGroup(this, base))
      group.add(number, added)
      if (!next.contains(group)) next :+= group
    }
    groups = next.sortBy(_.slots.keys.min)
    Registries.clearHadoopClasses()
    if (stale.nonEmpty) {
      val old = current
      current = new JarView(this, base)
      classPaths.moveThreads(old, current)
      val gone = stale.flatMap(_.jars) -- slots.values
      gone.foreach(_.uncache())
      if (gone.exists(_.hasService(Registries.CodecService))) Registries.reloadCodecs(current)
    }
  }
}

/**
 * The class loader of jars that share packages. It is never closed: a thread or a callback that
 * outlives its jar would fail on its next class, which Spark takes as fatal. The garbage collector
 * closes its files.
 */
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
    // Opens the file, which is deleted when it is replaced.
    Try(ownResources("META-INF/MANIFEST.MF").size)
  }

  def jars: List[Jar] = slots.toList.sortBy(_._1).map(_._2)

  def overlaps(jar: Jar): Boolean = slots.values.exists(_.packages.exists(jar.packages))

  def contains(className: String): Boolean = slots.values.exists(_.classes.contains(className))

  def ownClass(name: String): Class[_] = getClassLoadingLock(name).synchronized {
    Option[Class[_]](findLoadedClass(name)).getOrElse(super.findClass(name))
  }

  def hasLoaded(className: String): Boolean = findLoadedClass(className) != null

  def ownResources(name: String): Iterator[URL] = super.findResources(name).asScala

  override def findClass(name: String): Class[_] =
    (this +: set.all).find(_.contains(name)).getOrElse(this) match {
      case owner if owner eq this => ownClass(name)
      case owner =>
        uses.add(owner)
        owner.ownClass(name)
    }

  override def getResource(name: String): URL =
    set.resources(name, Some(this)).find(_ => true).orNull

  override def getResources(name: String): java.util.Enumeration[URL] =
    set.resources(name, Some(this)).asJavaEnumeration
}

private object JarGroup {
  // Registration applies to later instances, and Scala has no static initialiser to call it from.
  new JarGroup(null, null)

  def apply(set: JarSet, base: ClassLoader): JarGroup = new JarGroup(set, base)
}

/** Resolves classes in all jars of a set, and defines none itself. */
private final class JarView(set: JarSet, base: ClassLoader) extends ClassLoader(base) {
  override def findClass(name: String): Class[_] = set.ownClass(name)

  override def getResource(name: String): URL = set.resources(name, None).find(_ => true).orNull

  override def getResources(name: String): java.util.Enumeration[URL] =
    set.resources(name, None).asJavaEnumeration
}
