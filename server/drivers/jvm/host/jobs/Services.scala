package doyen.host

import java.net.{URI, URL}
import java.sql.{Connection, Driver, DriverManager, DriverPropertyInfo}
import java.sql.SQLFeatureNotSupportedException
import java.util.Properties
import java.util.concurrent.ConcurrentHashMap
import java.util.function.{Consumer, Predicate}
import java.util.logging.Logger

import scala.collection.JavaConverters._
import scala.util.Try
import scala.util.control.NonFatal

import org.apache.commons.io.IOUtils
import org.apache.spark.sql.doyen.Registries

/**
 * The JVM, Spark and Hadoop read some service files only once, from the class path of whoever asks
 * first. This reads them for each jar, and takes out what a replaced jar has registered.
 *
 * @param current
 *   the jars of the calling thread
 */
private final class Services(base: ClassLoader, current: () => List[Jar]) {
  private val DriverService = classOf[Driver].getName

  private val loaded = new ConcurrentHashMap[Jar, Providers]

  /** Reads the service files of Spark and the context, before a job's bad one can stop that. */
  private lazy val prepared: Unit = {
    val own = Thread.currentThread.getContextClassLoader
    Thread.currentThread.setContextClassLoader(base)
    try {
      DriverManager.getDrivers
      DriverManager.registerDriver(new OwnDriverFirst)
      Registries.initialise()
    } finally Thread.currentThread.setContextClassLoader(own)
  }

  def load(jars: List[Jar], view: ClassLoader): Unit = {
    for (jar <- jars) loaded.computeIfAbsent(jar, new Providers(_)).register(view)
    // Hadoop has no way to add a codec, but it can be made to look again.
    val withCodecs = loaded.keySet.asScala.toList.filter(_.hasService(Registries.CodecService))
    if (withCodecs.nonEmpty) Registries.reloadCodecs(new CodecLoader(withCodecs, view))
  }

  /** Hadoop has one list of codecs for all jobs. It must not depend on which job asks first. */
  private final class CodecLoader(jars: List[Jar], view: ClassLoader) extends ClassLoader(view) {
    override def getResources(name: String): java.util.Enumeration[URL] = {
      def loads(jar: Jar)(codec: String) =
        try Class.forName(codec, true, view).getConstructor().newInstance() != null
        catch {
          case error @ (NonFatal(_) | _: LinkageError) =>
            System.err.println(
              s"doyen: no codec of ${jar.name} is used, so their files are read as if they were " +
                s"not compressed: $codec cannot be loaded " +
                s"(${Errors.title(Errors.causes(error).last)}). Add what it needs, or remove it " +
                s"from $name")
            false
        }
      if (name != Jar.ServiceFolder + Registries.CodecService) super.getResources(name)
      else {
        val usable = jars.filter(jar => jar.providers(Registries.CodecService).forall(loads(jar)))
        val files = usable.map(jar => URI.create(jar.root + name).toURL)
        (base.getResources(name).asScala ++ files).asJavaEnumeration
      }
    }
  }

  /** @param view still resolves the old classes */
  def forget(stale: Set[JarGroup], view: ClassLoader): Unit = {
    def isOld(found: Class[_]) = stale.exists(_ eq found.getClassLoader)
    prepared
    stale.flatMap(_.slots.values).foreach(loaded.remove(_))
    DriverRemover.within(view).accept(isOld(_))
    Registries.forgetInJvm(isOld, name => stale.exists(_.contains(name)))
  }

  /** What the service files of one jar list. */
  private final class Providers(jar: Jar) {
    @volatile var drivers = List.empty[Driver]
    private var isRegistered = false

    /** Further threads wait until the first has finished. */
    def register(view: ClassLoader): Unit = synchronized {
      if (!isRegistered) {
        isRegistered = true
        for (service <- DriverService :: Registries.Services; name <- jar.providers(service)) {
          prepared
          try {
            // A JDBC driver registers itself when its class is initialised.
            Class.forName(name, true, view).getConstructor().newInstance() match {
              case driver: Driver => drivers :+= driver
              case provider => Registries.add(provider)
            }
          } catch {
            case error @ (NonFatal(_) | _: LinkageError) =>
              System.err.println(
                s"doyen: ${jar.name} lists $name in ${Jar.ServiceFolder}$service, and it cannot " +
                  s"be loaded: ${Errors.title(Errors.causes(error).last)}")
          }
        }
      }
    }
  }

  /** `DriverManager` gives a URL to the first driver that takes it, which may be another job's. */
  private final class OwnDriverFirst extends Driver {
    private def contested(url: String): Option[Driver] = {
      val own = current().flatMap(jar => Option(loaded.get(jar))).flatMap(_.drivers)
      own.find(_.acceptsURL(url)).filter { driver =>
        val others = loaded.values.asScala.flatMap(_.drivers).filter(_.getClass ne driver.getClass)
        others.exists(other => Try(other.acceptsURL(url)).getOrElse(false))
      }
    }

    def acceptsURL(url: String): Boolean = contested(url).isDefined

    def connect(url: String, info: Properties): Connection =
      contested(url).map(_.connect(url, info)).orNull

    def getPropertyInfo(url: String, info: Properties): Array[DriverPropertyInfo] =
      contested(url).fold(Array.empty[DriverPropertyInfo])(_.getPropertyInfo(url, info))

    def getMajorVersion: Int = 1

    def getMinorVersion: Int = 0

    def jdbcCompliant: Boolean = false

    def getParentLogger: Logger = throw new SQLFeatureNotSupportedException
  }
}

/** Deregisters the JDBC drivers whose class matches. */
final class DriverRemover extends Consumer[Predicate[Class[_]]] {
  def accept(matches: Predicate[Class[_]]): Unit = {
    val drivers = DriverManager.getDrivers
    while (drivers.hasMoreElements) {
      val driver = drivers.nextElement
      if (matches.test(driver.getClass)) DriverManager.deregisterDriver(driver)
    }
  }
}

private object DriverRemover {

  /** `DriverManager` shows a class only the drivers that its loader sees, so this is a copy. */
  def within(parent: ClassLoader): Consumer[Predicate[Class[_]]] = {
    val original = classOf[DriverRemover]
    val bytes = IOUtils.toByteArray(original.getResource(s"${original.getSimpleName}.class"))
    val copy = new Copier(parent).define(original.getName, bytes)
    copy.getConstructor().newInstance().asInstanceOf[Consumer[Predicate[Class[_]]]]
  }

  private final class Copier(parent: ClassLoader) extends ClassLoader(parent) {
    def define(name: String, bytes: Array[Byte]): Class[_] =
      defineClass(name, bytes, 0, bytes.length)
  }
}
