package doyen.host

import java.io.File

import org.apache.spark.api.java.JavaSparkContext
import org.apache.spark.sql.{SparkSession, functions}
import org.apache.spark.sql.functions.{avg, col, count, lit, sum, when}

/**
 * The application of a warm-up: a little of what most applications do. Its argument is a scratch
 * folder. Whatever else it should use may have static state that `WarmReset` must know:
 * a subquery, dynamic pruning and a cached table each fix a setting at their first use.
 */
object WarmQueries {
  private val Orders =
    """select id, cast(id % 50 as int) customer, concat('item ', id % 9) item, id * 1.5d price,
      |  date_add(date'2020-01-01', cast(id % 2 as int)) day
      |from range(20000)""".stripMargin
  private val Ranking =
    """with totals as (
      |  select name, count(distinct item) items, round(sum(price), 2) total, max(day) latest
      |  from orders join customers using (customer) where item like 'item%' group by name)
      |select *, rank() over (partition by items order by total desc) place
      |from totals order by place limit 5""".stripMargin

  def main(arguments: Array[String]): Unit = {
    // A second round has the JIT compile what runs once for each context.
    for (round <- 1 to 2) {
      val spark = SparkSession.builder().getOrCreate()
      try query(spark, name => new File(arguments(0), s"$name-$round").getPath)
      finally spark.stop()
    }
    Training.loadAll(classOf[py4j.Gateway], "py4j/")
  }

  private def query(spark: SparkSession, path: String => String): Unit = {
    spark.sql(Orders).write.mode("overwrite").partitionBy("day").parquet(path("orders"))
    val names = spark.range(50).select(col("id").as("customer"), functions.hex(col("id")).as("name"))
    names.write.option("header", true).csv(path("customers"))
    val orders = spark.read.parquet(path("orders"))
    orders.createOrReplaceTempView("orders")
    spark.read.option("header", true).csv(path("customers")).createOrReplaceTempView("customers")
    spark.sql(Ranking).write.json(path("ranking"))
    require(spark.read.json(path("ranking")).count() == 5, "a query has a wrong result")
    val sized = orders.withColumn("size", when(col("price") > 100, "large").otherwise("small"))
    val groups = sized.filter(col("customer") =!= 3).groupBy("size")
    groups.agg(count(lit(1)), sum("id"), avg("price")).orderBy("size").collect()
    spark.sparkContext.parallelize(1 to 100).map(n => (n % 3, n)).reduceByKey(_ + _).collect()
    // Py4J lists the methods of these, which loads the classes of their signatures.
    val context = new JavaSparkContext(spark.sparkContext)
    Seq[AnyRef](spark, context, context.sc, orders, groups, functions).foreach(_.getClass.getMethods)
  }
}
