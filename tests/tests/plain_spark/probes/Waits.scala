package probes

import java.io.File

import scala.collection.mutable
import scala.concurrent.Await
import scala.concurrent.duration.Duration

import org.apache.spark.rdd.RDD
import org.apache.spark.sql.{DataFrame, SparkSession}
import org.apache.spark.streaming.{Seconds, StreamingContext}

/** Waits in every way, each on a thread that nobody interrupts. A wait that returns leaves a file. */
object Waits {
  def main(arguments: Array[String]): Unit = {
    def mark(name: String) = new File(arguments(0), name).createNewFile()
    val spark = SparkSession.builder().getOrCreate()
    val hold: (DataFrame, Long) => Unit = (_, _) => Thread.sleep(600000)
    val query = spark.readStream.format("rate").load().writeStream.foreachBatch(hold).start()
    val streaming = new StreamingContext(spark.sparkContext, Seconds(600))
    streaming.queueStream(mutable.Queue.empty[RDD[Int]]).foreachRDD((_: RDD[Int]) => ())
    streaming.start()
    val slow = spark.sparkContext.parallelize(Seq(600000L), 1).map(Thread.sleep(_))
    val waits = Seq[() => Any](
      () => query.awaitTermination(),
      () => while (!query.awaitTermination(100)) {},
      () => query.processAllAvailable(),
      () => spark.streams.awaitAnyTermination(),
      () => streaming.awaitTermination(),
      () => while (!streaming.awaitTerminationOrTimeout(100)) {},
      () => slow.count(),
      () => Await.result(slow.countAsync(), Duration.Inf))
    for ((waiting, number) <- waits.zipWithIndex) new Thread(() => {
      waiting()
      mark(s"returned-$number")
    }).start()
    if (arguments.contains("hook")) sys.addShutdownHook {
      query.stop()
      streaming.stop(stopSparkContext = false)
    }
    mark("waiting")
    def poll(): Unit = while (query.isActive) Thread.sleep(20)
    if (!arguments.contains("swallow")) poll()
    else try poll()
    catch { case _: InterruptedException => }
    mark("returned-from-polling")
  }
}
