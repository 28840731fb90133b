package apps

import org.apache.spark.{SparkConf, SparkContext}
import org.apache.spark.api.java.JavaSparkContext
import org.apache.spark.sql.SparkSession

/** Exits with its argument. */
object Sum {
  def main(args: Array[String]): Unit = {
    val spark = SparkSession
      .builder()
      .appName("sum")
      .config("spark.sql.shuffle.partitions", "5")
      .config("spark.task.maxFailures", "9")
      .getOrCreate()
    val sum = spark.sparkContext.parallelize(1 to 10, 2).map(_ * 2).reduce(_ + _)
    println(s"sum $sum with ${spark.conf.get("spark.sql.shuffle.partitions")} partitions")
    println(s"failures ${spark.sparkContext.getConf.get("spark.task.maxFailures", "unset")}")
    spark.stop()
    System.exit(args(0).toInt)
    println("after the exit")
  }
}

/** Starts and stops Spark as applications did before there were sessions. */
object Contexts {
  def main(args: Array[String]): Unit = {
    val context = new SparkContext(new SparkConf().setAppName("old").set("spark.locality.wait", "0"))
    println(s"scala ${context.parallelize(1 to 3).count()}")
    context.stop()
    val java = new JavaSparkContext("local[7]", "older")
    println(s"java ${java.sc.parallelize(1 to 4).count()}")
    java.close()
    try sys.exit()
    catch { case _: Throwable => sys.exit(9) }
  }
}

/** Stops Spark 4's `classic.SparkSession`. There, the inner import hides the outer. */
object StopsClassic {
  object Spark3 {
    object classic {
      type SparkSession = org.apache.spark.sql.SparkSession
    }
  }

  import Spark3._

  object Found {
    import org.apache.spark.sql._

    type Session = classic.SparkSession
  }

  def main(args: Array[String]): Unit = {
    val spark = SparkSession.builder().getOrCreate().asInstanceOf[Found.Session]
    // As on a thread that the application has not started, where the context does not guard itself.
    spark.sparkContext.setLocalProperty("doyen.application", null)
    spark.stop()
    spark.close()
    println(s"stopped ${spark.sparkContext.isStopped}")
  }
}

object Throws {
  def main(args: Array[String]): Unit = throw new IllegalStateException("no input")
}

/** A shared context does not wait for an idle pool, so one thread is busy. */
object LeavesThreads {
  def main(args: Array[String]): Unit = {
    java.util.concurrent.Executors.newFixedThreadPool(1).execute(() => ())
    new Thread(() => Thread.sleep(3600000), "sleeper").start()
    throw new IllegalStateException("no input")
  }
}

class NoMain
