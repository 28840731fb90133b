package doyen.host

import java.util.{Enumeration, HashMap, HashSet, Locale, Properties, TimeZone}
import java.util.concurrent.ConcurrentHashMap
import java.util.function.{BiConsumer, BiFunction, Function}

import scala.collection.JavaConverters._

import org.apache.spark.sql.doyen.RunScope

/**
 * The JVM's system properties, in which each application has its own `spark.*`. `spark-submit`
 * passes settings this way, and every `new SparkConf` reads them, also in a library.
 */
private[doyen] final class RunProperties private extends Properties {
  import RunProperties._

  override def getProperty(key: String): String = own(key).fold(super.getProperty(key))(_.orNull)

  override def get(key: Any): AnyRef = own(key).fold(super.get(key))(_.orNull)

  override def getOrDefault(key: Any, default: AnyRef): AnyRef = Option(get(key)).getOrElse(default)

  override def containsKey(key: Any): Boolean = get(key) != null

  override def stringPropertyNames(): java.util.Set[String] = {
    val names = new HashSet(super.stringPropertyNames())
    for (found <- guest; (key, value) <- found.properties) {
      if (value.isDefined) names.add(key) else names.remove(key)
    }
    names
  }

  override def entrySet(): java.util.Set[java.util.Map.Entry[AnyRef, AnyRef]] =
    merged.fold(super.entrySet())(_.entrySet())

  override def keySet(): java.util.Set[AnyRef] = merged.fold(super.keySet())(_.keySet())

  override def keys(): Enumeration[AnyRef] = merged.fold(super.keys())(_.keys())

  override def forEach(action: BiConsumer[_ >: AnyRef, _ >: AnyRef]): Unit =
    entrySet().forEach(entry => action.accept(entry.getKey, entry.getValue))

  override def putIfAbsent(key: AnyRef, value: AnyRef): AnyRef = Option(get(key)).getOrElse(put(key, value))

  // The inherited one holds this object's lock, which a warning must not wait with.
  override def setProperty(key: String, value: String): AnyRef = put(key, value)

  override def put(key: AnyRef, value: AnyRef): AnyRef =
    change(key.toString, Some(value.toString))(super.put(key, value))

  override def remove(key: Any): AnyRef = change(key.toString, None)(super.remove(key))

  /**
   * Since Java 9, `Properties` passes these calls to its table, past `put` and `remove`. Scala 2.12
   * cannot override them in `Properties` itself.
   */
  private final class Table extends ConcurrentHashMap[AnyRef, AnyRef] {
    private def outer = RunProperties.this

    override def putAll(all: java.util.Map[_ <: AnyRef, _ <: AnyRef]): Unit =
      for ((key, value) <- new HashMap[AnyRef, AnyRef](all).asScala) outer.put(key, value)

    override def remove(key: Any, value: Any): Boolean =
      outer.get(key) == value && outer.remove(key) != null

    override def replace(key: AnyRef, value: AnyRef): AnyRef = edit(key)(_.replace(key, value))

    override def replace(key: AnyRef, old: AnyRef, value: AnyRef): Boolean =
      edit(key)(_.replace(key, old, value))

    override def computeIfAbsent(key: AnyRef, make: Function[_ >: AnyRef, _ <: AnyRef]): AnyRef =
      edit(key)(_.computeIfAbsent(key, make))

    override def computeIfPresent(key: AnyRef, remap: Remap): AnyRef =
      edit(key)(_.computeIfPresent(key, remap))

    override def compute(key: AnyRef, remap: Remap): AnyRef = edit(key)(_.compute(key, remap))

    override def merge(key: AnyRef, value: AnyRef, remap: Remap): AnyRef =
      edit(key)(_.merge(key, value, remap))
  }

  for (table <- classOf[Properties].getDeclaredFields.find(_.getName == "map")) {
    table.setAccessible(true)
    table.set(this, new Table)
  }

  /** Applies `work` to a copy of the entry, and stores what has changed. */
  private def edit[T](key: AnyRef)(work: HashMap[AnyRef, AnyRef] => T): T = {
    val (copy, before) = (new HashMap[AnyRef, AnyRef], get(key))
    if (before != null) copy.put(key, before)
    val result = work(copy)
    if (copy.get(key) != before) Option(copy.get(key)).fold(remove(key))(put(key, _))
    result
  }

  private def change(key: String, value: Option[String])(forAll: => AnyRef): AnyRef = guest match {
    case Some(found) if key.startsWith("spark.") =>
      val before = getProperty(key)
      found.properties(key) = value
      before
    case Some(found) if Option(initial.getProperty(key)) != value && found.isOwnCode(caller) =>
      found.differs(
        s"the system property $key holds for all jobs of the context, and code that has read it " +
          s"keeps the old value: create the context with it, or ${RunScope.Remedy}")
      forAll
    case _ => forAll
  }

  /** For the application's own code alone: a library may keep what it has read for later runs. */
  private def merged: Option[Properties] = {
    val shared = super.entrySet().asScala
    for (found <- guest if found.isOwnCode(caller)) yield {
      val all = new Properties
      shared.foreach(entry => all.put(entry.getKey, entry.getValue))
      for ((key, value) <- found.properties) value.fold(all.remove(key))(all.put(key, _))
      all
    }
  }

  private def own(key: Any): Option[Option[String]] = key match {
    case "user.dir" => guest.flatMap(_.folder).filter(_ => isForHadoop).map(at => Some(at.toString))
    case name: String if name.startsWith("spark.") => guest.flatMap(_.properties.get(name))
    case _ => None
  }

  /** A clone is an ordinary table. */
  private def guest = if (System.getProperties eq this) Guests.current else None
}

private[doyen] object RunProperties {
  type Remap = BiFunction[_ >: AnyRef, _ >: AnyRef, _ <: AnyRef]

  private val Plumbing = Seq("java.", "jdk.", "sun.", "scala.", "doyen.host.")

  /** As they were when the context had started. */
  val initial: Properties = System.getProperties

  private val initialDefaults = defaults

  /** The JVM takes these from its properties once, and code can set them later. */
  private def defaults = TimeZone.getDefault.getID -> Locale.getDefault

  def haveDefaultsChanged: Boolean = defaults != initialDefaults

  def isInstalled: Boolean = System.getProperties.isInstanceOf[RunProperties]

  def install(): Unit = {
    // Loads what a lookup needs: a class loader may read a property.
    Guests.current
    val properties = new RunProperties
    for (entry <- initial.entrySet.asScala) properties.put(entry.getKey, entry.getValue)
    System.setProperties(properties)
  }

  /** The class whose code has led here. */
  def caller: String = callers.find(name => !Plumbing.exists(name.startsWith)).getOrElse("")

  /** Whether a local file system asks for its working folder, and only the caller will use it. */
  private def isForHadoop: Boolean = {
    val nearest = callers.dropWhile(name => Plumbing.exists(name.startsWith))
    nearest.headOption.exists(_.startsWith("org.apache.hadoop.fs.")) &&
    !nearest.contains("org.apache.hadoop.fs.FileSystem$Cache")
  }

  private def callers = new Throwable().getStackTrace.toList.map(_.getClassName)
}
