package soak

import java.io.{FileInputStream, FileWriter}
import java.util.concurrent.Semaphore

import scala.io.Source

import com.typesafe.config.Config
import org.apache.spark.SparkContext
import org.scalactic.{Every, Good, Or}
import spark.jobserver.api.{JobEnvironment, SparkJob, ValidationProblem}

/** Sums the hundred numbers from `order` on, with a shuffle, and names the build of its jar. */
object Sum extends SparkJob {
  type JobData = Config
  type JobOutput = String

  def validate(
      sc: SparkContext,
      runtime: JobEnvironment,
      config: Config): Config Or Every[ValidationProblem] =
    Good(config)

  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): String = {
    val order = config.getLong("order")
    new FileWriter(config.getString("ledger"), true).append(s"$order\n").close()
    if (config.getBoolean("leak")) new Leak().start()
    val pairs = sc.range(order, order + 100, 1, 1).map(number => (number % 2, number))
    val sum = pairs.reduceByKey(_ + _).values.collect().sum
    val build = Source.fromInputStream(getClass.getResourceAsStream("build"))
    try s"$sum by build ${build.mkString}"
    finally build.close()
  }
}

/** A thread that holds heap and a descriptor for ever. */
class Leak extends Thread {
  val heap = new Array[Byte](384 << 10)
  val file = new FileInputStream("/dev/null")
  setDaemon(true)

  override def run(): Unit = new Semaphore(0).acquireUninterruptibly()
}
