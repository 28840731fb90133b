// Jobs that leave a trace in a file, so that a test can tell when, where and how often they ran.
package orders

import java.lang.management.ManagementFactory
import java.nio.charset.StandardCharsets.UTF_8
import java.nio.file.{Files, Paths}
import java.nio.file.StandardOpenOption.{APPEND, CREATE}

import scala.collection.mutable

import com.typesafe.config.Config
import org.apache.spark.SparkContext
import org.apache.spark.streaming.{Seconds, StreamingContext}
import org.scalactic.{Every, Good, Or}
import spark.jobserver.api.{JobEnvironment, SparkJob, ValidationProblem}

abstract class Traced extends SparkJob {
  type JobData = Config
  type JobOutput = Any

  def validate(
      sc: SparkContext,
      runtime: JobEnvironment,
      config: Config): Config Or Every[ValidationProblem] =
    Good(config)

  protected def append(file: String, line: String): Unit =
    Files.write(Paths.get(file), s"$line\n".getBytes(UTF_8), CREATE, APPEND)

  /** One task on an executor. */
  protected def sum(sc: SparkContext): Int = sc.parallelize(1 to 10, 1).reduce(_ + _)
}

/** Appends `order` and its job id to the file `ledger`. */
object Order extends Traced {
  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
    append(config.getString("ledger"), s"${config.getString("order")} ${runtime.jobId}")
    sum(sc)
  }
}

/** Waits until the file `gate` exists. Appends `waiting` before, and `passed` after, to `trace`. */
object Gated extends Traced {
  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
    append(config.getString("trace"), "waiting")
    while (!Files.exists(Paths.get(config.getString("gate")))) Thread.sleep(100)
    val result = sum(sc)
    append(config.getString("trace"), "passed")
    result
  }
}

/** A DStream that appends its driver's `pid@host` to the file `batches` for every batch. */
object Stream extends Traced {
  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
    val (file, driver) = (config.getString("batches"), ManagementFactory.getRuntimeMXBean.getName)
    val ssc = new StreamingContext(sc, Seconds(1))
    val numbers = sc.parallelize(1 to 10, 1)
    ssc.queueStream(mutable.Queue(numbers), oneAtATime = true, numbers).foreachRDD { batch =>
      if (batch.count() == 10) append(file, driver)
    }
    ssc.start()
    try ssc.awaitTermination()
    finally ssc.stop(stopSparkContext = false)
  }
}
