package stops

import scala.collection.mutable

import org.apache.spark.SparkContext
import org.apache.spark.streaming.{Seconds, StreamingContext}

/** Waits for a stream, and has a shutdown hook that needs time and Spark. */
object Hooked {
  def main(arguments: Array[String]): Unit = {
    val spark = SparkContext.getOrCreate()
    val streaming = new StreamingContext(spark, Seconds(3))
    streaming.queueStream(mutable.Queue(spark.range(0, 1))).foreachRDD(_ => ())
    sys.addShutdownHook {
      Thread.sleep(8000)
      println(s"handler counted ${spark.range(0, 3).count()}")
    }
    streaming.start()
    println(s"day ${sys.env("DAY")} waits")
    streaming.awaitTermination()
    println("the wait returned")
  }
}
