package doyen.host

import java.lang.reflect.Modifier

import scala.collection.JavaConverters._

import com.fasterxml.jackson.databind.{JsonNode, ObjectMapper}
import com.fasterxml.jackson.databind.node.{JsonNodeFactory, ObjectNode}
import org.apache.spark.rdd.RDD
import org.apache.spark.sql.{Dataset, Row}

/** The outputs of Scala and SQL statements, in Livy's form. */
private[doyen] object CellValues {
  val Json = "application/json"
  val Table = "application/vnd.livy.table.v1+json"

  /** How many elements a magic takes of an RDD or a data frame. */
  private val SampleSize = 10
  private val DepthMax = 90
  private val ElementsMax = 1000000

  val mapper = new ObjectMapper
  private val nodes = new JsonNodeFactory(true)

  def ok(mime: String, data: Any, isTruncated: Boolean = false): ObjectNode = {
    val output = fields("status" -> "ok", "data" -> Map(mime -> data))
    if (isTruncated) output.put("truncated", true) else output
  }

  def error(name: String, text: String): ObjectNode = {
    val lines = text.trim.split("\n").toList
    fields(
      "status" -> "error",
      "ename" -> name,
      "evalue" -> lines.head,
      "traceback" -> lines.tail.map(_ + "\n"))
  }

  def fields(entries: (String, Any)*): ObjectNode = objectOf(entries, 0)

  def json(value: Any): JsonNode = value match {
    case rdd: RDD[_] => node(rdd.take(SampleSize), 0)
    case frame: Dataset[_] => node(frame.take(SampleSize), 0)
    case other => node(other, 0)
  }

  def table(value: Any): JsonNode = {
    def items(node: JsonNode) = if (node.isArray) node.asScala.toList else List(node)
    val rows = items(json(value)).map { row =>
      if (row.isObject) row.fieldNames.asScala.map(name => name -> row.get(name)).toMap
      else items(row).zipWithIndex.map { case (item, at) => at.toString -> item }.toMap
    }
    val names = rows.flatMap(_.keys).distinct.sortBy { name =>
      (if (name.forall(_.isDigit)) name.length else 0, name)
    }
    val headers = names.map { name =>
      val types = rows.flatMap(_.get(name)).filterNot(_.isNull).map(columnType).distinct
      require(types.size < 2, s"the column $name has both ${types.mkString(" and ")}")
      Map("name" -> name, "type" -> types.headOption.getOrElse("NULL_TYPE"))
    }
    fields("headers" -> headers, "data" -> rows.map(row => names.map(row.get)))
  }

  private def columnType(item: JsonNode): String =
    if (item.isBoolean) "BOOLEAN_TYPE"
    else if (item.isIntegralNumber) "BIGINT_TYPE"
    else if (item.isBigDecimal) "DECIMAL_TYPE"
    else if (item.isNumber) "DOUBLE_TYPE"
    else if (item.isArray) "ARRAY_TYPE"
    else if (item.isObject) "MAP_TYPE"
    else "STRING_TYPE"

  private def objectOf(entries: Iterable[(Any, Any)], depth: Int): ObjectNode = {
    val made = nodes.objectNode
    for ((key, item) <- entries) made.replace(String.valueOf(key), node(item, depth + 1))
    made
  }

  private def arrayOf(items: Iterator[Any], depth: Int): JsonNode = {
    val made = nodes.arrayNode
    for (item <- items) {
      require(made.size < ElementsMax, s"the value has more than $ElementsMax elements")
      made.add(node(item, depth + 1))
    }
    made
  }

  private def node(value: Any, depth: Int): JsonNode = {
    require(depth < DepthMax, s"the value is nested more than $DepthMax levels, or contains itself")
    value match {
      case null | None => nodes.nullNode
      case Some(inner) => node(inner, depth)
      case ready: JsonNode => ready
      case flag: Boolean => nodes.booleanNode(flag)
      case number: Double => nodes.numberNode(number)
      case number: Float => nodes.numberNode(number)
      case number: BigDecimal => nodes.numberNode(number.bigDecimal)
      case number: java.math.BigDecimal => nodes.numberNode(number)
      case number: BigInt => nodes.numberNode(number.bigInteger)
      case _: Byte | _: Short | _: Int | _: Long =>
        nodes.numberNode(value.asInstanceOf[Number].longValue)
      case time: java.sql.Timestamp => nodes.textNode(time.toInstant.toString)
      case row: Row if row.schema == null => arrayOf(row.toSeq.iterator, depth)
      case row: Row => objectOf(row.schema.fieldNames.toList.zip(row.toSeq), depth)
      case map: collection.Map[_, _] => objectOf(map, depth)
      case map: java.util.Map[_, _] => objectOf(map.asScala, depth)
      case items: Iterable[_] => arrayOf(items.iterator, depth)
      case items: Array[_] => arrayOf(items.iterator, depth)
      case items: java.util.Collection[_] => arrayOf(items.iterator.asScala, depth)
      case tuple: Product if tuple.getClass.getName.startsWith("scala.Tuple") =>
        arrayOf(tuple.productIterator, depth)
      case product: Product if product.productArity > 0 =>
        // Scala 2.12 does not tell the names of a case class's fields.
        val own = product.getClass.getDeclaredFields.toList.filterNot { field =>
          Modifier.isStatic(field.getModifiers) || field.isSynthetic
        }
        objectOf(own.map(_.getName).zip(product.productIterator.toList), depth)
      // Half a surrogate pair is no valid JSON text for the driver.
      case other => nodes.textNode(new String(other.toString.getBytes("UTF-8"), "UTF-8"))
    }
  }
}
