package doyen.host

import java.util.Properties
import java.util.concurrent.ConcurrentHashMap

import scala.collection.JavaConverters._

/**
 * The system properties during a warm-up. It notes those that a class reads in its initialiser,
 * since an application that sets one later is too late for that class.
 */
private[doyen] final class WarmProperties extends Properties {
  private val original = System.getProperties
  private val read = ConcurrentHashMap.newKeySet[String]

  override def getProperty(key: String): String = {
    val reader = new Throwable().getStackTrace.find(_.getMethodName == "<clinit>")
    // Jetty's logger copies all, and uses only its own.
    if (reader.exists(!_.getClassName.endsWith(".jetty.util.log.Log"))) read.add(key)
    super.getProperty(key)
  }

  def readOnce: Set[String] = read.asScala.toSet

  /** What Spark sets during `work` is dropped. Other classes set theirs only once, so those stay. */
  def during(work: => Unit): Unit = {
    original.asScala.foreach { case (key, value) => put(key, value) }
    System.setProperties(this)
    try work
    finally System.setProperties(original)
    for ((key, value) <- (this: Properties).asScala if !key.startsWith("spark.")) {
      original.put(key, value)
    }
    clear()
    // For classes that have kept this object.
    defaults = original
  }

  def reportChangesAtExit(output: RunOutput): Unit = {
    val before = readOnce.map(key => key -> System.getProperty(key))
    sys.addShutdownHook {
      for ((key, value) <- before if System.getProperty(key) != value) {
        output.warn(
          s"the system property $key was set after the warm-up had read it, perhaps without " +
            "effect: set it in spark.driver.extraJavaOptions, also in the pool's to start warm")
      }
    }
  }
}
