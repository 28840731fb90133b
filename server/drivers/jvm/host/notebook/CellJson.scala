package doyen.host

import java.lang.reflect.Modifier
import java.time.{Instant, LocalDate, ZoneId}
import java.time.format.DateTimeFormatterBuilder
import java.time.temporal.ChronoField

import scala.collection.JavaConverters._

import com.fasterxml.jackson.databind.JsonNode
import com.fasterxml.jackson.databind.node.{JsonNodeFactory, ObjectNode}
import org.apache.spark.rdd.RDD
import org.apache.spark.sql.{Dataset, Row}
import org.apache.spark.sql.catalyst.util.DateTimeUtils
import org.apache.spark.sql.types.{ArrayType, DataType, DecimalType, MapType, StructType}

/**
 * The values of Scala and SQL statements as JSON.
 *
 * @param isExact
 *   rows and tuples have Livy's form
 */
private[doyen] class CellJson(isExact: Boolean) {

  /** How many elements a magic takes of an RDD or a data frame. */
  private val SampleSize = 10
  private val DepthMax = 90
  private val ElementsMax = 1000000

  private val nodes = new JsonNodeFactory(true)

  def apply(value: Any): JsonNode = node(sample(value), 0)

  def fields(entries: (String, Any)*): ObjectNode = objectOf(entries, 0)

  def table(value: Any): JsonNode = {
    val all = sample(value)
    val rows = elements(all).getOrElse(Iterator(all)).map(row => numbered(columns(row))).toList
    val keys = rows.flatMap(_.keys).distinct.sortBy { case (name, repeat) =>
      (if (name.forall(_.isDigit)) name.length else 0, name, repeat)
    }
    val headers = keys.map { case key @ (name, _) =>
      val types = rows.flatMap(_.get(key)).filterNot(_.isNull).map(columnType).distinct
      require(types.size < 2, s"the column $name has both ${types.mkString(" and ")}")
      Map("name" -> name, "type" -> types.headOption.getOrElse("NULL_TYPE"))
    }
    fields("headers" -> headers, "data" -> rows.map(row => keys.map(row.get)))
  }

  protected def keyText(key: Any): String = key match {
    case items: Array[_] => apply(items).toString
    case other => String.valueOf(other)
  }

  private def sample(value: Any): Any = value match {
    case Some(inner) => sample(inner)
    case rdd: RDD[_] => rdd.take(SampleSize)
    case frame: Dataset[_] => frame.take(SampleSize)
    case other => other
  }

  private def columns(value: Any): List[(String, JsonNode)] = {
    val named: List[(String, Any)] = value match {
      case row: Row if row.schema != null => entriesOf(row)
      case tuple: Product if isExact && isTuple(tuple) => entriesOf(tuple)
      case _ =>
        val row = node(value, 1)
        if (row.isObject) row.fieldNames.asScala.map(name => name -> row.get(name)).toList
        else if (row.isArray) List.tabulate(row.size)(at => at.toString -> row.get(at))
        else List("0" -> row)
    }
    named.map { case (name, item) => name -> node(item, 2) }
  }

  /** Tells columns of one name apart, as a join has them. */
  private def numbered(row: List[(String, JsonNode)]): Map[(String, Int), JsonNode] =
    row.groupBy(_._1).values.flatMap(_.zipWithIndex).map { case ((name, item), repeat) =>
      (name, repeat) -> item
    }.toMap

  private def columnType(item: JsonNode): String =
    if (item.isBoolean) "BOOLEAN_TYPE"
    else if (item.isIntegralNumber) "BIGINT_TYPE"
    else if (item.isBigDecimal) "DECIMAL_TYPE"
    else if (item.isNumber) "DOUBLE_TYPE"
    else if (item.isArray) "ARRAY_TYPE"
    else if (item.isObject) "MAP_TYPE"
    else "STRING_TYPE"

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
      // These two classes count days before 1582 in the Julian calendar, and Spark does not.
      case time: java.sql.Timestamp =>
        val instant = DateTimeUtils.microsToInstant(DateTimeUtils.fromJavaTimestamp(time))
        text(instant.plusNanos(time.getNanos % 1000L))
      case day: java.sql.Date => text(LocalDate.ofEpochDay(DateTimeUtils.fromJavaDate(day).toLong))
      case row: Row if row.schema != null =>
        if (!isExact && areDistinct(row.schema.fieldNames.toList)) objectOf(entriesOf(row), depth)
        else objectOf(List("schema" -> described(row.schema), "values" -> row.toSeq), depth)
      case map: collection.Map[_, _] => mapOf(map.toList, depth)
      case map: java.util.Map[_, _] => mapOf(map.asScala.toList, depth)
      case (key: String, item) if isExact => objectOf(List(key -> item), depth)
      case _ => elements(value).map(arrayOf(_, depth)).getOrElse(value match {
        case product: Product if product.productArity > 0 => objectOf(entriesOf(product), depth)
        case other => text(other)
      })
    }
  }

  /** Those of a value that becomes an array. */
  private def elements(value: Any): Option[Iterator[Any]] = {
    val found: Option[Iterator[Any]] = value match {
      case _: collection.Map[_, _] => None
      case ready: JsonNode if ready.isArray => Some(ready.iterator.asScala)
      case row: Row if row.schema == null => Some(row.toSeq.iterator)
      case items: Iterable[_] => Some(items.iterator)
      case items: Array[_] => Some(items.iterator)
      case items: java.util.Collection[_] => Some(items.iterator.asScala)
      case tuple: Product if !isExact && isTuple(tuple) => Some(tuple.productIterator)
      case _ => None
    }
    found.map(_.zipWithIndex.map { case (item, at) =>
      require(at < ElementsMax, s"the value has more than $ElementsMax elements")
      item
    })
  }

  private def entriesOf(row: Row): List[(String, Any)] = row.schema.fieldNames.toList.zip(row.toSeq)

  private def entriesOf(product: Product): List[(String, Any)] = {
    // Scala 2.12 does not tell the names of a case class's fields.
    def declared = product.getClass.getDeclaredFields.toList.filterNot { field =>
      Modifier.isStatic(field.getModifiers) || field.isSynthetic
    }
    val names =
      if (isTuple(product)) List.tabulate(product.productArity)(at => s"_${at + 1}")
      else declared.map(_.getName)
    names.zip(product.productIterator.toList)
  }

  /** As Livy shows a type: by the fields of Spark's class for it. */
  private def described(dataType: DataType): Any = dataType match {
    case struct: StructType =>
      struct.fields.map { field =>
        fields(
          "name" -> field.name,
          "dataType" -> described(field.dataType),
          "nullable" -> field.nullable,
          "metadata" -> Map("map" -> CellValues.mapper.readTree(field.metadata.json)))
      }
    case ArrayType(element, hasNull) =>
      fields("elementType" -> described(element), "containsNull" -> hasNull)
    case MapType(key, item, hasNull) =>
      fields(
        "keyType" -> described(key),
        "valueType" -> described(item),
        "valueContainsNull" -> hasNull)
    case decimal: DecimalType => fields("precision" -> decimal.precision, "scale" -> decimal.scale)
    case _ => fields()
  }

  /** An object, or pairs if two keys have the same text. */
  private def mapOf(entries: List[(Any, Any)], depth: Int): JsonNode = {
    val named = entries.map { case (key, item) => keyText(key) -> item }
    if (areDistinct(named.map(_._1))) objectOf(named, depth)
    else arrayOf(entries.iterator.map { case (key, item) => List(key, item) }, depth)
  }

  private def objectOf(entries: Iterable[(String, Any)], depth: Int): ObjectNode = {
    val made = nodes.objectNode
    for ((key, item) <- entries) made.replace(key, node(item, depth + 1))
    made
  }

  private def arrayOf(items: Iterator[Any], depth: Int): JsonNode = {
    val made = nodes.arrayNode
    for (item <- items) made.add(node(item, depth + 1))
    made
  }

  /** Half a surrogate pair is no valid JSON text for the driver. */
  private def text(value: Any): JsonNode =
    nodes.textNode(new String(value.toString.getBytes("UTF-8"), "UTF-8"))

  private def isTuple(product: Product) = product.getClass.getName.startsWith("scala.Tuple")

  private def areDistinct(names: List[String]) = names.distinct.size == names.size
}

/** For the rows of SQL, which hold `Instant`s. As a key, one has the text of a `Timestamp`. */
private[doyen] final class SqlCellJson(isExact: Boolean) extends CellJson(isExact) {
  private val KeyFormat = new DateTimeFormatterBuilder()
    .appendPattern("uuuu-MM-dd HH:mm:ss")
    .appendFraction(ChronoField.NANO_OF_SECOND, 1, 9, true)
    .toFormatter
    .withZone(ZoneId.systemDefault)

  override protected def keyText(key: Any): String = key match {
    case time: Instant => KeyFormat.format(time)
    case other => super.keyText(other)
  }
}
