// Jobs that fail, misbehave or return odd things.
package trials

import java.nio.file.{Files, Paths}

import scala.collection.mutable
import scala.concurrent.duration._
import scala.util.Try

import com.typesafe.config.Config
import org.apache.spark.{SparkConf, SparkContext, SparkFiles}
import org.apache.spark.sql.{Row, SparkSession}
import org.apache.spark.storage.StorageLevel
import org.scalactic.{Every, Good, Or}
import org.slf4j.LoggerFactory
import spark.jobserver._
import spark.jobserver.api.{JobEnvironment, ValidationProblem}
import spark.jobserver.context.ScalaContextFactory

abstract class Trial extends api.SparkJob {
  type JobData = Config
  type JobOutput = Any

  def validate(
      sc: SparkContext,
      runtime: JobEnvironment,
      config: Config): Config Or Every[ValidationProblem] =
    Good(config)
}

/** Waits in its first attempt. */
object Restarts extends Trial {
  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
    val attempt = sc.getLocalProperty("doyen.job.attempt")
    while (attempt == "1") Thread.sleep(100)
    Map("attempt" -> attempt, "supervise" -> sc.getConf.getBoolean("spark.driver.supervise", false))
  }
}

case class Point(x: Int, label: String)

object Results extends Trial {
  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any =
    config.getString("kind") match {
      case "table" =>
        Map[Any, Any](
          Symbol("numbers") -> Seq[Any](1, 2L, 1.5f, 1e10, Double.NaN, 3.toShort, BigInt(4)),
          "products" -> Array[Any](Point(1, "é"), (1, "a"), Some(5), None, null, ()),
          "java" -> java.util.Collections.singletonMap(1, java.util.Arrays.asList(true)),
          "texts" -> Vector[Any](Set(1), Row(1, "a"), 'c', Array[Byte](1)))
      case "bytes" => """{"streamed": [1, 2]}""".getBytes("UTF-8").toStream
      case "endless bytes" => Stream.continually(' '.toByte)
      case "endless" => Map("held" -> Stream.from(1))
      case "cycle" =>
        val cycle = mutable.ArrayBuffer.empty[Any]
        cycle += cycle
    }
}

object Fails extends Trial {
  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any =
    config.getString("kind") match {
      case "plain" => throw new IllegalArgumentException("Foobar")
      case "fatal" => throw new OutOfMemoryError("thrown by hand")
      case "task" => sc.parallelize(Seq(0), 1).map(1 / _).collect()
    }
}

object Talks extends Trial {
  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
    println("by println: é")
    System.err.println("by System.err")
    LoggerFactory.getLogger(getClass).info("by a logger")
    Seq(runtime.jobId, runtime.contextConfig.getString("greeting"))
  }
}

class NoJob

class BadConstructor extends Trial {
  require(sys.props.contains("never"), "constructed in vain")

  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = 1
}

object BadInitialiser extends Trial {
  require(sys.props.contains("never"), "initialised in vain")

  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = 1
}

/** Waits until the file `until` exists; with `stubborn` it ignores interrupts. */
class Waits extends Trial {
  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
    println("waiting")
    while (!Files.exists(Paths.get(config.getString("until")))) {
      try Thread.sleep(20)
      catch { case _: InterruptedException if config.hasPath("stubborn") => println("ignored") }
    }
  }
}

object Ends extends Trial {
  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any =
    config.getString("kind") match {
      case "stop" => sc.stop()
      case "exit" => System.exit(0)
      case "heap" => List.fill(10000)(new Array[Byte](1 << 24)).size
    }
}

/** Adds a file with this `content`, deletes it, and returns what a task reads. */
object AddsFile extends Trial {
  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
    val file = Files.createTempDirectory("adds").resolve("lookup.txt")
    sc.addFile(Files.write(file, config.getString("content").getBytes).toString)
    Files.delete(file)
    val paths = sc.parallelize(Seq("lookup.txt"), 1).map(name => SparkFiles.get(name))
    paths.map(path => new String(Files.readAllBytes(Paths.get(path)))).first()
  }
}

object Names extends Trial {
  private implicit val timeout: FiniteDuration = 30.seconds
  private implicit val rdds: RDDPersister[Int] = new RDDPersister[Int]
  private implicit val broadcasts: BroadcastPersister[String] = new BroadcastPersister[String]

  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
    val named = runtime.namedObjects
    config.getString("kind") match {
      case "create" =>
        named.update("text", NamedBroadcast(sc.broadcast("shared")))
        val failed = Try(named.getOrElseCreate[NamedRDD[Int]]("numbers", sys.error("no")))
        def numbers =
          NamedRDD(sc.parallelize(1 to 4), forceComputation = true, StorageLevel.MEMORY_ONLY)
        (failed.isFailure, named.getOrElseCreate("numbers", numbers).rdd.name)
      case "read" =>
        val frame = named.get[NamedDataFrame]("from-python").map(_.df.count())
        (named.get[NamedBroadcast[String]]("text").get.broadcast.value, frame.get)
      case "destroy" =>
        val numbers = named.get[NamedRDD[Int]]("numbers").get
        named.destroy(numbers, "numbers")
        (numbers.rdd.getStorageLevel == StorageLevel.NONE, named.get[NamedRDD[Int]]("numbers"))
    }
  }
}

/** Starts a structured stream and waits for it, or counts the streams of the context. */
object Streams extends Trial {
  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
    val session = SparkSession.builder().getOrCreate()
    if (config.hasPath("start")) {
      val query = session.readStream.format("rate").load().writeStream.format("noop").start()
      println("streaming")
      query.awaitTermination()
    }
    session.streams.active.length
  }
}

/** After a full collection: the metaspace in bytes, and the threads. */
object Footprint extends Trial {
  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
    import java.lang.management.{ManagementFactory, MemoryPoolMXBean}
    System.gc()
    val pools = ManagementFactory.getMemoryPoolMXBeans.toArray(Array.empty[MemoryPoolMXBean])
    val metaspace = pools.find(_.getName == "Metaspace").get.getUsage.getUsed
    Seq[Any](metaspace, ManagementFactory.getThreadMXBean.getThreadCount)
  }
}

/** A context of a site's own, for jobs of its own. */
class Tagged(conf: SparkConf, val tag: String) extends ContextLike {
  val sparkContext = new SparkContext(conf)

  def stop(): Unit = sparkContext.stop()
}

class TaggedFactory extends ScalaContextFactory {
  type C = Tagged

  def isValidJob(job: api.SparkJobBase): Boolean = job eq TaggedJob

  def makeContext(conf: SparkConf, config: Config, name: String): Tagged = {
    logger.info(s"making $name")
    val keys = Seq("tag", "context.name", "is-adhoc", "streaming.batch_interval")
    new Tagged(conf, (name +: keys.map(config.getString)).mkString(":"))
  }
}

object TaggedJob extends SparkJobBase {
  type C = Tagged

  def validate(context: Tagged, config: Config): SparkJobValidation = SparkJobValid && SparkJobValid

  def runJob(context: Tagged, config: Config): Any =
    (context.tag, context.sparkContext.parallelize(1 to 3).map(_ * 2).sum())
}
